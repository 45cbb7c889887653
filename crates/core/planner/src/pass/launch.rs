//! The launch of one task on the best node (the planner's model of an agent) that has room now.
//!
//! A *pass* is one run of the planner over all waiting work. A *demand* is the tasks that one app or run lacks, and a
//! *lane* is a queue of demands whose tasks have the same *shape*, which means that they need the same of an agent.
//! A lane's *open roles* are the roles in which it still competes in this pass.
//!
//! When it is a lane's turn, the pass first tries to launch one task of its current demand. To do so, it plans an offer
//! of exactly the task's resources to the built-in framework of apps or of jobs, and counts them as used.
//!
//! The launch of an app's instance may be postponed in order to spread the app. That happens if a node with fewer of
//! its instances lacks room only because the room is offered to an *outside* framework, one that is not built in.

use regency_resources::Resources;

use super::memory::continue_timer;
use super::node_search::NodeSearch;
use super::queue::LaneIndex;
use super::{OFFER_WAIT_MAX, Pass};
use crate::cluster::{NodeIndex, PoolName};
use crate::placement::PORT_STRIDE;
use crate::remaining_quota::RemainingQuota;
use crate::shape::quantities;

/// A seed decides which free ports a task takes. This prime moves the seeds of different passes apart, as
/// `PORT_STRIDE` does for the launches of one pass.
const SEED_MULTIPLIER: u64 = 7919;

pub(super) enum LaunchResult {
    Launched,
    /// An agent with fewer instances of the app would have room if its offers returned.
    BetterAgentOffered,
    NoRoom,
}

impl<'a> Pass<'_, 'a> {
    /// Launches one task of a lane's current demand.
    pub(super) fn launch(&mut self, lane_index: LaneIndex, role: &'a str) -> LaunchResult {
        let best = self.search_node_for_launch(lane_index, role);
        let Some((node_index, resources)) = best else {
            return LaunchResult::NoRoom;
        };
        if self.continue_wait_for_better_agent(lane_index, node_index) {
            return LaunchResult::BetterAgentOffered;
        }
        let Some(demand) = &self.queue.lanes[lane_index].current_demand else {
            return LaunchResult::NoRoom;
        };
        let n_tasks = 1;
        self.decisions
            .add_offer(&demand.owner, role, node_index, &resources, n_tasks);
        self.count_launch(lane_index, role, node_index, &resources);
        let remaining = self.queue.lanes[lane_index].current_demand.as_ref();
        if remaining.is_some_and(|demand| demand.count == 0) {
            self.queue.advance_to_next_demand(lane_index);
        }
        LaunchResult::Launched
    }

    /// Starts or continues an app's wait for an offered node that has fewer of its instances than `chosen_node`.
    /// Returns false if the search has found no such node, or the wait is over.
    fn continue_wait_for_better_agent(
        &mut self,
        lane_index: LaneIndex,
        chosen_node: NodeIndex,
    ) -> bool {
        let lane = &self.queue.lanes[lane_index];
        let chosen_agent = &self.cluster.nodes[chosen_node].agent.id;
        // The search finds a node only for a lane with a single role.
        if let Some(open_role) = lane.open_roles.first()
            && let Some(demand) = &lane.current_demand
            && let Some(shape) = &open_role.shape
            && let Some(fewest_instances) = open_role.fewest_instances_on_offered_node
            && fewest_instances < shape.n_instances_on(chosen_agent)
        {
            let wait_time = continue_timer(
                &self.previous_timers.waits_for_better_agent,
                &mut self.memory.timers.waits_for_better_agent,
                &demand.owner,
                self.now,
            );
            // `hostname:GROUP_BY` keeps the counts even among the hosts that have an instance. If the
            // better host is one of them, the wait has no time limit.
            let must_keep_hosts_even = shape.is_spread_over_hosts() && fewest_instances > 0;
            return wait_time < OFFER_WAIT_MAX || must_keep_hosts_even;
        }
        false
    }

    /// The best node on which one task can launch now, and the resources that the task takes there.
    ///
    /// For an app, the search has a second result, which it stores in the lane's open role as
    /// `fewest_instances_on_offered_node`. An *offered node* lacks room only because of offers to outside frameworks.
    fn search_node_for_launch(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
    ) -> Option<(NodeIndex, Resources)> {
        let rules = self.room_rules(lane_index).for_launch();
        let lane = &mut self.queue.lanes[lane_index];
        let fits_nowhere = lane.open_role(role)?.fits_nowhere_at.is_some();
        // Some demands, such as gangs, never launch in this step. They first get a claim, which keeps
        // room for them on named agents.
        if fits_nowhere || lane.must_claim_before_launch() {
            return None;
        }
        let remaining_quota = RemainingQuota::new(&self.cluster, PoolName::from_role(role), rules);
        // A pool that has used up its quota can still use reserved resources.
        let is_reserved_only = remaining_quota.check(&quantities(lane.amounts)).is_err();
        if is_reserved_only && self.cluster.nodes_with_reservations().is_empty() {
            return None;
        }
        lane.build_shapes(&self.cluster);
        let search = NodeSearch {
            cluster: &self.cluster,
            rules,
            remaining_quota: &remaining_quota,
            is_reserved_only,
            failed_on: &lane.current_demand.as_ref()?.failed_on,
            seed: self
                .seed
                .wrapping_mul(SEED_MULTIPLIER)
                .wrapping_add(self.decisions.n_launches as u64 * PORT_STRIDE),
        };
        // `must_claim_before_launch` has excluded lanes with several roles, so the first open role is `role`.
        search.find_best(lane.open_roles.first_mut()?)
    }

    /// Counts one task of a lane's current demand as launched.
    pub(super) fn count_launch(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        let lane = &mut self.queue.lanes[lane_index];
        self.cluster
            .count_launched_task(lane.consumer(role), node_index, resources);
        lane.add_task_to_shapes(&self.cluster, node_index, resources);
        if let Some(demand) = &mut lane.current_demand {
            demand.count -= 1;
            demand.n_tied_to_agents = demand.n_tied_to_agents.saturating_sub(1);
            if demand.may_borrow_guarantees {
                self.cluster
                    .count_as_preemptible(PoolName::from_role(role), resources);
            }
        }
        self.add_to_fair_shares(lane_index, role, node_index, resources);
    }

    /// Counts one task of a lane towards the shares of its role and its submitter.
    pub(super) fn add_to_fair_shares(
        &mut self,
        lane_index: LaneIndex,
        role: &str,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        let lane = &self.queue.lanes[lane_index];
        if lane.is_run() {
            *self.queue.n_running.entry(lane.submitter).or_default() += 1;
        }
        let built_in_framework = lane
            .current_demand
            .as_ref()
            .map(|demand| demand.owner.framework());
        if let Some(framework) = built_in_framework.and_then(|it| it.current(self.cluster.state)) {
            let agent = &self.cluster.nodes[node_index].agent.id;
            self.allocator.charge(&framework.id, role, agent, resources);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Site, Work};

    #[test]
    fn an_engine_is_offered_only_what_it_launches_and_waiting_writes_nothing() {
        let mut site = Site::new(&["cpus:4"; 20]);
        site.want(Work::app("web", 1, 1));
        site.want(Work::app("large", 5, 1));
        site.settle();
        assert_eq!(site.state.counters().offer - site.first_offer, 1);
        site.wait(600);
        assert_eq!(site.state.counters().offer - site.first_offer, 1);
        assert_eq!(site.state.claims().len(), 0);
    }

    #[test]
    fn an_instance_awaits_an_offered_agent_for_a_second_before_it_joins_a_sibling() {
        let mut site = Site::new(&["cpus:4", "cpus:4"]);
        site.offer_outside(1);
        site.want(Work::app("web", 1, 2));
        site.settle();
        assert_eq!(site.tasks_by_agent("web"), json!([1, 0]));
        site.wait(1);
        assert_eq!(site.tasks_by_agent("web"), json!([2, 0]));
    }

    #[test]
    fn only_a_plan_at_the_limit_of_launches_is_full() {
        let mut site = Site::new(&["cpus:300"; 4]);
        site.want(Work::app("web", 1, 1_300));
        site.settle();
        assert_eq!(site.tasks_by_agent("web"), json!([300, 300, 300, 300]));
        assert_eq!(site.n_full_plans, 1);
    }
}
