//! The admission of waiting work to the queue of a pass.
//!
//! Work comes in *lanes*: queues of apps or runs whose tasks have equal needs. A lane is left out
//! if its tasks are known to fit no agent, or if its built-in framework (its *engine*) is overloaded.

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
        // With a waiting claim, a run can count on all the room that other runs will give back.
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

    /// Adds the lanes of an engine in the roles that it has subscribed to.
    pub(super) fn add_lanes(&mut self, lanes: Vec<Lane<'a>>, engine: BuiltinFramework) {
        let framework = engine.current(self.cluster.state);
        self.queue.lanes.reserve(lanes.len());
        let is_subscribed = |role: &str| framework.is_some_and(|it| it.spec.roles.contains(role));
        for lane in lanes {
            let is_app = lane.priority.is_none();
            self.queue.lanes.push(LaneState::new(lane, is_subscribed));
            if is_app {
                // What an app lacks is read now, because its kept room is decided before the turns.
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
            no_fit_cache.carry_over_by_shape(previous_cache, lane, &self.cluster, changed_nodes);
        }
        // A lane that fits nowhere cannot launch, so it needs a turn only to claim or preempt.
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
