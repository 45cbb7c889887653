//! The main loop of a *pass*, one round in which the leader places the tasks that apps and job runs are waiting for.
//!
//! A *demand* is the tasks that one app or run lacks, and a *lane* is a queue of demands with equal tasks. A lane
//! competes for resources in one or more roles, its *open* roles, and each role belongs to a pool. *Closing* a role
//! takes the lane out of that role's competition for the rest of the pass.
//!
//! The allocator gives turns to roles, and each turn serves one demand. The demand launches a task if it can. Otherwise
//! a *search* looks for room that becomes free later, and reserves it with a *claim*. The claim is *assured* if only
//! pending kills and offers are in the way. If running jobs must end first, it is a *waiting* claim, of which each pool
//! has at most one. Searches are expensive, so each pool may make only a limited number that fail.
//!
//! A search may also *preempt* (kill) the tasks of jobs to make room. In a pool that charges a *price* for its
//! resources, runs make bids, and the bid of a run that has to wait can raise the price.

use regency_allocator::{Stage, Turn};

use super::lane::LaneState;
use super::launch::LaunchResult;
use super::queue::LaneIndex;
use super::{LAUNCHES_MAX, Pass, PoolProgress};
use crate::cluster::{Cluster, Horizon, PoolName};
use crate::preemption::Kills;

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
#[derive(Clone, Copy, PartialEq, Eq)]
enum SearchOutcome {
    ClaimedFreeRoom,
    WaitsForOffers,
    Preempted,
    NoRoom,
}

impl<'a> Pass<'_, 'a> {
    /// Gives turns until no lane is left, or the pass has launched as many tasks as it may.
    pub(super) fn take_turns(&mut self) -> EndOfTurns {
        self.failed_searches_max = self.failed_searches_per_pool();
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

    /// With 750 agents, for example, the budget covers 100 searches, so each of 4 pools gets 25.
    fn failed_searches_per_pool(&self) -> usize {
        let n_pools = self.queue.pools_with_lanes().count().max(1);
        let n_searches = VISITS_MAX / (SEARCH_VISITS + self.cluster.nodes.len());
        SEARCHES_MIN.max(n_searches / n_pools)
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

    /// Returns the lane that gets the turn of `role`, and the role in which that lane runs. The two roles differ if
    /// another role of the same pool has a more urgent lane.
    ///
    /// *Hopeless* lanes are passed over. A lane is hopeless if it is known not to fit now, and its turn could not gain
    /// it the waiting claim, preempt jobs, or raise the pool's price.
    fn select_lane(&mut self, role: &str) -> Option<(LaneIndex, &'a str)> {
        let is_hopeless = |lane: &LaneState<'a>, role: &'a str| {
            let pool = PoolName::from_role(role);
            // The horizon is how far into the future the tasks of the lane are known to fit on no agent.
            let Some(no_fit_horizon) = lane.no_fit_horizon(role) else {
                // It may fit now.
                return false;
            };
            let fits_not_even_after_jobs = no_fit_horizon == Horizon::AfterJobs;
            // Only a claim or a preemption could help the lane now. `may_claim` is false, and forbids both, if neither
            // operators nor jobs use any feature of pools, or if a new leader has yet to read some waiting runs.
            if fits_not_even_after_jobs || !self.may_claim {
                return true;
            }
            // A pool has no entry until one of its lanes has searched.
            self.pools.get(&pool).is_some_and(|progress| {
                progress.is_skipping_searches(self.failed_searches_max)
                    || (progress.is_waiting_settled()
                        && !may_raise_price_or_preempt(&self.cluster, pool, lane))
            })
        };
        self.queue.first_in_pool(role, &is_hopeless)
    }

    /// Lets an app wait instead of launching on a worse agent: the agents on which it has fewest
    /// instances are on offer to a framework, which may decline them.
    fn wait_for_better_agent(&mut self, lane_index: LaneIndex, role: &'a str) {
        match self.place_for_offer_wait(lane_index, &[role]) {
            Some((_, placement)) => self.wait_for_offers(lane_index, role, &placement),
            None => self.cache_if_fits_nowhere_soon(lane_index, &[role]),
        }
        self.queue.advance_to_next_demand(lane_index);
    }

    /// Searches room for a demand that cannot launch now, if its pool has searches left.
    fn serve_blocked_demand(&mut self, lane_index: LaneIndex, role: &'a str) {
        // A run has one claim at a time, so it gets no search while it keeps an assured claim from an earlier pass.
        // `claimed_cpus` is the size of that claim, and is always zero for an app.
        let is_run_with_assured_claim =
            !self.queue.lanes[lane_index].promised.claimed_cpus.is_zero();
        if is_run_with_assured_claim {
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
        // The search needs the lane's shapes, which describe what its next task requires in each open role.
        lane.build_shapes(&self.cluster);
        let outcome = self.search_without_predecessor(lane_index, &roles);
        self.count_search_if_failed(pool, outcome);
        if outcome == SearchOutcome::NoRoom {
            self.queue.lanes[lane_index].close_roles(&roles);
        } else {
            self.queue.advance_to_next_demand(lane_index);
        }
    }

    /// A search counts as failed unless it has claimed free room. All claims of a pass are stored in one log entry.
    /// Once that entry is full, further claims must wait for the next pass, so every search counts as failed.
    fn count_search_if_failed(&mut self, pool: PoolName<'a>, outcome: SearchOutcome) {
        let has_succeeded =
            outcome == SearchOutcome::ClaimedFreeRoom && !self.decisions.is_log_entry_full();
        if !has_succeeded {
            self.pools.entry(pool).or_default().n_failed_searches += 1;
        }
    }

    /// Returns the roles among which a search may choose: `role`, and the lane's other roles in which it would get the
    /// next turn. In any other role, the lane would overtake the lanes that are ahead of it.
    fn roles_where_first(&mut self, lane_index: LaneIndex, role: &'a str) -> Vec<&'a str> {
        let mut roles = self.queue.lanes[lane_index].open_role_names();
        roles
            .retain(|other| *other == role || self.select_lane(other) == Some((lane_index, other)));
        roles
    }

    /// Searches while the room of the instance that the demand replaces counts as free.
    fn search_without_predecessor(
        &mut self,
        lane_index: LaneIndex,
        roles: &[&'a str],
    ) -> SearchOutcome {
        let Some(predecessor) = self.queue.lanes[lane_index].predecessor() else {
            return self.search_later_room(lane_index, roles);
        };
        self.cluster.count_as_ending(predecessor);
        let outcome = self.search_later_room(lane_index, roles);
        self.cluster.count_as_running(predecessor);
        outcome
    }

    /// Takes the first step that is possible: claim, wait for offers, preempt, or wait for jobs to end.
    fn search_later_room(&mut self, lane_index: LaneIndex, roles: &[&'a str]) -> SearchOutcome {
        if let Some((role, placement)) = self.place_for_assured_claim(lane_index, roles) {
            self.make_assured_claim(lane_index, role, &placement, Kills::new());
            return SearchOutcome::ClaimedFreeRoom;
        }
        if let Some((role, placement)) = self.place_for_offer_wait(lane_index, roles) {
            self.wait_for_offers(lane_index, role, &placement);
            return SearchOutcome::WaitsForOffers;
        }
        self.cache_if_fits_nowhere_soon(lane_index, roles);
        let freed_room = self.try_preempt(lane_index, roles);
        if let Some((role, placement, kills)) = freed_room {
            self.make_assured_claim(lane_index, role, &placement, kills);
            return SearchOutcome::Preempted;
        }
        for role in roles {
            self.wait_for_jobs_to_end(lane_index, role);
        }
        SearchOutcome::NoRoom
    }

    /// Remembers for later passes the roles in which the lane fits on no agent, even after offers have returned and
    /// pending kills have taken effect.
    fn cache_if_fits_nowhere_soon(&mut self, lane_index: LaneIndex, roles: &[&'a str]) {
        let lane = &mut self.queue.lanes[lane_index];
        let cache = &mut self.memory.no_fit_cache;
        for role in roles {
            cache.insert_if_fits_nowhere(lane, role, &self.cluster, Horizon::Soon);
        }
    }
}

fn may_raise_price_or_preempt(
    cluster: &Cluster<'_>,
    pool: PoolName<'_>,
    lane: &LaneState<'_>,
) -> bool {
    cluster.account(pool).policy.pricing.is_some()
        || cluster.has_victims_for(pool, lane.run_priority)
}

impl PoolProgress<'_> {
    /// Whether the pool has used up its searches, so that its remaining lanes can be passed over.
    ///
    /// Reaching the limit is not enough: `serve_blocked_demand` must also have denied a search to one demand, which it
    /// records in `has_skipped_search`. Otherwise the pass would assume that it has seen all of the pool's work, and
    /// drop the waiting claim of a demand that it never reached.
    fn is_skipping_searches(&self, failed_searches_max: usize) -> bool {
        self.has_skipped_search && self.n_failed_searches >= failed_searches_max
    }

    /// Whether further waiting demands would add nothing to the pool's records. That requires two things: the pass has
    /// decided which demand gets the waiting claim, and it has recorded in `unserved` that other work waits without a
    /// claim. Pools of lower rank read `unserved`, so that they do not claim the agents which this work could use.
    fn is_waiting_settled(&self) -> bool {
        self.is_waiting_claim_decided && self.unserved.is_some()
    }
}
