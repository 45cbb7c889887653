//! Decoding of the task reports, executor exits and resyncs that attached agents send.
//!
//! A *Resync* lists all tasks and executors of an agent. An *inventory* is a Resync that also describes how they were
//! launched, so that masters that do not know them can adopt them. `report_seq` numbers the agent's reports, and
//! `command_seq` is the last command that it confirms.

use regency_leader_core::session::message::{InboundMessage, ResyncedTasks};
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_state::State;
use regency_types::AgentId;

use super::convert::{self, MessageError};
use super::{executor, inventory};
use crate::leader::LeaderConfig;

/// Reads task reports.
///
/// # Errors
/// If a field is invalid.
pub(super) fn reports(
    message: wire::Reports,
    status_bytes_max: usize,
) -> Result<InboundMessage, MessageError> {
    let reports = message.reports.into_iter();
    let reports = reports.map(|report| convert::report(report, status_bytes_max));
    Ok(InboundMessage::Reports {
        reports: reports.collect::<Result<_, _>>()?,
        command_seq: message.command_seq,
    })
}

/// Reads the ends of executors.
///
/// # Errors
/// If a field is invalid.
pub(super) fn exits(message: wire::ExecutorExits) -> Result<InboundMessage, MessageError> {
    let exits = message.exits.into_iter().map(executor::read_exit);
    Ok(InboundMessage::ExecutorExits {
        exits: exits.collect::<Result<_, _>>()?,
        command_seq: message.command_seq,
    })
}

/// Reads a Resync: all tasks and executors of an agent.
///
/// # Errors
/// If a field is invalid.
pub(super) fn resync(
    mut message: wire::Resync,
    agent: &AgentId,
    state: &State,
    config: &LeaderConfig,
    status_bytes_max: usize,
) -> Result<InboundMessage, MessageError> {
    let executors: Vec<_> = std::mem::take(&mut message.executors)
        .into_iter()
        .map(|entry| executor::read_reported(entry, message.inventory))
        .collect::<Result<_, _>>()?;
    Ok(InboundMessage::Resync {
        report_seq: message.report_seq,
        command_seq: message.command_seq,
        tasks: if message.inventory {
            ResyncedTasks::Inventory(inventory::read(
                message,
                &executors,
                agent,
                state,
                config,
                status_bytes_max,
            )?)
        } else {
            let tasks = message
                .tasks
                .into_iter()
                .map(|task| convert::report(task, status_bytes_max));
            ResyncedTasks::Reports(tasks.collect::<Result<_, _>>()?)
        },
        executors,
    })
}
