//! Conversion of a *resync*, an agent's full list of its tasks and executors, into log entries.
//!
//! An *inventory* is a resync that also describes the launches, for a cluster that was restored from a backup.

use regency_state::{
    Command, ReportedExecutor, ResyncAgent, ResyncExecutors, State, TakeInventory,
};
use regency_types::{AgentEpoch, AgentId};

use super::inventory::prepare_inventory_entries;
use super::message::ResyncedTasks;
use crate::reports;

/// A resync with its sender.
pub(super) struct ReceivedResync {
    pub(super) agent: AgentId,
    pub(super) epoch: AgentEpoch,
    /// The highest report number that the agent has assigned.
    pub(super) report_seq: u64,
    /// The highest command number that the agent has checkpointed.
    pub(super) command_seq: u64,
    pub(super) executors: Vec<ReportedExecutor>,
    pub(super) tasks: ResyncedTasks,
}

impl ReceivedResync {
    /// The entries in the order in which they must be committed. A command above `bytes_max` is split, which sets
    /// `continues_in_next_entry` in each part but the last.
    pub(super) fn into_entries(self, state: &State, bytes_max: usize) -> Vec<Command> {
        let Self {
            agent,
            epoch,
            report_seq,
            command_seq,
            executors,
            tasks,
        } = self;
        let record = state.agent(&agent);
        // An inventory begins with `PrepareInventory` entries, which record the frameworks, reservations and volumes
        // that its tasks need.
        let mut commands = Vec::new();
        if let ResyncedTasks::Inventory(inventory) = &tasks
            && let Some(record) = record
        {
            commands =
                prepare_inventory_entries(record, command_seq, inventory, &executors, bytes_max);
        }
        // No entry is needed if neither the agent nor the state has executors.
        if !executors.is_empty() || record.is_some_and(|r| !r.executors.is_empty()) {
            let command = ResyncExecutors {
                agent: agent.clone(),
                epoch,
                command_seq,
                executors,
                continues_in_next_entry: false,
            };
            let entries = reports::split_executors(command, bytes_max);
            commands.extend(entries.into_iter().map(Command::ResyncExecutors));
        }
        match tasks {
            ResyncedTasks::Reports(tasks) => {
                let command = ResyncAgent {
                    agent,
                    epoch,
                    command_seq,
                    report_seq,
                    tasks,
                };
                let entries = reports::split_resync(command, bytes_max);
                commands.extend(entries.into_iter().map(Command::ResyncAgent));
            }
            ResyncedTasks::Inventory(inventory) => {
                let command = TakeInventory {
                    agent,
                    epoch,
                    report_seq,
                    tasks: inventory.tasks,
                    continues_in_next_entry: false,
                };
                let entries = reports::split_inventory(command, bytes_max);
                commands.extend(entries.into_iter().map(Command::TakeInventory));
            }
        }
        commands
    }
}
