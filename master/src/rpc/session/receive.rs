//! The receiving side of a session's driver: an agent's messages become inputs of the session, and those of its
//! executors go to their frameworks.

use futures::FutureExt as _;
use regency_leader_core::reports;
use regency_leader_core::session::Input;
use regency_leader_core::session::message::InboundMessage;
use regency_rpc::AgentMessages;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::agent_message::Message as FromAgent;
use regency_types::AgentId;
use regency_wire::v1::scheduler::Event;

use super::SessionDriver;
use crate::metrics::mesos::{self, Count, count_either};
use crate::rpc::agent_sender::SessionEnded;
use crate::rpc::{backlog, convert, executor, incoming, notices};

impl SessionDriver<'_> {
    /// Handles a message together with the reports that wait behind it.
    pub(super) async fn handle_with_backlog(
        &mut self,
        mut first: wire::AgentMessage,
        incoming: &mut AgentMessages,
    ) -> Result<(), SessionEnded> {
        let mut stream_status = Ok(());
        // Yields the messages that have already arrived, without waiting for more.
        let arrived = std::iter::from_fn(|| match incoming.message().now_or_never()? {
            Ok(Some(message)) => Some(message),
            Ok(None) | Err(_) => {
                stream_status = Err(SessionEnded);
                None
            }
        });
        let unmerged = backlog::merge_reports(&mut first, arrived);
        for message in std::iter::once(first).chain(unmerged) {
            self.handle_message(message).await?;
        }
        stream_status
    }

    /// Handles a message of the agent, which may be a part of a resync.
    async fn handle_message(&mut self, message: wire::AgentMessage) -> Result<(), SessionEnded> {
        self.record_contact();
        self.record_health_from_pong(&message).await?;
        if let Some(command_seq) = self.mailbox.take_stall() {
            self.session.set_stalled_at(command_seq);
        }
        self.handle_input(Input::Contact).await?;
        let Some(part) = message.message else {
            return Ok(());
        };
        let joined = self.resync_parts.join(part).map_err(|error| {
            tracing::warn!(agent_id = ?self.session.agent(), %error, "invalid message from agent");
            SessionEnded
        });
        if let Some(message) = joined? {
            let _in_progress = mesos::MESSAGES.enter();
            self.handle_complete_message(message).await?;
        }
        Ok(())
    }

    /// Records the agent's faults, discovery status and notices. A pong without `faults` leaves them as they were.
    async fn record_health_from_pong(
        &mut self,
        message: &wire::AgentMessage,
    ) -> Result<(), SessionEnded> {
        let Some(FromAgent::Pong(pong)) = &message.message else {
            return Ok(());
        };
        let Some(faults) = &pong.faults else {
            return Ok(());
        };
        if let Some(agent) = self.session.agent() {
            let notices = convert::notices(&pong.notices);
            self.leader.attachments.set_notices(agent, notices);
        }
        match (convert::faults(faults), convert::unbound_ports(faults)) {
            (Ok(fault_names), Ok(unbound_ports)) => {
                self.session.set_faults(fault_names);
                self.session
                    .set_docker_networks(convert::docker_networks(faults));
                self.session.set_discovery(unbound_ports.as_deref());
                Ok(())
            }
            (Err(error), _) | (_, Err(error)) => {
                self.handle_input(Input::Invalid(error.to_string())).await
            }
        }
    }

    /// Converts a message from the agent and passes it to the session.
    async fn handle_complete_message(&mut self, message: FromAgent) -> Result<(), SessionEnded> {
        let Some(agent) = self.session.agent() else {
            return Err(SessionEnded);
        };
        let applied = self.leader.state();
        let status_bytes_max =
            reports::status_bytes_max(self.leader.consensus.proposal_bytes_max());
        let inbound = match message {
            FromAgent::Attach(_) | FromAgent::WatchLeader(_) => Err("attached already".to_owned()),
            FromAgent::Pong(wire::Pong { command_seq, .. }) => {
                Ok(InboundMessage::Pong { command_seq })
            }
            FromAgent::Reports(reports) => {
                incoming::reports(reports, status_bytes_max).map_err(|error| error.to_string())
            }
            FromAgent::ExecutorExits(exits) => {
                incoming::exits(exits).map_err(|error| error.to_string())
            }
            FromAgent::Resync(resync) => {
                let inbound = incoming::resync(
                    resync,
                    agent,
                    &applied.state,
                    &self.leader.config,
                    status_bytes_max,
                );
                inbound.map_err(|error| error.to_string())
            }
            FromAgent::ExecutorMessage(message) => {
                self.forward_to_framework(agent, message);
                return Ok(());
            }
        };
        let input = match inbound {
            Ok(inbound) => {
                notices::count_message(&inbound, &applied.state);
                Input::Message(inbound)
            }
            Err(message) => Input::Invalid(message),
        };
        drop(applied);
        self.handle_input(input).await
    }

    /// Forwards an executor's message to its framework: immediately or never, as in Mesos.
    fn forward_to_framework(&self, agent: &AgentId, message: wire::ExecutorMessage) {
        let Ok(executor_key) = executor::read_sender(&message) else {
            return;
        };
        let stream = self.leader.streams.get(&executor_key.framework);
        mesos::count(Count::MessagesExecutorToFramework);
        count_either(
            stream.is_some(),
            Count::ValidExecutorMessages,
            Count::InvalidExecutorMessages,
        );
        if let Some(stream) = stream {
            let executor = (&executor_key.executor).into();
            stream.send(&Event::message(agent.into(), executor, message.data));
        }
    }
}
