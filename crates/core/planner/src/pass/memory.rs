//! The facts that one pass of the planner leaves for the next. They are not replicated.
//!
//! In a *pass*, the leader's planner goes over all waiting work and finds *room* (resources on agents) for it. A
//! *demand* is the tasks that one app or job run lacks, and that app or run is its `Owner`. A *claim* is a record in
//! the replicated state that keeps room for a demand which cannot launch yet.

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
    /// The apps that have preempted jobs, with the last time at which they lacked an instance. Such an app keeps its
    /// room even through a long restart delay. Otherwise it would preempt again after each crash.
    pub(super) apps_that_preempted: BTreeMap<Owner, ClusterTime>,
    /// The time of the last pass that launched anything. A backlog of launches makes the next pass urgent only if this
    /// time is recent.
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
/// and carries over those whose condition still holds. `counted_vacated_tasks` has no times, but is here because it is
/// carried over in the same way.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    /// For each app, since when it has waited for an agent that has fewer of its instances, but whose room is on offer.
    pub(super) waits_for_better_agent: BTreeMap<Owner, ClusterTime>,
    /// For each offer to a framework that is not built in, since when a demand has awaited its return.
    pub(super) awaited_offers: BTreeMap<OfferId, ClusterTime>,
    /// For each demand, since when it has been the first to wait in its pool (its top-level role). After a long wait,
    /// it may claim room that would otherwise go to smaller runs of other pools.
    pub(super) first_in_pool: BTreeMap<Owner, ClusterTime>,
    /// For each demand, since when the planner has put off storing its new or changed claim. The planner does so for a
    /// limited time if the claim would rescind offers that tasks are about to launch on.
    pub(super) postponed_claims: BTreeMap<Owner, ClusterTime>,
    /// Since when some new assured claim would have done so. Such claims are postponed together, to keep their order.
    pub(super) postponed_assured_claims: Option<ClusterTime>,
    /// The ending or ended instances whose room the pass has already considered keeping for their replacements. The
    /// next pass uses this to recognize newly vacated room, and serves the apps with such room first.
    pub(super) counted_vacated_tasks: BTreeSet<TaskKey>,
    /// For each ended instance, since when the service engine, which runs the apps, has been unaware of its end. Its
    /// room is withheld briefly, so that the engine can still request it for a replacement.
    pub(super) unseen_ends: BTreeMap<TaskKey, ClusterTime>,
    /// Since when the room of any such instance has been withheld.
    pub(super) any_unseen_end: Option<ClusterTime>,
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
