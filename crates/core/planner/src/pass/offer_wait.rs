//! The step of the planner in which an app or run waits for resources that are on offer to other frameworks.
//!
//! For example, an app needs 2 cpus, and the only unused cpus are on offer to an *outside* framework, one that is not
//! built in. That framework may soon decline them. So instead of preempting a job, the planner marks the offer as
//! awaited, and keeps this *room* (the resources that the app needs) from all other work.
//!
//! That lasts for one *pass*, in which the planner goes over all waiting work. The wait is not stored in the replicated
//! state, so the next pass decides again.
//!
//! In the code, a *demand* is the tasks that one app or run lacks. Demands with equal tasks queue in a *lane*, and the
//! lanes take turns. A *node* is the planner's model of an agent, and a *pool* is a top-level role with its quota.

use super::Pass;
use super::decisions::ExhaustedQuota;
use super::memory::continue_timer;
use super::queue::LaneIndex;
use crate::cluster::{NodeIndex, PoolName, RoomByNode};
use crate::placement::Placement;
use crate::remaining_quota::{RemainingQuota, Shortage};
use crate::shape::quantities;

impl<'a> Pass<'_, 'a> {
    /// Returns the first of `roles` in which the lane's demand would fit once the offers have returned, and where it
    /// would fit. Agents that have yet to connect to this leader count too, since their room is also worth waiting for.
    pub(super) fn place_for_offer_wait(
        &self,
        lane_index: LaneIndex,
        roles: &[&'a str],
    ) -> Option<(&'a str, Placement)> {
        let lane = &self.queue.lanes[lane_index];
        let rules = self.room_rules(lane_index).for_waiting();
        for role in roles {
            if let Some(placement) = lane.find_placement(&self.cluster, role, rules) {
                return Some((*role, placement));
            }
        }
        None
    }

    /// Lets a demand wait for the room of `placement`, and keeps that room from all later turns.
    pub(super) fn wait_for_offers(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        placement: &Placement,
    ) {
        let consumer = self.queue.lanes[lane_index].consumer(role);
        // An offer counts against quotas, so it can block the launch even if it is on another node.
        if let Some(quota) = self.quota_blocking_launch(lane_index, consumer.pool) {
            self.wait_for_offers_that_exhaust(quota);
        }

        let room = self.room_needed_beyond_predecessor(lane_index, placement);
        self.keep_overlapping_waiting_claim(lane_index, consumer.pool, &room);
        for (node_index, resources) in room {
            self.wait_for_offers_on(node_index);
            // Keep the room from the apps and runs that have later turns.
            self.cluster.set_aside(consumer, node_index, &resources);
            // The allocator has its own accounts. Keep it from offering the room to outside frameworks.
            let agent = &self.cluster.nodes[node_index].agent.id;
            self.allocator.withhold_from_offers(role, agent, &resources);
        }
    }

    /// The quota that is too small for one task of the lane now, while the outstanding offers still count against it.
    fn quota_blocking_launch(
        &self,
        lane_index: LaneIndex,
        pool: PoolName<'a>,
    ) -> Option<ExhaustedQuota<'a>> {
        // These rules cover the same agents as in `place_for_offer_wait`, but look at the present.
        let rules = self.room_rules(lane_index).for_waiting().for_launch();
        let one_task = quantities(self.queue.lanes[lane_index].amounts);
        let quota_now = RemainingQuota::new(&self.cluster, pool, rules);
        match quota_now.check(&one_task).err()? {
            Shortage::Limit(_) => Some(ExhaustedQuota::LimitOf(pool)),
            // The pool is within its limit, but the free resources are kept for the guarantees of other pools.
            _ => Some(ExhaustedQuota::Guarantees),
        }
    }

    /// Waits for the offers on every node that has an outside offer which counts against `quota`.
    fn wait_for_offers_that_exhaust(&mut self, quota: ExhaustedQuota<'a>) {
        let is_first_in_pass = self.decisions.awaited_quotas.insert(quota);
        if !is_first_in_pass {
            return;
        }
        for node_index in 0..self.cluster.nodes.len() {
            let mut offers = self.cluster.outside_offers(node_index);
            let has_offer_in_the_way = offers.any(|offer| match quota {
                ExhaustedQuota::LimitOf(pool) => PoolName::from_role(&offer.role) == pool,
                ExhaustedQuota::Guarantees => true,
            });
            if has_offer_in_the_way {
                self.wait_for_offers_on(node_index);
            }
        }
    }

    /// Keeps the pool's waiting claim if it belongs to the lane's demand and shares a node with `awaited_room`.
    ///
    /// A *waiting claim* is a stored record that keeps room for a demand while running jobs end. Each pool has at most
    /// one. It is dropped at the end of a pass unless the pass has confirmed that its owner is still first in the
    /// pool's queue.
    ///
    /// A wait for offers cannot replace the claim, because it protects the room only from later turns of this pass.
    /// Without the claim, a demand that is served earlier in the next pass could set the same room aside for itself.
    fn keep_overlapping_waiting_claim(
        &mut self,
        lane_index: LaneIndex,
        pool: PoolName<'a>,
        awaited_room: &RoomByNode,
    ) {
        if let Some(demand) = &self.queue.lanes[lane_index].current_demand
            && let Some(claim) = self.cluster.waiting_claims.get_mut(&pool)
            && claim.owner == demand.owner
            && claim.parts.keys().any(|it| awaited_room.contains_key(it))
        {
            // Confirm that the owner is still first in its pool's queue.
            claim.is_first_in_pool = true;
            // This prevents a demand with a later turn from replacing the claim with its own.
            self.pools.entry(pool).or_default().is_waiting_claim_decided = true;
        }
    }

    /// Marks the outside offers on a node as awaited, and keeps track of how long each has been awaited. The leader
    /// expires the offers on such a node if their framework leaves them unanswered for too long.
    pub(super) fn wait_for_offers_on(&mut self, node_index: NodeIndex) {
        for offer in self.cluster.outside_offers(node_index) {
            continue_timer(
                &self.previous_timers.awaited_offers,
                &mut self.memory.timers.awaited_offers,
                &offer.id,
                self.now,
            );
        }
        self.decisions
            .awaited_agents
            .insert(self.cluster.nodes[node_index].agent.id.clone());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn room_that_is_only_offered_is_awaited_without_preemption() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("low", 2, 1).in_role("p").preemptible());
        site.settle();
        site.add_agent("cpus:2");
        site.offer_outside(1);
        site.want(Work::app("web", 2, 1).in_role("p"));
        site.settle();
        assert_eq!(site.running(), json!({"low": 1}));
        assert!(site.planner.awaited_agents().iter().eq([&site.agent(1)]));
    }

    #[test]
    fn a_higher_pool_rescinds_an_offer_that_it_has_awaited_for_a_second() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool {
            priority: 90,
            ..Pool::new("high")
        });
        site.offer_outside(0);
        site.want(Work::run("urgent", 2, 1).in_role("high"));
        site.settle();
        assert_eq!(site.running(), json!({}));
        site.wait(1);
        assert_eq!(site.running(), json!({"urgent": 1}));
    }
}
