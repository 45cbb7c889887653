//! The inputs and the result of a round, which is one pass of the service engine over the apps.
//!
//! A *claim* keeps resources for one app, so that no other work takes them. A *withdrawal* takes an instance out of
//! traffic some time before its kill.

use regency_planner::{Assignments, StopPermission};
use regency_state::{DocumentWrite, Transaction};
use regency_types::{AgentId, ClusterTime, WallTime};
use regency_workload::{Call, Denial};

use crate::{AcceptedRoles, Catalog, Definition};

/// The inputs of one round.
#[derive(Clone, Copy)]
pub struct RoundInputs<'a> {
    /// The newest state.
    pub catalog: &'a Catalog,
    /// Whether an agent is attached to this leader.
    pub is_attached: &'a dyn Fn(&AgentId) -> bool,
    /// Whether the author of a definition may still run it, or why not.
    pub authorize: &'a dyn Fn(&Definition) -> Result<(), Denial>,
    /// The planner's decisions: which app each outstanding offer is meant for, and which instances may be stopped.
    pub assignments: &'a Assignments,
    /// The region of the masters.
    pub region: Option<&'a str>,
    /// The default for apps that set no `acceptedResourceRoles`.
    pub default_roles: AcceptedRoles,
    /// The number of versions kept per app.
    pub versions_max: usize,
    /// Cluster time.
    pub now: ClusterTime,
    /// The time on the leader's wall clock, which also gives log entries their timestamps.
    pub wall: WallTime,
}

/// The calls and writes that one round decided on.
#[derive(Debug, Default)]
pub struct Round {
    /// The scheduler calls, such as ACCEPT and DECLINE, that the engine makes as a built-in Mesos framework.
    pub calls: Vec<Call>,
    /// Kills that are each committed in one `Transaction` with the claim for a successor.
    pub stops: Vec<StopPermission>,
    /// Entries that withdraw instances, some with the claim for a successor.
    pub withdrawals: Vec<Transaction>,
    /// The documents to write, all in one log entry.
    pub writes: Vec<DocumentWrite>,
    /// Whether a log entry is needed only to advance the time of the state. That ends the warm-up of an instance, or
    /// drops an unreachable one from its app's list.
    pub needs_timestamp_entry: bool,
    /// Whether old versions of apps are removed early, because the document store is nearly full.
    pub prunes_for_room: bool,
}

impl Round {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
            && self.stops.is_empty()
            && self.withdrawals.is_empty()
            && self.writes.is_empty()
            && !self.needs_timestamp_entry
    }
}
