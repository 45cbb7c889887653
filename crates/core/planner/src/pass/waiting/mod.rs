//! The planner's last resort for an app or run that has found no free resources (*room*): it waits for tasks of jobs to
//! end. The first to wait in each pool (a top-level role) gets a *waiting claim*, which keeps resources as they become
//! free.
//!
//! A waiting claim keeps small tasks from starving a large one. Suppose a run needs 4 cpus, and all
//! agents are full of tasks of 1 cpu, with more queued. Without a claim, each cpu that becomes free
//! goes to the next small task. With a claim on one agent, its cpus stay idle until four are free.
//! Idle room is costly, so a pool has one such claim at most.
//!
//! A *demand* is the tasks that one app or run (its *owner*) lacks, and a *lane* is a queue of demands with equal
//! tasks. A pass of the planner consists of *turns*, each of which serves the current demand of one lane. A claim is
//! *stored* once it is in the replicated state. Work that waits without a claim is recorded as *unserved*, so that
//! pools of lower rank do not claim the agents that it could use.

mod other_pools;
mod readiness;
mod selection;

use regency_resources::Quantities;

use super::memory::continue_timer;
use super::queue::LaneIndex;
use super::{POSTPONEMENT_MAX, Pass, UnservedDemand};
use crate::cluster::{Horizon, PoolName, RoomByNode, WaitingClaim};
use crate::demand::BidStatus;
use crate::owner::Owner;
use crate::remaining_quota::{RemainingQuota, Shortage};
use crate::room_rules::{AvoidedClaims, RoomRules};

#[derive(PartialEq, Eq)]
enum ClaimOutcome {
    Claimed,
    NoClaim,
}

struct WaitingNeeds {
    /// The sum of the fewest tasks with which the demand can start. A waiting claim covers only these.
    required_amounts: Quantities,
    /// Whether the lane has further tasks or demands.
    wants_more: bool,
}

impl<'a> Pass<'_, 'a> {
    /// Records that a lane's current demand waits in a role, if possible with the pool's waiting claim.
    pub(super) fn wait_for_jobs_to_end(&mut self, lane_index: LaneIndex, role: &'a str) {
        let pool = PoolName::from_role(role);
        let rules = self.room_rules(lane_index);
        let Some(needs) = self.needs_after_jobs(lane_index, role, rules) else {
            return;
        };
        self.record_bid_as_lost(lane_index, role);
        let is_within_limit = !self.would_exceed_pool_limit(pool, rules, &needs.required_amounts);
        let outcome = self.take_waiting_claim(lane_index, role, &needs.required_amounts);

        // Work that would exceed its pool's limit could not start even on a free agent, so other pools need not leave
        // agents to it.
        let has_unclaimed_work = needs.wants_more || outcome == ClaimOutcome::NoClaim;
        if has_unclaimed_work && is_within_limit {
            self.record_unserved(lane_index, role, needs.required_amounts);
        }
    }

    /// What a lane's current demand waits for. `None` if it may claim nothing, or would not fit even if all jobs ended.
    fn needs_after_jobs(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        rules: RoomRules<'_>,
    ) -> Option<WaitingNeeds> {
        let lane = &mut self.queue.lanes[lane_index];
        let request = lane.placement_request(role)?;
        // Nothing is claimed in a cluster without pools, or before all waiting runs are known.
        if !self.may_claim {
            return None;
        }
        let Ok(required_tasks) = self
            .cluster
            .place(request.only_required(), rules.after_jobs())
        else {
            // Remember the failure, so that the search need not be repeated.
            let cache = &mut self.memory.no_fit_cache;
            cache.insert_if_fits_nowhere(lane, role, &self.cluster, Horizon::AfterJobs);
            return None;
        };
        let mut required_amounts = Quantities::new();
        for (_, resources) in &required_tasks {
            required_amounts.add_resources(resources);
        }
        Some(WaitingNeeds {
            required_amounts,
            wants_more: request.wanted > request.required || lane.has_further_demands(),
        })
    }

    /// In a pool where runs bid for room, the bid of a run that has to wait can raise the price.
    fn record_bid_as_lost(&mut self, lane_index: LaneIndex, role: &'a str) {
        let lane = &self.queue.lanes[lane_index];
        if let BidStatus::Priced(bid) = lane.bid_in(role)
            && let Some(demand) = &lane.current_demand
        {
            let pool = PoolName::from_role(role);
            self.decisions.record_losing_bid(pool, &demand.owner, bid);
        }
    }

    fn would_exceed_pool_limit(
        &self,
        pool: PoolName<'a>,
        rules: RoomRules<'static>,
        amounts: &Quantities,
    ) -> bool {
        // Only assured claims count: those whose room is free already, or is being freed by kills.
        let ignoring_waiting_claims = RoomRules {
            claims: AvoidedClaims::Assured,
            ..rules
        };
        let quota = RemainingQuota::new(&self.cluster, pool, ignoring_waiting_claims);
        matches!(quota.check(amounts), Err(Shortage::Limit(_)))
    }

    /// If the demand is the first of its pool to wait, keeps, moves or makes its waiting claim.
    fn take_waiting_claim(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        required_amounts: &Quantities,
    ) -> ClaimOutcome {
        let pool = PoolName::from_role(role);
        let Some(demand) = &self.queue.lanes[lane_index].current_demand else {
            return ClaimOutcome::NoClaim;
        };
        if !self.may_take_waiting_claim(pool, &demand.owner) {
            return ClaimOutcome::NoClaim;
        }
        let owner = demand.owner.clone();
        self.pools.entry(pool).or_default().is_waiting_claim_decided = true;

        // Take the pool's claim out of the model. A pass decides that claim only once, so any claim found here was
        // stored by an earlier pass. It may belong to another owner, which then loses it.
        let stored_claim_of_pool = self.cluster.waiting_claims.remove(&pool);
        let stored_claim_of_owner = stored_claim_of_pool
            .clone()
            .filter(|claim| claim.owner == owner);
        let stored_room = room_or_empty(stored_claim_of_owner.as_ref());

        // Choose between the owner's stored claim and a new one on agents that will have room sooner.
        let selected_claim = self.select_waiting_claim(
            lane_index,
            role,
            &owner,
            required_amounts,
            stored_claim_of_owner,
        );
        if let Some(stored_claim_of_pool) = stored_claim_of_pool {
            // Only the room that the selected claim does not cover is released.
            let selected_room = room_or_empty(selected_claim.as_ref());
            self.cluster
                .release_waiting_claim(pool, stored_claim_of_pool, &selected_room);
        }
        let Some(claim) = selected_claim else {
            return ClaimOutcome::NoClaim;
        };
        self.activate_waiting_claim(role, claim, &stored_room);
        ClaimOutcome::Claimed
    }

    /// Puts a claim into the model, where it holds for the rest of this pass even if storing it is postponed.
    /// `stored_room` is what its owner had claimed before.
    fn activate_waiting_claim(
        &mut self,
        role: &'a str,
        mut claim: WaitingClaim,
        stored_room: &RoomByNode,
    ) {
        // No earlier turn took the pool's claim, so the pool's remaining work must leave this room alone.
        claim.is_first_in_pool = true;
        // This says that the owner has a stored claim, perhaps with other room. It keeps that claim from being released
        // while the change is postponed.
        claim.is_stored = !stored_room.is_empty();
        // The allocator, which offers free resources to frameworks, knows only of stored claims. It would otherwise
        // offer the newly claimed room.
        self.withhold_unstored_room(role, &claim.parts, stored_room);
        self.store_or_postpone(role, &claim, stored_room);
        self.cluster
            .waiting_claims
            .insert(PoolName::from_role(role), claim);
    }

    /// False if an earlier turn has decided the pool's claim, or `owner` has the claim of another pool.
    fn may_take_waiting_claim(&self, pool: PoolName<'a>, owner: &Owner) -> bool {
        if let Some(progress) = self.pools.get(&pool)
            && progress.is_waiting_claim_decided
        {
            return false;
        }
        let mut claims = self.cluster.waiting_claims.iter();
        !claims.any(|(claim_pool, claim)| *claim_pool != pool && claim.owner == *owner)
    }

    /// Adds a claim to the plan, which is stored after the pass. A changed claim that would disturb launches is left
    /// to a later pass.
    fn store_or_postpone(&mut self, role: &'a str, claim: &WaitingClaim, stored_room: &RoomByNode) {
        let has_changed = claim.parts != *stored_room;
        // The claim would also take the room of offers whose return an earlier turn awaits.
        let is_awaited = claim.parts.keys().any(|node_index| {
            let agent = &self.cluster.nodes[*node_index].agent.id;
            self.decisions.awaited_agents.contains(agent)
        });
        let pool = PoolName::from_role(role);
        if has_changed && (is_awaited || self.would_rescind_launches(pool, &claim.parts)) {
            // The timer runs from the first of the consecutive passes that have postponed this claim.
            let postponed_for = continue_timer(
                &self.previous_timers.postponed_claims,
                &mut self.memory.timers.postponed_claims,
                &claim.owner,
                self.now,
            );
            if postponed_for < POSTPONEMENT_MAX {
                return;
            }
            // The next change waits again. Otherwise a claim could follow a launch from agent to agent, and block it for ever.
            self.memory.timers.postponed_claims.remove(&claim.owner);
        }
        self.decisions
            .add_waiting_claim(&claim.owner, role, claim.parts.clone());
    }

    /// Notes that a lane has work that waits without a claim, so that the new claims of lower pools
    /// avoid the nodes that it could use.
    fn record_unserved(&mut self, lane_index: LaneIndex, role: &'a str, amounts: Quantities) {
        let progress = self.pools.entry(PoolName::from_role(role)).or_default();
        // A pool has one record of unserved work, so there are three cases:
        // - It has none yet. This lane creates it, with its `amounts` and its shape (what one task needs of an agent).
        // - An earlier lane has created it. This lane only adds its shape.
        // - It is for a framework that is not built in, which counts as able to use every agent. Nothing is added.
        let unserved = progress.unserved.get_or_insert(UnservedDemand::Tasks {
            shapes: Vec::new(),
            amounts,
        });
        if let UnservedDemand::Tasks { shapes, .. } = unserved {
            let request = self.queue.lanes[lane_index].placement_request(role);
            shapes.extend(request.map(|it| it.shape.clone()));
        }
    }
}

fn room_or_empty(claim: Option<&WaitingClaim>) -> RoomByNode {
    claim.map(|claim| claim.parts.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use regency_types::DurationMs;
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn the_first_of_a_pool_claims_the_agent_on_which_timeouts_make_room_first() {
        let mut site = Site::new(&["cpus:3"]);
        site.set_pool(Pool::new("p"));
        let with_timeout = |seconds, work: Work| Work {
            timeout: Some(DurationMs::from_secs(seconds)),
            ..work.in_role("p")
        };
        site.want(with_timeout(500_000, Work::run("long", 1, 1)));
        site.settle();
        site.add_agent("cpus:3");
        site.want(with_timeout(30, Work::run("short", 1, 1)));
        site.settle();
        site.want(with_timeout(30, Work::run("other", 2, 1)));
        site.settle();
        site.want(Work::run("large", 3, 1).in_role("p"));
        site.settle();
        let claim = site.state.claims().next().unwrap();
        assert!(!claim.is_assured && claim.parts.keys().eq([&site.agent(1)]));
    }

    #[test]
    fn a_new_claim_does_not_take_the_offer_of_an_earlier_turn() {
        let mut site = Site::new(&["cpus:3"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("first", 2, 1).in_role("p"));
        site.want(Work::run("large", 3, 1).in_role("p"));
        site.settle();
        assert_eq!(site.running(), json!({"first": 1}));
        let claims: Vec<_> = site.state.claims().map(|it| it.is_assured).collect();
        assert_eq!(claims, [false]);
    }

    #[test]
    fn a_new_claim_does_not_take_the_offered_room_that_an_earlier_turn_awaits() {
        let mut site = Site::new(&["cpus:4"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("blocker", 1, 2).in_role("p"));
        site.settle();
        site.offer_outside(0);
        site.want(Work::app("web", 1, 1).in_role("p"));
        site.want(Work::run("large", 3, 1).in_role("p"));
        site.round();
        assert_eq!(site.state.claims().len(), 0);
    }

    #[test]
    fn later_runs_pass_the_first_but_not_into_its_claim() {
        let mut site = Site::new(&["cpus:3"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("blocker", 1, 1).in_role("p"));
        site.settle();
        site.want(Work::run("large", 3, 1).in_role("p"));
        site.want(Work::run("small", 1, 1).in_role("p"));
        site.settle();
        assert_eq!(site.running(), json!({"blocker": 1}));
        site.end("blocker");
        site.settle();
        assert_eq!(site.running(), json!({"large": 1}));
    }

    #[test]
    fn a_waiting_claim_follows_a_change_of_its_app() {
        let mut site = Site::new(&["cpus:4"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("blocker", 2, 1).in_role("p"));
        site.settle();
        site.want(Work::app("web", 3, 1).in_role("p"));
        for cpus in [3, 4, 3] {
            site.work_mut("web").cpus = cpus;
            site.settle();
            let claim = site.state.claim("app web").unwrap();
            assert_eq!(claim.charged().get("cpus").to_string(), cpus.to_string());
        }
    }

    #[test]
    fn a_higher_pool_prevents_a_claim_only_on_agents_that_it_could_use() {
        let mut site = Site::new(&["cpus:3", "cpus:1;gpus:1"]);
        site.set_pool(Pool {
            priority: 90,
            ..Pool::new("ml")
        });
        site.set_pool(Pool::new("p"));
        site.want(Work::run("train", 1, 5).with_gpus(1).in_role("ml"));
        site.want(Work::run("blocker", 1, 1).in_role("p"));
        site.settle();
        site.want(Work::run("large", 3, 1).in_role("p"));
        site.want(Work::run("small", 1, 1).in_role("p"));
        site.settle();
        assert_eq!(site.running(), json!({"blocker": 1, "train": 1}));
    }

    #[test]
    fn a_run_that_waits_for_its_limit_leaves_the_empty_agent_to_other_pools() {
        let mut site = Site::new(&["cpus:4", "cpus:4"]);
        site.set_pool(Pool::new("a").limit("cpus:4"));
        site.want(Work::run("first", 3, 1).in_role("a"));
        site.settle();
        site.want(Work::run("large", 4, 1).in_role("a"));
        site.settle();
        site.want(Work::app("web", 2, 1).in_role("b"));
        site.settle();
        assert_eq!(site.running(), json!({"first": 1, "web": 1}));
    }
}
