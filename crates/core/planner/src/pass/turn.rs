//! The main loop of a pass. The allocator gives turns to roles, and each turn serves one demand.
//!
//! A *demand* is the tasks that one app or run lacks, and a *lane* is a queue of demands with equal
//! tasks. A demand launches a task if it can. Otherwise a search looks for room that comes later.

use regency_allocator::{Stage, Turn};

use super::decisions::RoomSource;
use super::lane::LaneState;
use super::launch::LaunchResult;
use super::queue::LaneIndex;
use super::{LAUNCHES_MAX, Pass};
use crate::cluster::{Horizon, PoolName};

/// The work budget of one pass, in visits of an agent. The pools share it equally, so that a long
/// queue starves no other pool.
const VISITS_MAX: usize = 100_000;
/// The fixed cost of one search, in visits.
const SEARCH_VISITS: usize = 250;
/// The failed searches that each pool is allowed, however large the cluster is.
const SEARCHES_MIN: usize = 8;

/// Why a pass gives no further turns.
#[derive(PartialEq, Eq)]
pub(super) enum EndOfTurns {
    AllServed,
    LaunchLimitReached,
}

/// The result of a search for a demand that cannot launch now.
#[derive(PartialEq, Eq)]
enum SearchOutcome {
    ClaimedFreeRoom,
    WaitsForOffers,
    Preempted,
    NoRoom,
}

impl<'a> Pass<'_, 'a> {
    /// Gives turns until no lane is left, or the pass has launched as many tasks as it may.
    pub(super) fn take_turns(&mut self) -> EndOfTurns {
        let n_pools = self.queue.pools_with_lanes().count().max(1);
        let n_searches = VISITS_MAX / (SEARCH_VISITS + self.cluster.nodes.len());
        self.failed_searches_max = SEARCHES_MIN.max(n_searches / n_pools);
        while self.queue.pools_with_lanes().next().is_some() {
            if self.decisions.n_launches >= LAUNCHES_MAX {
                return EndOfTurns::LaunchLimitReached;
            }
            // The stage of the allocator in which a role wants a turn; `None` if it wants no turn.
            let stage_of = |role: &str| {
                if !self.queue.has_lanes(role) {
                    return None;
                }
                let precedence = self.cluster.account(PoolName::from_role(role)).precedence();
                if precedence.is_below_guarantee {
                    Some(Stage::Guarantees)
                } else {
                    Some(Stage::FairShare)
                }
            };
            match self.allocator.next_turn(stage_of) {
                Some(Turn::Planned(role)) => self.take_turn(role),
                // The turn went to an outside framework.
                Some(Turn::Offered {
                    role,
                    agent,
                    resources,
                }) => self
                    .cluster
                    .count_new_outside_offer(role, agent, &resources),
                None => break,
            }
        }
        EndOfTurns::AllServed
    }

    fn take_turn(&mut self, turn_role: &str) {
        let Some((lane_index, role)) = self.select_lane(turn_role) else {
            return;
        };
        match self.launch(lane_index, role) {
            LaunchResult::Launched => {}
            LaunchResult::BetterAgentOffered => self.wait_for_better_agent(lane_index, role),
            LaunchResult::NoRoom => self.serve_blocked_demand(lane_index, role),
        }
    }

    /// The lane that gets the turn of a role, and the role in which it runs. That may be another
    /// role of the same pool.
    fn select_lane(&mut self, role: &str) -> Option<(LaneIndex, &'a str)> {
        // A lane that fits no agent until jobs have ended is still worth a turn if it could get a
        // waiting claim, preempt, or raise the pool's price with its bid.
        let is_hopeless = |lane: &LaneState<'a>, role: &'a str| {
            let pool = PoolName::from_role(role);
            let Some(no_fit_horizon) = lane.no_fit_horizon(role) else {
                return false;
            };
            if no_fit_horizon == Horizon::AfterJobs || !self.may_claim {
                return true;
            }
            let Some(progress) = self.pools.get(&pool) else {
                return false;
            };
            let is_budget_spent = progress.has_skipped_search
                && progress.n_failed_searches >= self.failed_searches_max;
            if is_budget_spent {
                return true;
            }
            // The pool's waiting claim is decided, and it is already noted that more work waits.
            let is_claim_settled = progress.is_waiting_claim_decided && progress.unserved.is_some();
            let may_raise_price = || self.cluster.account(pool).policy.pricing.is_some();
            let may_preempt = || self.cluster.has_victims_for(pool, lane.run_priority);
            is_claim_settled && !may_raise_price() && !may_preempt()
        };
        self.queue.first_in_pool(role, &is_hopeless)
    }

    /// Lets an app wait for the offers of the agents on which it has fewest instances.
    fn wait_for_better_agent(&mut self, lane_index: LaneIndex, role: &'a str) {
        match self.place_for_offer_wait(lane_index, &[role]) {
            Some((_, placement)) => self.wait_for_offers(lane_index, role, &placement),
            None => self.cache_if_fits_nowhere_soon(lane_index, &[role]),
        }
        self.queue.advance_to_next_demand(lane_index);
    }

    /// Searches room for a demand that cannot launch now, if its pool has searches left.
    fn serve_blocked_demand(&mut self, lane_index: LaneIndex, role: &'a str) {
        let has_assured_claim = !self.queue.lanes[lane_index].promised.claimed_cpus.is_zero();
        if has_assured_claim {
            // A run has one claim at a time.
            self.queue.advance_to_next_demand(lane_index);
            return;
        }
        let roles = self.roles_where_first(lane_index, role);
        let pool = PoolName::from_role(role);
        let progress = self.pools.entry(pool).or_default();
        let lane = &mut self.queue.lanes[lane_index];
        if progress.n_failed_searches >= self.failed_searches_max {
            progress.has_skipped_search = true;
            lane.close_roles(&[role]);
            return;
        }
        lane.build_shapes(&self.cluster);

        // During the search, the room of the instance that the demand replaces counts as free.
        let predecessor = lane.predecessor();
        if let Some(task) = predecessor {
            self.cluster.count_as_ending(task);
        }
        let outcome = self.search_later_room(lane_index, &roles);
        if let Some(task) = predecessor {
            self.cluster.count_as_running(task);
        }

        // Once the log entry is full, new claims are dropped, so those searches count as failed too.
        if outcome != SearchOutcome::ClaimedFreeRoom || self.decisions.is_log_entry_full() {
            self.pools.entry(pool).or_default().n_failed_searches += 1;
        }
        if outcome == SearchOutcome::NoRoom {
            self.queue.lanes[lane_index].close_roles(&roles);
        } else {
            self.queue.advance_to_next_demand(lane_index);
        }
    }

    /// `role`, and the lane's other roles in which it would get the next turn.
    fn roles_where_first(&mut self, lane_index: LaneIndex, role: &'a str) -> Vec<&'a str> {
        let mut roles = self.queue.lanes[lane_index].open_role_names();
        roles
            .retain(|other| *other == role || self.select_lane(other) == Some((lane_index, other)));
        roles
    }

    /// Takes the first step that is possible: claim, wait for offers, preempt, or wait for jobs to end.
    fn search_later_room(&mut self, lane_index: LaneIndex, roles: &[&'a str]) -> SearchOutcome {
        if let Some((role, placement)) = self.place_for_assured_claim(lane_index, roles) {
            self.make_assured_claim(lane_index, role, &placement, RoomSource::FreeSoon);
            return SearchOutcome::ClaimedFreeRoom;
        }
        if let Some((role, placement)) = self.place_for_offer_wait(lane_index, roles) {
            self.wait_for_offers(lane_index, role, &placement);
            return SearchOutcome::WaitsForOffers;
        }
        self.cache_if_fits_nowhere_soon(lane_index, roles);
        let freed_room = self.try_preempt(lane_index, roles);
        if let Some((role, placement)) = freed_room {
            self.make_assured_claim(lane_index, role, &placement, RoomSource::Preemption);
            return SearchOutcome::Preempted;
        }
        for role in roles {
            self.wait_for_jobs_to_end(lane_index, role);
        }
        SearchOutcome::NoRoom
    }

    fn cache_if_fits_nowhere_soon(&mut self, lane_index: LaneIndex, roles: &[&'a str]) {
        let lane = &mut self.queue.lanes[lane_index];
        let cache = &mut self.memory.no_fit_cache;
        for role in roles {
            cache.insert_if_fits_nowhere(lane, role, &self.cluster, Horizon::Soon);
        }
    }
}
