//! The facts that one pass of the planner leaves for the next. They are not replicated.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::{AgentId, ClusterTime, DurationMs, OfferId, TaskKey};

use super::no_fit_cache::NoFitCache;
use crate::owner::Owner;

/// The memory between passes. Losing it in a failover only delays a claim, or lets an app preempt once more.
#[derive(Debug, Default)]
pub(crate) struct PassMemory {
    pub(super) timers: Timers,
    /// The tasks that are known to fit no agent.
    pub(super) no_fit_cache: NoFitCache,
    /// The agents whose room may have grown since the last pass.
    pub(crate) changed_agents: BTreeSet<AgentId>,
    /// The apps that have preempted, with the last time at which they lacked an instance.
    pub(super) apps_that_preempted: BTreeMap<Owner, ClusterTime>,
    /// The time of the last pass that launched anything.
    pub(super) last_launch: ClusterTime,
}

impl PassMemory {
    /// Drops what is known about demands. Called when the allocator runs without a pass.
    pub(crate) fn forget_demands(&mut self) {
        self.timers = Timers::default();
        self.no_fit_cache = NoFitCache::default();
        self.changed_agents.clear();
    }
}

/// The times since which conditions have held without a break. Each pass starts with empty timers,
/// and carries over those whose condition still holds.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    /// For each app, since when it has waited for the offers of a better agent to return.
    pub(super) waits_for_better_agent: BTreeMap<Owner, ClusterTime>,
    /// For each offer to an outside framework, since when a demand has awaited its return.
    pub(super) awaited_offers: BTreeMap<OfferId, ClusterTime>,
    /// For each demand, since when it has been the first to wait in its pool.
    pub(super) first_in_pool: BTreeMap<Owner, ClusterTime>,
    /// For each demand, since when its waiting claim has been left unstored, because storing it
    /// would rescind offers that tasks are about to launch on.
    pub(super) postponed_claims: BTreeMap<Owner, ClusterTime>,
    /// The ending or ended instances whose room was already counted towards the claims of their
    /// apps.
    pub(super) counted_vacated_tasks: BTreeSet<TaskKey>,
    /// For each ended instance, since when the service engine has been unaware of its end.
    pub(super) unseen_ends: BTreeMap<TaskKey, ClusterTime>,
}

/// Carries a timer over from the previous pass, or starts it. Returns for how long it has run.
pub(super) fn continue_timer<K: Ord + Clone>(
    previous_timers: &BTreeMap<K, ClusterTime>,
    timers: &mut BTreeMap<K, ClusterTime>,
    key: &K,
    now: ClusterTime,
) -> DurationMs {
    let since = previous_timers.get(key).copied().unwrap_or(now);
    timers.insert(key.clone(), since);
    now.since(since)
}
