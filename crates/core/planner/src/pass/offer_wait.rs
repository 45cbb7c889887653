//! Waiting for room that is on offer to *outside* frameworks, those that are not built in.
//!
//! In a pass of the planner, apps and runs take turns. Each turn serves the first *demand* of a *lane*, a queue of apps
//! or runs with equal tasks. If the demand would fit once those offers have returned, the room is set aside for the
//! rest of the pass. Unlike a *claim*, which keeps room across passes, this is not stored.

use super::Pass;
use super::decisions::ExhaustedQuota;
use super::memory::continue_timer;
use super::queue::LaneIndex;
use crate::cluster::{NodeIndex, PoolName, RoomByNode};
use crate::placement::Placement;
use crate::remaining_quota::{RemainingQuota, Shortage};
use crate::shape::quantities;

impl<'a> Pass<'_, 'a> {
    /// The first role in which a demand fits once offers have returned and agents have attached.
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
        let lane = &self.queue.lanes[lane_index];
        let consumer = lane.consumer(role);
        // Offers count against quotas, so even those on other nodes can be in the way. `placement` assumes that they have
        // returned; `for_launch` shows the quota as it is while they are out.
        let rules_of_placement = self.room_rules(lane_index).for_waiting();
        let rules_now = rules_of_placement.for_launch();
        let quota_now = RemainingQuota::new(&self.cluster, consumer.pool, rules_now);
        if let Err(shortage) = quota_now.check(&quantities(lane.amounts)) {
            let quota = match shortage {
                Shortage::Limit(_) => ExhaustedQuota::LimitOf(consumer.pool),
                _ => ExhaustedQuota::Guarantees,
            };
            self.wait_for_offers_that_exhaust(quota);
        }
        // An instance that replaces another need not wait for the room that the old one will free.
        let room = self.room_needed_beyond_predecessor(lane_index, placement);
        self.keep_overlapping_waiting_claim(lane_index, consumer.pool, &room);
        for (node_index, resources) in room {
            self.wait_for_offers_on(node_index);
            self.cluster.set_aside(consumer, node_index, &resources);
            let agent = &self.cluster.nodes[node_index].agent.id;
            self.allocator.withhold_from_offers(role, agent, &resources);
        }
    }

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

    /// Keeps the pool's claim on room that running jobs will free, if the claim's owner now awaits offers on the same
    /// nodes. Otherwise a demand with an earlier turn would await that room in the next pass, and the claim would have
    /// to be made again.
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
            // A pool has only one such claim. With these flags it outlasts the pass, and no later turn takes it.
            claim.is_first_in_pool = true;
            self.pools.entry(pool).or_default().is_waiting_claim_decided = true;
        }
    }

    /// Marks the outside offers on a node as awaited. Such offers expire if their framework holds
    /// them.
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
