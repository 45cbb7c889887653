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
mod batchable;
mod batcher;
mod call_queue;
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
use std::time::Duration;

use regency_allocator::constraints::PatternLimits;
use regency_leader_core::decline_history::DeclineHistory;
use regency_leader_core::held_offers::HeldOffers;
use regency_leader_core::outboxes::OutboxProgress;
use regency_leader_core::refused_agents::RefusedAgents;
use regency_leader_core::registry::RegistryLimits;
use regency_raft_store::{AppliedState, Consensus};
use regency_runtime::Clock;
use regency_state::model::Offer;
#[cfg(test)]
use regency_types::DurationMs;
use regency_types::{AgentId, ClusterId, ClusterTime, NodeId, Term};
use tokio::sync::watch;

pub(crate) use agents::Attachments;
pub(crate) use allocation::could_be_offered;
#[cfg(test)]
pub(crate) use allocation::view;
pub(crate) use allocation_requests::AllocationRequests;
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

use crate::flags::{AdmissionFlags, Allocator, MasterFlags};
use crate::metrics;

/// Default for the maximum time that an offer may be held while other frameworks wait.
pub(crate) const OFFER_TIMEOUT: Duration = Duration::from_secs(30);

/// The settings of the leader's duties.
#[derive(Debug, Clone)]
pub(crate) struct LeaderConfig {
    pub(crate) secret_keys: crate::secrets::KeyFile,
    /// `None` in tests without engines.
    pub(crate) engines: Option<Arc<dyn Engines>>,
    pub(crate) allocation_interval: Duration,
    pub(crate) offer_timeout: Option<Duration>,
    /// How long before its maintenance window an agent is evacuated; `None` disables that.
    pub(crate) maintenance_lead: Option<Duration>,
    pub(crate) allocator: Allocator,
    /// Maximum number of declines that determine the order of frameworks.
    pub(crate) remembered_declines_max: usize,
    pub(crate) options: regency_allocator::Options,
    pub(crate) weights: Vec<crate::flags::RoleWeight>,
    /// Size limits for the patterns of offer constraints.
    pub(crate) pattern_limits: PatternLimits,
    /// Silence after which an agent is marked unreachable.
    pub(crate) agent_timeout: Duration,
    pub(crate) admission: AdmissionFlags,
    /// Interval of the registry's garbage collection.
    pub(crate) registry_gc_interval: Duration,
    pub(crate) registry_limits: RegistryLimits,
    /// Other clusters whose agents are taken over when they attach.
    pub(crate) adopt_agents_of: Vec<ClusterId>,
    /// Least time that a framework newer than the backup gets to subscribe after a restore.
    pub(crate) recovered_framework_timeout: Duration,
    /// Time for a framework to resubscribe after a leader change, before its offers are rescinded.
    pub(crate) offer_grace: Duration,
    /// Time for a framework to resubscribe after a leader change, before it counts as disconnected.
    pub(crate) framework_grace: Duration,
    pub(crate) stream_buffer_bytes_max: usize,
    /// The fault domain of the masters, if configured.
    pub(crate) domain: Option<regency_wire::v1::DomainInfo>,
}

impl LeaderConfig {
    pub(crate) fn new(flags: &MasterFlags, options: regency_allocator::Options) -> Self {
        Self {
            secret_keys: crate::secrets::KeyFile::default(),
            engines: None,
            allocation_interval: flags.allocation_interval,
            offer_timeout: flags.offer_timeout,
            maintenance_lead: (!flags.scaling.no_maintenance_drain)
                .then_some(flags.scaling.maintenance_drain_lead),
            allocator: flags.offers.allocator,
            remembered_declines_max: flags.offers.max_remembered_declines,
            options,
            weights: flags.weights.clone(),
            pattern_limits: flags.offers.pattern_limits(),
            agent_timeout: flags.agent_ping_timeout * flags.max_agent_ping_timeouts,
            admission: flags.admission,
            registry_gc_interval: flags.registry.registry_gc_interval,
            registry_limits: flags.registry.limits(),
            adopt_agents_of: flags.registry.adopt_agents_of.clone(),
            recovered_framework_timeout: flags.registry.recovered_framework_timeout,
            offer_grace: flags.offer_grace,
            framework_grace: flags.framework_grace,
            stream_buffer_bytes_max: flags.max_stream_buffer_bytes,
            domain: flags.domain.clone(),
        }
    }

    /// Returns the configuration of a master without flags.
    #[cfg(test)]
    pub(crate) fn for_tests() -> Self {
        Self {
            secret_keys: crate::secrets::KeyFile::default(),
            engines: None,
            allocation_interval: Duration::from_secs(1),
            offer_timeout: None,
            maintenance_lead: None,
            allocator: Allocator::Fair,
            remembered_declines_max: 100,
            options: regency_allocator::Options::default(),
            weights: Vec::new(),
            pattern_limits: PatternLimits::NONE,
            agent_timeout: Duration::from_secs(75),
            admission: AdmissionFlags {
                max_attaching_agents: 1,
                max_reporting_agents: 1,
                agent_outbox_stall_timeout: Duration::from_secs(30),
                agent_handshake_timeout: Duration::from_secs(10),
            },
            registry_gc_interval: Duration::from_secs(900),
            adopt_agents_of: Vec::new(),
            recovered_framework_timeout: Duration::from_secs(3600),
            registry_limits: RegistryLimits {
                max_age: DurationMs::from_secs(3600),
                max_count: 100,
            },
            offer_grace: Duration::from_secs(30),
            framework_grace: Duration::from_secs(75),
            stream_buffer_bytes_max: 1024,
            domain: None,
        }
    }
}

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
    batcher: Arc<batcher::Batcher<regency_state::BatchedCommand>>,
    registration_batcher: Arc<batcher::Batcher<regency_state::RegisterAgent>>,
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
