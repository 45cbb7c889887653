//! The agent's file of reservations, and the completion of its inventory.
//!
//! An *inventory* is the full report of tasks and reservations that a cluster requests after it was restored from a
//! backup. The driver, which is the agent's event loop, stores the reservations whenever a leader sends them. Before an
//! inventory is sent, the driver adds those reservations, the frameworks and the last statuses of the tasks to it.

use bytes::Bytes;
use regency_rpc::proto::regency::agent::v1 as rpc;

use super::Driver;
use super::slow_write::keep_alive_during;
use crate::containerizer::volumes::ReservationRecord;
use crate::session::convert;
use crate::session::host::Host;
use crate::store::work_dir::Paths;

/// The file of reservations, and the data that is kept in memory for its next write and for the next inventory.
pub(super) struct Reservations {
    record: ReservationRecord,
    /// The newest encoded reservations, if they could not be written.
    unwritten: Option<Bytes>,
    /// The volumes that the last request for an inventory named. The file may be outdated, so the inventory also
    /// reports those of them that have data on this agent but are missing from the file.
    pub(super) known_volumes: Vec<Bytes>,
}

impl Reservations {
    pub(super) fn new(paths: Paths) -> Self {
        Self {
            record: ReservationRecord::new(paths),
            unwritten: None,
            known_volumes: Vec::new(),
        }
    }
}

impl<H: Host> Driver<H> {
    /// Called for each step of the agent's state machine, with the encoded reservations if a leader has sent new ones.
    /// A failed write is repeated in each later call, and holds up no task.
    pub(super) async fn store_reservations(&mut self, received: Option<Bytes>) {
        let is_retry = received.is_none();
        let unwritten = self.reservations.unwritten.take();
        let Some(encoded) = received.or(unwritten) else {
            return;
        };
        let record = self.reservations.record.clone();
        let content = encoded.clone();
        let write = regency_runtime::spawn_blocking(move || record.store(&content));
        let error =
            match keep_alive_during(write, self.attached_stream(), self.keep_alive_pong()).await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error.to_string(),
                Err(interrupted) => interrupted.to_string(),
            };
        if !is_retry {
            tracing::error!(error, "cannot write meta/agent/reservations; retrying");
        }
        self.reservations.unwritten = Some(encoded);
    }

    /// Adds last statuses, frameworks and reservations to a message that is an inventory.
    pub(super) fn complete_inventory(&self, message: &mut rpc::AgentMessage) {
        let inventory = match &mut message.message {
            Some(rpc::agent_message::Message::Resync(resync)) if resync.inventory => resync,
            _ => return,
        };
        convert::complete_inventory(inventory, self.core.durable(), &self.constants);
        let stored = &self.reservations;
        match stored.record.inventory(&stored.known_volumes) {
            Ok(reservations) => inventory.reservations = reservations,
            Err(error) => {
                tracing::error!(%error, "cannot read meta/agent/reservations; reporting only the volumes of tasks")
            }
        }
    }
}
