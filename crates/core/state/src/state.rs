//! The [`State`] struct. The accessors for each kind of record, and the primitives that keep its indexes consistent,
//! are in the submodule of that name.

pub(crate) mod access;
mod agent;
mod claim;
mod document;
mod framework;
pub(crate) mod indexes;
mod maintenance;
mod offer;
mod operation;
pub(crate) mod parts;
pub(crate) mod role;
mod task;

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use regency_types::{
    AgentEpoch, AgentId, ClusterId, ClusterTime, FrameworkId, NodeId, OfferId, OperationKey,
    TaskKey, WallTime,
};

use crate::command::ReportStateHash;
use crate::model::{
    Agent, Ancestor, AuditRecord, Claim, CompletedFramework, ConsumedOffer, Document,
    FinishedOperation, Framework, InverseOffer, LeaderChange, MachineId, MaintenanceWindow, Offer,
    OwnedId, RoleConfig, ScheduledMachine, Task, TermRecord,
};

/// Numbers that are handed out once and never again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// The next framework's number.
    pub framework: u64,
    /// The next agent's number.
    pub agent: u64,
    /// The next offer's number.
    pub offer: u64,
    /// The last launch generation given out. Generations tell apart the launches of one task id.
    pub generation: u64,
}

/// Everything the masters replicate. `clone` costs O(1): the maps share their structure.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) now: ClusterTime,
    pub(crate) wall: WallTime,
    pub(crate) term: Option<TermRecord>,
    pub(crate) counters: Counters,
    pub(crate) agents: OrdMap<AgentId, Arc<Agent>>,
    /// The agent of each checkpoint directory.
    pub(crate) agents_by_epoch: OrdMap<AgentEpoch, AgentId>,
    pub(crate) frameworks: OrdMap<FrameworkId, Arc<Framework>>,
    /// The frameworks that were removed, oldest first.
    pub(crate) completed_frameworks: Vector<Arc<CompletedFramework>>,
    pub(crate) tasks: OrdMap<TaskKey, Arc<Task>>,
    pub(crate) offers: OrdMap<OfferId, Arc<Offer>>,
    pub(crate) inverse_offers: OrdMap<OfferId, Arc<InverseOffer>>,
    /// The offers that have ended, kept to recognize retried calls.
    pub(crate) consumed_offers: OrdMap<OfferId, ConsumedOffer>,
    pub(crate) maintenance_windows: Vector<MaintenanceWindow>,
    /// The machines that the maintenance windows name.
    pub(crate) scheduled_machines: OrdMap<MachineId, ScheduledMachine>,
    /// The time at which each gone agent was marked gone.
    pub(crate) gone_agents: OrdMap<AgentId, ClusterTime>,
    pub(crate) operations: OrdMap<OperationKey, Arc<FinishedOperation>>,
    /// Roles with a quota, a weight or a pool policy.
    pub(crate) role_configs: OrdMap<String, Arc<RoleConfig>>,
    /// The digests of the state that masters reported, by log index, schema (version of the digested form) and master.
    pub(crate) state_hashes: OrdMap<(u64, u32, NodeId), u128>,
    /// The feature level minus 1, so that the default state has level 1.
    pub(crate) levels_raised: u32,
    /// The clusters from which this state was restored, the oldest first.
    pub(crate) ancestors: Vector<Ancestor>,
    /// In the order of their terms.
    pub(crate) leader_changes: Vector<LeaderChange>,
    /// The oldest first.
    pub(crate) audit_trail: Vector<Arc<AuditRecord>>,
    /// The principal that first authenticated for each agent or framework.
    pub(crate) owners: OrdMap<OwnedId, String>,
    /// The stored records of apps, jobs and the like, by key.
    pub(crate) documents: OrdMap<String, Arc<Document>>,
    /// The number of log entries that wrote documents.
    pub(crate) documents_version: u64,
    pub(crate) documents_bytes: usize,
    /// The resources that are kept for waiting runs and apps, by the name of the run or app.
    pub(crate) claims: OrdMap<String, Arc<Claim>>,
    pub(crate) indexes: indexes::Indexes,
}

impl State {
    /// The cluster's identity, once a leader was elected for the first time.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// The feature level: what needs a higher one must not be proposed.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.levels_raised.saturating_add(1)
    }

    /// Raises the feature level. A lower `level` changes nothing.
    pub(crate) fn raise_feature_level(&mut self, level: u32) {
        self.levels_raised = self.levels_raised.max(level.saturating_sub(1));
    }

    /// Clusters whose state this was before, the oldest first, bounded.
    pub fn ancestors(&self) -> impl DoubleEndedIterator<Item = &Ancestor> {
        self.ancestors.iter()
    }

    /// The last changes of leader that were measured, the oldest first.
    pub fn leader_changes(&self) -> impl DoubleEndedIterator<Item = &LeaderChange> {
        self.leader_changes.iter()
    }

    /// Cluster time at the newest entry.
    #[must_use]
    pub fn now(&self) -> ClusterTime {
        self.now
    }

    /// Returns the proposer's wall-clock time of the newest entry. For display only.
    #[must_use]
    pub fn wall(&self) -> WallTime {
        self.wall
    }

    /// The newest term.
    #[must_use]
    pub fn term(&self) -> Option<&TermRecord> {
        self.term.as_ref()
    }

    /// The counters.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the state hashes that masters reported, by index, schema and master.
    pub fn state_hashes(&self) -> impl DoubleEndedIterator<Item = ReportStateHash> {
        self.state_hashes
            .iter()
            .map(|(key, digest)| state_hash_report(key, digest))
    }
}

/// Converts an entry of the map of state hashes back to its report.
pub(crate) fn state_hash_report(key: &(u64, u32, NodeId), digest: &u128) -> ReportStateHash {
    let (index, schema, node) = *key;
    ReportStateHash {
        node,
        index,
        schema,
        digest: *digest,
    }
}
