//! The sending side of a session's driver: messages for the agent are converted, queued, and sent as its stream has
//! room. Secrets are filled into a launch when it leaves the queue.

use regency_leader_core::session::message::{Instruction, NumberedInstruction, OutboundMessage};
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
use regency_workload::framework::is_builtin_id;
use tokio::time::Instant;

use super::SessionDriver;
use crate::failpoint;
use crate::leader::Leader;
use crate::rpc::agent_sender::{FREE_SLOTS_FOR_MESSAGE, SessionEnded};
use crate::rpc::outgoing;
use crate::secrets::delivery;

impl SessionDriver<'_> {
    pub(super) async fn send(&mut self, message: OutboundMessage) -> Result<(), SessionEnded> {
        let message = match message {
            OutboundMessage::Commands(commands) => {
                self.send_queue.push_commands(commands, Instant::now());
                return self.flush().await;
            }
            OutboundMessage::ReportsCommitted(report_seq) => {
                failpoint::before("reports-committed");
                self.send_queue
                    .held
                    .hold_confirmation(report_seq, Instant::now());
                return Ok(());
            }
            OutboundMessage::Attached {
                agent,
                applied_report_seq,
                adoption,
                master_hostname,
            } => ToAgent::Attached(wire::Attached {
                agent_id: agent.to_string(),
                applied_report_seq,
                ping_interval_ms: self.pings.wire_schedule().interval_ms,
                ping_timeout_ms: self.pings.wire_schedule().timeout_ms,
                reattach_spread_ms: self.pings.wire_schedule().reattach_spread_ms,
                adoption: adoption.map(outgoing::adoption),
                master_hostname,
            }),
            OutboundMessage::ResyncRequest { inventory } => {
                ToAgent::ResyncRequest(wire::ResyncRequest {
                    inventory,
                    // The agent may split its answer into several messages.
                    parts: true,
                    known_volumes: if inventory {
                        self.known_volumes()
                    } else {
                        Vec::new()
                    },
                })
            }
            OutboundMessage::DrainNotice(drain) => ToAgent::DrainNotice(wire::DrainNotice {
                drain: drain.map(outgoing::drain),
            }),
            OutboundMessage::Reservations(resources) => ToAgent::Reservations(wire::Reservations {
                resources: outgoing::encoded_resources(&resources),
            }),
            OutboundMessage::Shutdown(reason) => ToAgent::Shutdown(wire::Shutdown { reason }),
        };
        self.send_queue.push(message);
        self.flush().await
    }

    /// The agent's volumes according to the state. They go with a request for an inventory (a resync that also describes
    /// the tasks), so that the agent reports those with data even if its own record lacks them.
    fn known_volumes(&self) -> Vec<bytes::Bytes> {
        let applied = self.leader.state();
        let record = self.session.agent().and_then(|id| applied.state.agent(id));
        record.map_or_else(Vec::new, |agent| {
            outgoing::encoded_resources(&agent.checkpointed.persistent_volumes())
        })
    }

    /// The time of the next ping, or of held messages if that is earlier.
    pub(super) fn next_due_at(&self) -> Instant {
        let ping_at = self.pings.next_ping_at();
        self.send_queue
            .held
            .due_at()
            .map_or(ping_at, |it| it.min(ping_at))
    }

    /// Sends the held messages, and a ping if one is due. Ends the session of a silent agent.
    pub(super) async fn send_due(&mut self) -> Result<(), SessionEnded> {
        self.send_queue.release_held();
        self.flush().await?;
        if Instant::now() < self.pings.next_ping_at() {
            return Ok(());
        }
        if self.is_silent() {
            return Err(SessionEnded);
        }
        self.pings.send(self.leader, self.sender).await
    }

    /// Sends as much of the queue as the stream has room for.
    pub(super) async fn flush(&mut self) -> Result<(), SessionEnded> {
        let leader = self.leader;
        while self.sender.has_room(FREE_SLOTS_FOR_MESSAGE) {
            let next = self
                .send_queue
                .pop(|it| outgoing::command(with_secrets(leader, it)));
            let Some(message) = next else { break };
            failpoint::before_commands(&message);
            self.sender.send(message).await?;
        }
        if self.send_queue.is_overfull() {
            tracing::warn!(agent_id = ?self.session.agent(), "agent does not read its messages; closing its stream");
            return Err(SessionEnded);
        }
        Ok(())
    }
}

/// Replaces the names of secrets in a launch by their values. Only apps and jobs, whose frameworks have reserved
/// ids, get stored secrets: no other task was checked against the ACL `use_secrets`.
fn with_secrets(leader: &Leader, mut command: NumberedInstruction) -> NumberedInstruction {
    if let Instruction::Launch {
        launch, task_info, ..
    } = &mut command.instruction
        && is_builtin_id(launch.task.framework.as_str())
        && let Err(error) = delivery::resolve(
            &leader.state().state,
            &leader.config.secret_keys.keyring(),
            task_info,
        )
    {
        tracing::warn!(task_id = %launch.task.task, %error, "cannot resolve secrets of task");
    }
    command
}
