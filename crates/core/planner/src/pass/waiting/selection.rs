//! The planner's choice of a waiting claim for an app, or a run of a job, that cannot be placed yet.
//!
//! *Room* is the resources that no task uses. A *waiting claim* collects room as tasks of jobs end, so that later
//! work cannot keep taking it. Its *owner* is the app or run, and its *parts* are the resources that it claims on
//! each node (agent). It is *ready* at the time by which the timeouts of the running tasks will have freed all its
//! parts.
//!
//! A *pool* is a top-level role with a quota, and a *demand* is the tasks that an app or run lacks. Demands wait in
//! queues called *lanes*, and the first demand of each pool may have a waiting claim. In each *pass*, one execution
//! of the planner, that demand keeps its old claim, gets a new one, or is left without one.

use regency_resources::{Quantities, Resources};
use regency_state::model::Task;
use regency_state::quota_amounts;
use regency_types::DurationMs;

use super::readiness::NodeOrder;
use crate::cluster::{NodeIndex, PoolName, WaitingClaim};
use crate::owner::Owner;
use crate::pass::Pass;
use crate::pass::memory::continue_timer;
use crate::pass::queue::LaneIndex;
use crate::placement::PlacementRequest;
use crate::room_rules::RoomRules;

/// A demand is *starving* once it has been the first in line in its pool for this long. It may then claim room that
/// smaller runs could use, even if their pools have a lower share of the cluster and would otherwise go first.
const STARVATION: DurationMs = DurationMs::from_secs(300);

impl<'a> Pass<'_, 'a> {
    /// Returns the best of the old claim and the possible new ones, or `None` if the owner needs no claim or can have
    /// none. A claim within the pool's quota limit is preferred, and then the claim that is ready soonest.
    ///
    /// It also starts or continues the timer that decides when the owner is starving.
    pub(super) fn select_waiting_claim(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        owner: &Owner,
        required_amounts: &Quantities,
        old_claim: Option<WaitingClaim>,
    ) -> Option<WaitingClaim> {
        // A claim collects the room of several ending tasks. That is needless if the end of any one running task of a
        // job (an *attempt*) frees enough.
        if let Some(freed_by_any_attempt) = &self.cluster.attempts.least_freed_by_one
            && freed_by_any_attempt.contains(required_amounts)
        {
            return None;
        }
        // An app whose claim keeps room for a restart cannot have a waiting claim too.
        if self.decisions.has_kept_room(owner) {
            return None;
        }

        let is_starving = self.continue_first_in_pool_timer(owner) >= STARVATION;

        // Propose new claims, on the nodes that this owner may take.
        let pool = PoolName::from_role(role);
        let work_ahead = self.unserved_work_ahead_of(pool, required_amounts, is_starving);
        // Pools that rank before this one keep the nodes that their waiting work could use.
        let may_claim_node = |node_index: NodeIndex| {
            let is_claimed_already = old_claim
                .as_ref()
                .is_some_and(|claim| claim.parts.contains_key(&node_index));
            is_claimed_already
                || !work_ahead
                    .iter()
                    .any(|work| self.could_use(work, node_index))
        };
        let new_claims = self.propose_claims(lane_index, role, owner, &may_claim_node);

        // Compare the new claims with the old one. `rules` defines which room this demand may count on.
        let rules = self.room_rules(lane_index);
        let valid_old_claim = old_claim.filter(|claim| {
            self.may_claim_stay(pool, claim, rules)
                && self.still_matches_demand(lane_index, role, claim)
        });
        // On a tie the old claim wins, because it comes first.
        let candidates = valid_old_claim.into_iter().chain(new_claims);
        candidates.min_by_key(|claim| {
            let ready_time = self.claim_ready_time(claim, pool, rules);
            let is_last_resort = self.idles_above_limit(pool, claim);
            (is_last_resort, ready_time)
        })
    }

    /// Returns for how long `owner` has been the first to wait in its pool, and carries that over to the next pass.
    fn continue_first_in_pool_timer(&mut self, owner: &Owner) -> DurationMs {
        continue_timer(
            &self.previous_timers.first_in_pool,
            &mut self.memory.timers.first_in_pool,
            owner,
            self.now,
        )
    }

    /// Proposes up to two new claims, by placing the demand as if all tasks of jobs had ended.
    ///
    /// The first try uses the nodes that are ready soonest. Much of their room may be free already, and would stay
    /// idle while the claim waits. If that breaks the pool's limit or another pool's guarantee, a second try uses the
    /// nodes that are ready last: they tend to be busier, so less room stays idle there. A claim that breaks a
    /// guarantee is dropped; one that only breaks the limit is returned as a last resort.
    fn propose_claims(
        &self,
        lane_index: LaneIndex,
        role: &'a str,
        owner: &Owner,
        may_claim_node: &dyn Fn(NodeIndex) -> bool,
    ) -> Vec<WaitingClaim> {
        let pool = PoolName::from_role(role);
        let mut claims = Vec::new();
        for order in [NodeOrder::ReadiestFirst, NodeOrder::ReadiestLast] {
            let Some(room) = self.place_after_jobs(lane_index, role, order, may_claim_node) else {
                continue;
            };
            let claim = WaitingClaim::new(owner.clone(), room);
            if !self.spares_guarantees(pool, &claim) {
                continue;
            }
            let is_within_limit = !self.idles_above_limit(pool, &claim);
            claims.push(claim);
            if is_within_limit {
                break;
            }
        }
        claims
    }

    /// Whether the pool would exceed its quota limit if it used the room that the claim keeps idle.
    fn idles_above_limit(&self, pool: PoolName<'_>, claim: &WaitingClaim) -> bool {
        !self
            .cluster
            .account(pool)
            .limits_allow(&self.idle_amounts(claim))
    }

    /// Whether an old claim may stay: none of its agents is being evacuated, its parts are free once
    /// all jobs have ended, and it spares the guarantees of other pools.
    fn may_claim_stay(
        &self,
        pool: PoolName<'_>,
        claim: &WaitingClaim,
        rules: RoomRules<'_>,
    ) -> bool {
        let has_room = |(node_index, part): (&NodeIndex, &Resources)| {
            self.cluster.nodes[*node_index].agent.evacuation.is_none()
                && self
                    .cluster
                    .usable_room(*node_index, pool, rules.for_waiting_claim())
                    .contains(part)
        };
        claim.parts.iter().all(has_room) && self.spares_guarantees(pool, claim)
    }

    /// Whether a claim is still what a lane's current demand needs. An app may change while it waits; a run
    /// keeps its version.
    fn still_matches_demand(
        &self,
        lane_index: LaneIndex,
        role: &str,
        claim: &WaitingClaim,
    ) -> bool {
        let lane = &self.queue.lanes[lane_index];
        if lane.is_run() {
            return true;
        }
        let Some(request) = lane.placement_request(role) else {
            // The app can claim nothing in this role now, so there is nothing to compare the claim with.
            return true;
        };
        claim.parts.iter().all(|(node_index, part)| {
            self.fits_instance_exactly(*node_index, part, request, lane.predecessor())
        })
    }

    /// Whether a part of a claim is large enough for one instance, and no larger.
    fn fits_instance_exactly(
        &self,
        node_index: NodeIndex,
        part: &Resources,
        request: PlacementRequest<'_, 'a>,
        predecessor: Option<&Task>,
    ) -> bool {
        // If the new instance replaces one on this node, the claim covers only the difference.
        let mut freed_by_predecessor = Resources::new();
        if let Some(task) = predecessor
            && self.cluster.node_index_of(&task.agent) == Some(node_index)
        {
            freed_by_predecessor = task.resources.clone();
        }
        let room = part + &freed_by_predecessor;
        let Ok(task_resources) = self
            .cluster
            .fit(node_index, request.shape, &room, request.seed)
        else {
            return false;
        };
        let needed = task_resources.saturating_sub(&freed_by_predecessor);
        quota_amounts(&needed).contains(&quota_amounts(part))
    }
}
