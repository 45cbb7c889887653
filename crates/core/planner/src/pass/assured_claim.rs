//! Assured claims: stored records that keep room (resources on agents) for an app or run that can start soon.
//!
//! Say a run needs 4 cpus, of which a task that is being killed still holds 2, and an offer that will be rescinded the
//! other 2. The run cannot launch yet, so it claims all 4, and no other work takes them as they become free.
//!
//! The planner makes such a claim during a *pass* over all waiting work. It first finds a *placement*, which is an
//! agent and resources for each task, and then turns the placement into a claim.
//!
//! A *demand* is the tasks that one app or run lacks. Demands with equal tasks wait in a queue, called a *lane*. The
//! functions here act on the lane's `current_demand`.
//!
//! Each claim is charged to a *pool*, which is a top-level role. Pools are served in order of *precedence*: first those
//! that use less than their guaranteed resources, and then by priority. Fair shares decide among pools of equal
//! precedence. A pool may also have a price, in which case runs bid for its room and pay from a budget.

use std::cmp::Reverse;

use regency_resources::Milli;

use super::decisions::RoomSource;
use super::lane::LaneState;
use super::queue::LaneIndex;
use super::{POSTPONEMENT_MAX, Pass};
use crate::cluster::{Horizon, PoolName};
use crate::demand::{BidStatus, EffectiveBid};
use crate::placement::Placement;
use crate::preemption::Kills;
use crate::remaining_quota::RemainingQuota;
use crate::room_rules::{AvoidedOffers, RoomRules};

impl<'a> Pass<'_, 'a> {
    /// Finds room that a demand could claim without preemption. Of the roles where it fits, the
    /// cheapest wins, then the role with most cpus left under its quotas, then the first.
    pub(super) fn place_for_assured_claim(
        &self,
        lane_index: LaneIndex,
        roles: &[&'a str],
    ) -> Option<(&'a str, Placement)> {
        let lane = &self.queue.lanes[lane_index];
        // Normally a demand needs `may_claim`, which is set if the cluster uses pools and all waiting runs are known.
        // The exception is an instance that replaces a serving one, its predecessor. It may always claim room, since
        // the predecessor is stopped before the new instance launches.
        let replaces_instance = lane.predecessor().is_some();
        if !self.may_claim && !replaces_instance {
            return None;
        }
        let rules = RoomRules {
            offers: AvoidedOffers::NotRescindable,
            ..self.room_rules(lane_index)
        };
        let options = roles.iter().filter_map(|role| {
            let placement = lane.find_placement(&self.cluster, role, rules)?;
            let pool = PoolName::from_role(role);
            let price = self.current_price(pool);
            let headroom = self.cluster.headroom(Horizon::Soon);
            let free_cpus =
                RemainingQuota::new(&self.cluster, pool, rules).available_cpus(&headroom);
            let preference = (price, Reverse(free_cpus));
            Some((preference, *role, placement))
        });
        let (_, role, placement) = options.min_by_key(|(preference, ..)| *preference)?;
        Some((role, placement))
    }

    /// The highest bid among the runs that can use only this pool, but at least its minimum price.
    /// Zero if it has no price.
    fn current_price(&self, pool: PoolName<'a>) -> Milli {
        let Some(pricing) = self.cluster.account(pool).policy.pricing else {
            return Milli::ZERO;
        };
        let highest_bid = self.queue.highest_single_pool_bids.get(&pool).copied();
        pricing.floor.max(highest_bid.unwrap_or_default())
    }

    /// Turns a placement into an assured claim, and charges it to the demand's budget and fair share.
    ///
    /// To be fair to other pools, the claim may cover only the first tasks of the placement. The others are *deferred*
    /// to the next pass. Their room is not stored in the claim, but no other work gets it during this pass.
    pub(super) fn make_assured_claim(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        placement: &Placement,
        kills: Kills,
    ) {
        let source = match kills.is_empty() {
            true => RoomSource::FreeSoon,
            false => RoomSource::Preemption,
        };
        self.postpone_if_launches_lose_room(lane_index, role, placement);
        let is_postponed = self.postpones_assured_claims();
        let lane = &self.queue.lanes[lane_index];
        let Some(demand) = &lane.current_demand else {
            return;
        };
        let consumer = lane.consumer(role);
        let n_claimed = match source {
            // Other tasks are killed for this room, so all of it is claimed.
            RoomSource::Preemption => placement.len(),
            // Fairness may defer some tasks to the next pass, but never splits those that must start together.
            RoomSource::FreeSoon => self
                .fair_task_count(consumer.pool, placement.len())
                .max(demand.n_required()),
        };
        let (claimed_tasks, deferred_tasks) = placement.split_at(n_claimed);
        let bid = pay_if_priced(lane, role, n_claimed);

        let claimed_room = self.room_needed_beyond_predecessor(lane_index, claimed_tasks);
        let whole_room = self.room_needed_beyond_predecessor(lane_index, placement);
        // Other apps and runs are kept out of the whole room. Otherwise pools of lower precedence could take the room
        // of the deferred tasks.
        self.cluster.set_aside_all(consumer, &whole_room);
        if demand.may_borrow_guarantees {
            for resources in whole_room.values() {
                self.cluster.count_as_preemptible(consumer.pool, resources);
            }
        }
        // An earlier claim, with which the same app or run waited for tasks of jobs to end, is no longer needed.
        self.cluster
            .release_waiting_claim_of(&demand.owner, &whole_room);
        // The owner has found room, so its bid has not lost, even if the claim is left to a later pass.
        self.decisions.forget_losing_bids(&demand.owner);
        if !is_postponed {
            self.decisions
                .add_preemptions(&self.cluster, kills, Some(&demand.owner));
            self.decisions
                .add_assured_claim(demand, role, claimed_room, bid, source);
        }
        // If the run has bid for more tasks than it has claimed, its bid also counts as a losing bid. The highest losing
        // bid sets the price that the other winners in the pool pay.
        if let Some(bid) = bid
            && n_claimed < bid.n_tasks
        {
            self.decisions
                .record_losing_bid(consumer.pool, &demand.owner, bid);
        }

        // The allocator, which makes the offers to other frameworks, keeps its own accounts.
        for (node_index, resources) in deferred_tasks {
            let agent = &self.cluster.nodes[*node_index].agent.id;
            self.allocator.withhold_from_offers(role, agent, resources);
        }
        for (node_index, resources) in claimed_tasks {
            self.add_to_fair_shares(lane_index, role, *node_index, resources);
        }
    }

    /// A stored claim takes the room that is free now, even if other room is coming for it. It must therefore wait for
    /// the launches of earlier turns, unless there is enough for both.
    fn postpone_if_launches_lose_room(
        &mut self,
        lane_index: LaneIndex,
        role: &str,
        placement: &Placement,
    ) {
        let pool = PoolName::from_role(role);
        let room = self.room_needed_beyond_predecessor(lane_index, placement);
        let rules = self.room_rules(lane_index).for_launch();
        let is_free_now = |(node_index, part)| {
            let free = self.cluster.usable_room(node_index, pool, rules);
            free.contains(&part)
        };
        if self.would_rescind_launches(pool, &room) && !room.into_iter().all(is_free_now) {
            let since = self.previous_timers.postponed_assured_claims;
            self.memory.timers.postponed_assured_claims = Some(since.unwrap_or(self.now));
        }
    }

    /// Whether the remaining assured claims of this pass, and their kills, hold only in its model.
    pub(super) fn postpones_assured_claims(&self) -> bool {
        let since = self.memory.timers.postponed_assured_claims;
        since.is_some_and(|since| self.now.since(since) < POSTPONEMENT_MAX)
    }

    /// How many of the fitting tasks to claim: half, while another pool of the same precedence waits. If
    /// each claim took everything, the pools would alternate regardless of their weights.
    fn fair_task_count(&self, pool: PoolName<'_>, n_fitting: usize) -> usize {
        let precedence = self.cluster.account(pool).precedence();
        let mut others = self.queue.pools_with_lanes().filter(|it| *it != pool);
        if others.any(|it| self.cluster.account(it).precedence() == precedence) {
            n_fitting.div_ceil(2)
        } else {
            n_fitting
        }
    }
}

/// Pays for `n_tasks` tasks from the budget of the lane's current run, and returns its bid. `None` if the role has no
/// price. A run that cannot afford the price gets no placement, and so never comes to pay.
fn pay_if_priced(lane: &LaneState<'_>, role: &str, n_tasks: usize) -> Option<EffectiveBid> {
    let bidder = lane.current_demand.as_ref()?.bidder.as_ref()?;
    let BidStatus::Priced(bid) = lane.bid_in(role) else {
        return None;
    };
    bidder.pay(role, bid.rate, n_tasks);
    Some(bid)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn a_run_that_preempts_leaves_the_free_room_to_an_earlier_turn() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool {
            priority: 90,
            ..Pool::new("ml")
        });
        site.want(Work::run("render", 1, 1).in_role("batch").preemptible());
        site.settle();
        site.want(Work::run("first", 1, 1).in_role("ml"));
        site.want(Work::run("second", 1, 1).in_role("ml"));
        site.round();
        assert_eq!(site.running(), json!({"first": 1, "render": 1}));
        site.settle();
        assert_eq!(site.running(), json!({"first": 1, "second": 1}));
    }
}
