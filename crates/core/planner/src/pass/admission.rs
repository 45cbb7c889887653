//! The admission of waiting work to the queue of a pass.
//!
//! Work comes in *lanes*: queues of apps or runs whose tasks have equal needs. A lane is left out
//! if its tasks are known to fit no agent, or if its built-in framework (its *engine*) is overloaded.
//!
//! The `NoFitCache` holds the tasks that fitted no agent. Each pass starts an empty one, and carries an
//! entry over from the previous pass if the task also fits none of the agents (nodes) that have changed.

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
    /// Adds the lanes of runs to the lanes of apps, and lets all of them compete for turns.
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

    /// Drops the lanes that fitted nowhere in the last pass and are too large for all changed nodes.
    /// Their cache entries are carried over to this pass.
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
        // A run that may claim can reserve the room of running jobs and wait for their end. It is then
        // too large only if it would not fit without those jobs either.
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
                // Some apps are served before the first turn, such as those that run on every agent. So the
                // missing instances of an app are loaded now.
                self.queue
                    .advance_to_next_demand(self.queue.lanes.len() - 1);
            }
        }
    }

    /// Lets one lane compete in the roles where it may get room.
    fn enqueue_lane(
        &mut self,
        lane_index: LaneIndex,
        previous_cache: &NoFitCache,
        changed_nodes: &BTreeSet<NodeIndex>,
        overloaded: OverloadedEngines,
    ) {
        let lane = &mut self.queue.lanes[lane_index];
        // An instance that replaces another may fit in its place, which the cache does not cover.
        if lane.predecessor().is_none() {
            let no_fit_cache = &mut self.memory.no_fit_cache;
            // This also sets `fits_nowhere_at` in each open role in which the task still fits no node.
            no_fit_cache.carry_over_by_shape(previous_cache, lane, &self.cluster, changed_nodes);
        }
        // A lane that fits nowhere can only reserve (claim) the room of running jobs, or preempt them.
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
        // The account of a pool has its quota and policy, and must be loaded before it is read.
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
