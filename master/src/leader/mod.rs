//! The runtime of the leading master: its in-memory state and duties for one term.
//!
//! A term's [`Leader`] is created when this master's own `BeginTerm` is applied. When it is closed, its tasks stop, its
//! streams end and its callers are notified. Everything here is local to one leader; whatever must outlive it is in the
//! replicated state, where the next leader finds it.
//!
//! A *duty* is a background task of the term. The *engines* run the built-in services and jobs. An *attachment* is the
//! connection of an agent to this leader.

mod admission_queue;
mod agents;
mod allocation;
mod allocation_requests;
mod call_queue;
mod config;
mod descriptors;
mod duty;
mod effects;
mod engines;
mod exclusions;
mod expiry;
mod explain_input;
mod feature_level;
mod frameworks;
mod isolation;
mod liveness;
mod load;
mod mailbox;
mod maintenance;
mod member_addresses;
mod notices;
mod outboxes;
mod reconciliation;
mod registry_gc;
mod restore;
mod secrets;
mod state_hashes;
mod stream;
mod streams;
mod supervise;
mod takeover;
mod update_retries;
mod weights;
mod write_probe;

#[cfg(test)]
mod stream_tests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_leader_core::decline_history::DeclineHistory;
use regency_leader_core::held_offers::HeldOffers;
use regency_leader_core::outboxes::OutboxProgress;
use regency_leader_core::refused_agents::RefusedAgents;
use regency_raft_store::{AppliedState, Consensus, ProposeError};
use regency_runtime::Clock;
use regency_state::model::Offer;
use regency_state::{Command, Verdict};
use regency_types::{AgentId, ClusterId, ClusterTime, NodeId, Term};
use tokio::sync::watch;

pub(crate) use agents::Attachments;
pub(crate) use allocation::could_be_offered;
#[cfg(test)]
pub(crate) use allocation::view;
pub(crate) use allocation_requests::AllocationRequests;
pub(crate) use config::{LeaderConfig, OFFER_TIMEOUT};
pub(crate) use descriptors::monitor as monitor_descriptors;
pub(crate) use duty::{Duty, Restartable};
pub(crate) use engines::{EngineSnapshot, Engines};
pub(crate) use isolation::{AgentReachability, monitor as monitor_isolation};
pub(crate) use load::monitor as monitor_load;
pub(crate) use mailbox::{AttachmentEnd, FrameworkMessage, Mail, Mailbox};
pub(crate) use notices::{NOTICE_KINDS, Notices};
pub(crate) use reconciliation::Reconciliation;
pub(crate) use stream::{EventBody, FrameworkStream, Subscription};
pub(crate) use streams::FrameworkStreams;
pub(crate) use supervise::{LeaderWatch, supervise};

use crate::batcher::Batcher;
use crate::flags::Allocator;
use crate::metrics;

/// One term of leadership at this master.
#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) term: Term,
    pub(crate) cluster: ClusterId,
    pub(crate) consensus: Consensus,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) config: LeaderConfig,
    /// Monotonic milliseconds of this process when this leader began to serve.
    pub(crate) began_ms: u64,
    pub(crate) streams: FrameworkStreams,
    pub(crate) attachments: Attachments,
    /// The agent ports of all members.
    pub(crate) member_addresses: watch::Sender<Vec<String>>,
    refused_agents: Mutex<RefusedAgents>,
    /// The progress of agents in confirming their commands.
    outboxes: Mutex<OutboxProgress>,
    /// Another master that agents can reach; set while no agent reaches this one.
    pub(crate) reachable_master: watch::Sender<Option<NodeId>>,
    pub(crate) load: load::LeaderLoad,
    pub(crate) batcher: Batcher,
    /// The order of those calls of frameworks that depend on each other.
    pub(crate) calls: call_queue::CallQueue,
    /// Frameworks that held offers for too long while others waited.
    pub(crate) held_offers: Mutex<HeldOffers>,
    /// Recent declines, which determine the order of frameworks.
    pub(crate) decline_history: Mutex<DeclineHistory>,
    /// Requests for an early allocation.
    pub(crate) allocation_requests: AllocationRequests,
    planner: watch::Sender<Arc<engines::PlannerReport>>,
    /// Progress of the failover that began this term.
    pub(crate) failover: takeover::FailoverProgress,
    has_ended: watch::Sender<bool>,
}

impl Leader {
    /// The newest applied state.
    pub(crate) fn state(&self) -> Arc<AppliedState> {
        self.consensus.state().get()
    }

    /// See [`Batcher::propose`].
    pub(crate) fn propose(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<Verdict, ProposeError>> + use<> {
        self.batcher.propose(command)
    }

    /// Locks the record of frameworks that held offers for too long.
    pub(crate) fn held_offers(&self) -> MutexGuard<'_, HeldOffers> {
        self.held_offers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the record of recent refusals.
    pub(crate) fn refused_agents(&self) -> MutexGuard<'_, RefusedAgents> {
        self.refused_agents
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the history of recent declines.
    pub(crate) fn decline_history(&self) -> MutexGuard<'_, DeclineHistory> {
        self.decline_history
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Requests a partial round for agents with freed resources. Only the fair allocator offers between intervals.
    pub(crate) fn reoffer(&self, agents: impl IntoIterator<Item = AgentId>) {
        if self.config.allocator == Allocator::Fair {
            self.allocation_requests.request_partial_round(agents);
        }
    }

    /// Records that a framework declined these offers, and offers their agents to other frameworks.
    pub(crate) fn reoffer_declined(&self, offers: &[Arc<Offer>], now: ClusterTime) {
        if self.config.allocator == Allocator::Fair {
            let mut decline_history = self.decline_history();
            let agents = decline_history.record_declines(offers, now);
            ::metrics::gauge!(metrics::DECLINES_REMEMBERED)
                .set(decline_history.n_declines() as f64);
            drop(decline_history);
            self.reoffer(agents);
        }
    }

    /// Milliseconds since this master began to serve.
    pub(crate) fn serving_ms(&self) -> u64 {
        self.clock.monotonic_ms().saturating_sub(self.began_ms)
    }

    /// Completes when this master's term has ended.
    pub(crate) async fn term_ended(&self) {
        // An error means that the leader is being dropped, which also ends the term.
        let _ = self
            .has_ended
            .subscribe()
            .wait_for(|has_ended| *has_ended)
            .await;
    }

    /// Ends the term: closes all streams and attachments without sending anything more.
    pub(crate) fn close(&self) {
        self.has_ended.send_replace(true);
        ::metrics::gauge!(metrics::DECLINES_REMEMBERED).set(0.0);
        self.streams.close_all();
        self.attachments.close_all();
    }
}
