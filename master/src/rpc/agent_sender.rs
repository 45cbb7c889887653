//! The sender of messages and refusals on the gRPC stream of one agent. It holds a leader's messages back while the
//! leadership is unconfirmed.

use regency_leader_core::pacing::retry_after;
use regency_leader_core::session::message::{AttachRefusal, Reason};
use regency_raft_store::{Consensus, ServingGate};
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
use tokio::sync::mpsc;

use super::outgoing;
use super::pending_attach::PendingAttach;
use super::pings::ms;
use crate::leader::Leader;
use crate::metrics;

/// Free queue slots that a ping needs: for itself, for a new ping schedule, and for a refusal after them.
pub(super) const FREE_SLOTS_FOR_PING: usize = 3;
/// Free queue slots that other messages need, so that a ping still fits.
pub(super) const FREE_SLOTS_FOR_MESSAGE: usize = FREE_SLOTS_FOR_PING + 1;

/// The sender side of one attachment's stream.
pub(super) struct AgentSender {
    /// The fields that all messages of the stream share. Its `term` is 0 unless they are sent as the leader.
    header: wire::MasterMessage,
    messages: mpsc::Sender<Box<wire::MasterMessage>>,
    gate: ServingGate,
    /// The agent's request to attach, until it is answered.
    /// The answer goes into the leader's record of refused agents.
    pub(super) pending: PendingAttach,
}

/// The end of a session: the agent is gone, does not read or was refused, or this master must not lead.
#[derive(Debug)]
pub(super) struct SessionEnded;

impl AgentSender {
    /// A sender of messages as `leader`, or as a master that does not lead.
    pub(super) fn new(
        consensus: &Consensus,
        leader: Option<&Leader>,
        messages: mpsc::Sender<Box<wire::MasterMessage>>,
    ) -> Self {
        let header = wire::MasterMessage {
            cluster_id: leader
                .as_ref()
                .map(|leader| leader.cluster)
                .or_else(|| consensus.cluster_id())
                .map(|cluster| cluster.to_bytes().to_vec())
                .unwrap_or_default()
                .into(),
            term: leader.as_ref().map_or(0, |leader| leader.term.0),
            leader: consensus.node().0,
            message: None,
        };
        Self {
            header,
            messages,
            gate: consensus.gate(),
            pending: PendingAttach::default(),
        }
    }

    /// Waits while the leadership is in doubt: only a confirmed leader may send messages with its term.
    pub(super) async fn wait_for_confirmed_leadership(&self) -> Result<(), SessionEnded> {
        // A master that does not lead sends with term 0, which claims no leadership and needs no confirmation.
        let may_speak = self.header.term == 0 || self.gate.wait_while_in_doubt().await;
        if may_speak { Ok(()) } else { Err(SessionEnded) }
    }

    pub(super) async fn send(&self, message: ToAgent) -> Result<(), SessionEnded> {
        self.wait_for_confirmed_leadership().await?;
        let is_sent_as_leader = self.header.term > 0;
        if is_sent_as_leader {
            // Lets the simulator check that nothing is sent while the leadership is in doubt.
            self.gate.note_send("a message to an agent");
        }
        if matches!(message, ToAgent::Attached(_)) {
            self.pending.record_answer(Ok(()));
        }
        let message = wire::MasterMessage {
            message: Some(message),
            ..self.header.clone()
        };
        self.messages
            .send(Box::new(message))
            .await
            .map_err(|_| SessionEnded)
    }

    /// Whether so many messages can be sent without waiting for the agent.
    pub(super) fn has_room(&self, n_messages: usize) -> bool {
        self.messages.capacity() >= n_messages
    }

    /// Waits until the queue has [`FREE_SLOTS_FOR_MESSAGE`].
    pub(super) async fn wait_for_room(&self) -> Result<(), SessionEnded> {
        let permits = self.messages.reserve_many(FREE_SLOTS_FOR_MESSAGE).await;
        permits.map(drop).map_err(|_| SessionEnded)
    }

    pub(super) async fn refuse(&self, refusal: AttachRefusal) {
        ::metrics::counter!(metrics::ATTACHMENTS, metrics::RESULT => "refused").increment(1);
        self.pending.record_answer(Err(&refusal));
        // The attachment ends whether or not the agent receives this.
        let refusal = ToAgent::Refused(outgoing::refused(refusal));
        let _ = self.send(refusal).await;
    }

    /// Refuses the attachment for now, and sends the agent a retry delay. The delay grows with the number of agents
    /// that have yet to attach. A new agent must also wait for its turn to register.
    pub(super) async fn defer(&self, leader: &Leader, is_new_agent: bool) {
        ::metrics::counter!(metrics::ATTACHMENTS, metrics::RESULT => "deferred").increment(1);
        leader.load.record_deferred_attachment();
        let n_agents = leader.state().state.n_agents();
        let n_absent = n_agents.saturating_sub(leader.attachments.n_attached());
        let mut delay = retry_after(n_absent.max(leader.load.attaching.n_waiting()));
        if is_new_agent {
            // This puts the agent behind the new agents that were deferred before it, and returns the time until its
            // turn.
            let registration_delay = leader
                .load
                .registrations()
                .defer(leader.clock.monotonic_ms());
            delay = delay.max(registration_delay);
        }
        let refusal = AttachRefusal::new(Reason::Retry, "the leader is overloaded");
        let refusal = ToAgent::Refused(wire::Refused {
            retry_after_ms: ms(delay),
            ..outgoing::refused(refusal)
        });
        // The attachment ends whether or not the agent receives this.
        let _ = self.send(refusal).await;
    }
}
