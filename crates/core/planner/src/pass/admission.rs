//! The admission of waiting apps and job runs to the planner's queue.
//!
//! In each *pass*, the planner goes over all waiting work and serves one app or run at a time, which is called a
//! *turn*. The work comes in *lanes*: queues of apps or runs whose tasks have equal needs. Before the first turn,
//! this module decides which lanes compete for turns. It leaves a lane out if its tasks are known to fit no agent
//! (*node*), or if the built-in framework that launches them (its *engine*) is overloaded.
//!
//! The `NoFitCache` remembers the tasks that fitted no node. Each pass starts with an empty cache, and carries an
//! entry over from the previous pass if the task also fits none of the nodes that have changed since. There are two
//! tests for that. The cheap test compares only *amounts*, such as cpus and memory. The exact test uses the task's
//! *shape*, which is everything that it needs of a node, including ports and constraints.

use std::collections::BTreeSet;

use regency_workload::framework::{BuiltinFramework, JOBS};

use super::Pass;
use super::lane::LaneState;
use super::no_fit_cache::{FitVerdict, NoFitCache};
use super::queue::LaneIndex;
use crate::cluster::{Horizon, NodeIndex, PoolName};
use crate::demand::Lane;

/// Which engines have too many unanswered offers to get more in this pass.
#[derive(Clone, Copy)]
pub(super) struct OverloadedEngines {
    pub(super) services: bool,
    pub(super) jobs: bool,
}

impl<'a> Pass<'_, 'a> {
    /// Adds the lanes of runs, and then lets all lanes compete for turns. The caller has already added the lanes of
    /// apps with `add_lanes`, because some apps are served before the first turn.
    pub(super) fn enqueue_lanes(
        &mut self,
        run_lanes: Vec<Lane<'a>>,
        overloaded: OverloadedEngines,
    ) {
        let previous_cache = std::mem::take(&mut self.memory.no_fit_cache);
        let changed_nodes = self.changed_node_indexes();
        let viable_lanes = self.drop_oversized_lanes(run_lanes, &previous_cache, &changed_nodes);
        self.add_lanes(viable_lanes, JOBS);
        for lane_index in 0..self.queue.lanes.len() {
            self.enqueue_lane(lane_index, &previous_cache, &changed_nodes, overloaded);
        }
    }

    /// The nodes whose room may have grown since the last pass.
    fn changed_node_indexes(&self) -> BTreeSet<NodeIndex> {
        let agents = self.memory.changed_agents.iter();
        let mut changed: BTreeSet<NodeIndex> = agents
            .filter_map(|it| self.cluster.node_index_of(it))
            .collect();
        changed.extend(&self.cluster.changed_nodes);
        changed
    }

    /// Applies the cheap test to the lanes of runs, before any working state is built for them. It drops the lanes
    /// that fitted nowhere in the last pass and are too large for all changed nodes, and carries their cache entries
    /// over.
    fn drop_oversized_lanes(
        &mut self,
        mut lanes: Vec<Lane<'a>>,
        previous_cache: &NoFitCache,
        changed_indexes: &BTreeSet<NodeIndex>,
    ) -> Vec<Lane<'a>> {
        let changed_nodes: Vec<_> = changed_indexes
            .iter()
            .map(|index| &self.cluster.nodes[*index])
            .collect();
        // If `may_claim` is set, a run can reserve (claim) the resources of running jobs and wait for those jobs to
        // end. The run is then too large only if it would not fit without those jobs either.
        let horizon = if self.may_claim {
            Horizon::AfterJobs
        } else {
            Horizon::Soon
        };
        let cache = &mut self.memory.no_fit_cache;
        lanes.retain(|lane| {
            let verdict =
                cache.carry_over_by_amounts(previous_cache, lane, horizon, &changed_nodes);
            verdict == FitVerdict::MayFit
        });
        lanes
    }

    /// Adds the lanes of an engine. Their *open roles*, in which they compete for room, are limited to
    /// those that the engine has subscribed to.
    pub(super) fn add_lanes(&mut self, lanes: Vec<Lane<'a>>, engine: BuiltinFramework) {
        let framework = engine.current(self.cluster.state);
        self.queue.lanes.reserve(lanes.len());
        let is_subscribed = |role: &str| framework.is_some_and(|it| it.spec.roles.contains(role));
        for lane in lanes {
            let lane = LaneState::new(lane, is_subscribed);
            let is_app = lane.is_app();
            self.queue.lanes.push(lane);
            if is_app {
                // A lane reads its demands (the tasks that each app or run lacks) from an iterator, and starts before
                // the first one. The demand of an app is read right away, because some apps are served before the first
                // turn, such as those that run on every agent.
                self.queue
                    .advance_to_next_demand(self.queue.lanes.len() - 1);
            }
        }
    }

    /// Applies the exact test to one lane, and lets the lane compete in the roles in which it may get resources.
    fn enqueue_lane(
        &mut self,
        lane_index: LaneIndex,
        previous_cache: &NoFitCache,
        changed_nodes: &BTreeSet<NodeIndex>,
        overloaded: OverloadedEngines,
    ) {
        let lane = &mut self.queue.lanes[lane_index];

        // Step 1: mark the open roles in which the task still fits no node. This is skipped for an instance that
        // replaces another (its predecessor): it may fit in the place of that one, which the cache does not cover.
        if lane.predecessor().is_none() {
            let no_fit_cache = &mut self.memory.no_fit_cache;
            // Besides filling the new cache, this call marks each such role of `lane` by setting its `fits_nowhere_at`.
            no_fit_cache.carry_over_by_shape(previous_cache, lane, &self.cluster, changed_nodes);
        }

        // Step 2: drop the marked roles, unless `may_claim` is set. With `may_claim`, a task that fits no node can
        // still use its turn to reserve the resources of running jobs, or to preempt those jobs.
        if !self.may_claim {
            lane.open_roles
                .retain(|open_role| open_role.fits_nowhere_at.is_none());
        }
        let is_engine_overloaded = if lane.is_app() {
            overloaded.services
        } else {
            overloaded.jobs
        };
        if lane.open_roles.is_empty() || is_engine_overloaded {
            return;
        }

        // Step 3: queue the lane in its remaining roles. If the pool (top-level role) of a role charges a price, the
        // queue ranks lanes there by their bids. The price is in the account of the pool, which must be loaded first.
        for open_role in &lane.open_roles {
            self.cluster
                .load_account(PoolName::from_role(open_role.role));
        }
        let is_priced = |role: &str| {
            let account = self.cluster.account(PoolName::from_role(role));
            account.policy.pricing.is_some()
        };
        self.queue.enqueue(lane_index, is_priced);
    }
}
