//! The decision of how much *room* (unused resources) an app keeps for its restarting instances, and on which nodes.
//!
//! When an instance of an app ends, the planner keeps its resources for its successor. Otherwise queued jobs could take
//! them first. The planner decides this again at the start of each *pass* (one run of the planner), from two sources:
//!
//! * The app's *stored claim*: the room that an earlier pass kept for it and recorded in the replicated state.
//! * Its *vacated* tasks: those that are ending or have ended, and have no successor yet.
//!
//! Room is kept until the planner *offers* it to the app, which then launches the successor on it. A task is still
//! listed as vacated while that offer is outstanding, so its room must not be kept a second time.
//!
//! The app's *demand* lists the vacated tasks and says how many instances are lacking. The result is written to the
//! app's *lane*, which is its entry in the queue of the pass.

use regency_resources::Quantities;
use regency_state::model::Task;
use regency_state::{bounds, quota_amounts};
use regency_types::DurationMs;

use super::entitlement::charged_sum;
use crate::cluster::{PoolName, RoomByNode, sum_by_node};
use crate::pass::Pass;
use crate::pass::queue::LaneIndex;
use crate::placement::{Placement, PlacementRequest};
use crate::room_rules::RoomRules;

/// The longest back-off through which an app keeps its room. An app that has preempted jobs keeps it
/// through any back-off, since it would otherwise preempt again after each crash.
const BACKOFF_MAX: DurationMs = DurationMs::from_secs(60);

impl<'a> Pass<'_, 'a> {
    /// Sets aside room for as many instances as the stored claim and the vacated tasks account for.
    ///
    /// It first counts those instances and collects their nodes. Then it either reuses the claim, whose room is
    /// `stored_room`, or places the instances on those nodes again.
    pub(super) fn set_aside_kept_room(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        stored_room: &RoomByNode,
    ) {
        let lane = &self.queue.lanes[lane_index];
        let Some(demand) = &lane.current_demand else {
            return;
        };
        let restart = &demand.restart;
        let has_preempted = self.memory.apps_that_preempted.contains_key(&demand.owner);
        if restart.delay > BACKOFF_MAX && !has_preempted {
            return;
        }
        let Some(request) = lane.placement_request(role) else {
            return;
        };
        // With `hostname:UNIQUE`, an instance that is being killed would otherwise keep its successor out of its room.
        let shape = request.shape.after_kills();
        let request = PlacementRequest {
            shape: &shape,
            ..request
        };
        let n_max = restart.n_lacking.min(bounds::CLAIM_AGENTS_MAX);
        let claimed_tasks = self.split_into_tasks(stored_room, request, n_max);

        let counts = RestartCounts {
            claimed: claimed_tasks.len(),
            vacated: self.n_on_usable_nodes(&restart.vacated),
            newly_vacated: self.n_newly_vacated(&restart.vacated),
            offered: lane.promised.offered.len(),
        };
        let n_kept = counts.n_entitled().min(n_max);
        // To the next pass, these tasks are no longer newly vacated.
        let counted_tasks = &mut self.memory.timers.counted_vacated_tasks;
        counted_tasks.extend(restart.vacated.iter().map(|task| task.key.clone()));

        // The claim is reused if it has the right size and still fits the quota limits of the app's pool (its top-level
        // role). The pool's account, which has those limits, is read from the state on demand.
        let consumer = lane.consumer(role);
        self.cluster.load_account(consumer.pool);
        let account = self.cluster.account(consumer.pool);
        let can_reuse_claim =
            n_kept == claimed_tasks.len() && account.limits_allow(&charged_sum(&claimed_tasks));
        let placement = if can_reuse_claim {
            Some(claimed_tasks)
        } else {
            let entitlement = self.entitlement_from(stored_room, &restart.vacated, request.pool());
            // Nothing is launched here, so the placement may also use room that cannot be offered until a later pass:
            // room on agents that have not yet connected to a new leader, and room that other pools have just released.
            let rules = RoomRules::default().for_waiting();
            self.place_entitled(&entitlement, request, n_kept, rules)
        };
        if let Some(kept_room) = placement {
            self.decisions.count_kept_room(kept_room.len());
            let ending_quota = self.quota_still_used(&restart.vacated, consumer.pool);
            self.decisions
                .quota_of_ending_instances
                .insert(demand.owner.clone(), ending_quota);
            self.cluster
                .set_aside_all(consumer, &sum_by_node(&kept_room));
            self.queue.lanes[lane_index].kept_room = kept_room;
        }
    }

    /// The sum of the `vacated` tasks that have not ended yet, and so still count against the quota of `pool`.
    fn quota_still_used(&self, vacated: &[&Task], pool: PoolName<'_>) -> Quantities {
        let mut sum = Quantities::new();
        for task in vacated
            .iter()
            .filter_map(|task| self.cluster.state.task(&task.key))
        {
            if task.is_charged() && PoolName::from_role(&task.role) == pool {
                sum.add_all(&quota_amounts(&task.resources));
            }
        }
        sum
    }

    fn n_on_usable_nodes(&self, tasks: &[&Task]) -> usize {
        tasks
            .iter()
            .filter_map(|task| self.cluster.usable_node_index_of(&task.agent))
            .count()
    }

    /// The number of `vacated` tasks that the previous pass did not count.
    fn n_newly_vacated(&self, vacated: &[&Task]) -> usize {
        let counted = &self.previous_timers.counted_vacated_tasks;
        vacated
            .iter()
            .filter(|task| !counted.contains(&task.key))
            .count()
    }

    /// Divides the room of a claim into the room of at most `n_max` single tasks. This is needed because a claim stores
    /// only the sum of its resources on each node, its `parts`.
    fn split_into_tasks(
        &self,
        parts: &RoomByNode,
        request: PlacementRequest<'_, 'a>,
        n_max: usize,
    ) -> Placement {
        // The shape describes what one task needs. It also tracks where the app's tasks are, since constraints depend
        // on that, so each task that is split off is recorded in this copy.
        let mut shape = request.shape.clone();
        let mut tasks = Placement::new();
        let mut remainders = parts.clone();
        // A GROUP_BY constraint spreads tasks evenly, so rack A may take a second task only after
        // rack B has got its first. The nodes are therefore visited again until none takes a task.
        loop {
            let n_earlier = tasks.len();
            for (node_index, remainder) in &mut remainders {
                while tasks.len() < n_max
                    && let Ok(resources) =
                        self.cluster
                            .fit(*node_index, &shape, remainder, request.seed)
                {
                    let node = &self.cluster.nodes[*node_index];
                    shape.record_placed_task(node.agent, node.host, &resources);
                    *remainder = remainder.saturating_sub(&resources);
                    tasks.push((*node_index, resources));
                }
            }
            if tasks.len() == n_earlier {
                return tasks;
            }
        }
    }
}

/// The numbers of an app's instances that decide how much room it keeps.
struct RestartCounts {
    /// The instances that the stored claim has room for.
    claimed: usize,
    /// The instances that have vacated room on a node that still takes tasks.
    vacated: usize,
    /// The instances that have vacated room which the last pass did not count, on any node.
    newly_vacated: usize,
    /// The instances that the app has outstanding offers for.
    offered: usize,
}

impl RestartCounts {
    /// The number of instances that the app may keep room for. It is the larger of two counts:
    ///
    /// * The stored claim plus the newly vacated tasks. Tasks that an earlier pass counted are not added, because their
    ///   room is already in the claim or in an offer. Offers need not be subtracted here, because room leaves the claim
    ///   when it is offered.
    /// * All vacated tasks, less those whose room has been offered. This count applies even if there is no claim.
    ///
    /// For example, with a claim for 2, and 3 vacated tasks of which 1 is new, the result is 3 and not 5.
    fn n_entitled(&self) -> usize {
        // `newly_vacated` includes tasks on nodes that no longer take tasks, where no room can be kept. So the claim
        // grows by at most the number of vacated tasks on usable nodes.
        let n_added = self.newly_vacated.min(self.vacated);
        let claimed_or_new = self.claimed + n_added;
        let vacated_without_offer = self.vacated.saturating_sub(self.offered);
        claimed_or_new.max(vacated_without_offer)
    }
}
