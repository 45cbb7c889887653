//! The amount and the place of the room that an app keeps for its restarting instances.
//!
//! That room comes from the app's stored claim, and from its *vacated* tasks: those that are ending
//! or have ended, and have no successor yet. The app's *lane* is its entry in the queue of the pass.

use regency_state::bounds;
use regency_types::DurationMs;

use super::entitlement::{Entitlement, charged_sum};
use crate::cluster::{RoomByNode, sum_by_node};
use crate::pass::Pass;
use crate::pass::queue::LaneIndex;
use crate::placement::{Placement, PlacementRequest};
use crate::room_rules::RoomRules;

/// The longest back-off through which an app keeps its room. An app that has preempted jobs keeps it
/// through any back-off, since it would otherwise preempt again after each crash.
const BACKOFF_MAX: DurationMs = DurationMs::from_secs(60);

impl<'a> Pass<'_, 'a> {
    /// Sets aside room for as many instances as the stored claim and the vacated tasks account for.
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
        let n_max = restart.n_lacking.min(bounds::CLAIM_AGENTS_MAX);
        let claimed_tasks = self.split_into_tasks(stored_room, request, n_max);

        // `counts` decides for how many instances room is kept, and `entitlement` on which nodes.
        let mut counts = RestartCounts {
            claimed: claimed_tasks.len(),
            vacated: 0,
            newly_vacated: 0,
            offered: lane.promised.offered.len(),
        };
        let mut entitlement = Entitlement::default();
        entitlement.add_claimed_room(stored_room);
        let counted_before = &self.previous_timers.counted_vacated_tasks;
        let counted_now = &mut self.memory.timers.counted_vacated_tasks;
        for task in &restart.vacated {
            counted_now.insert(task.key.clone());
            if !counted_before.contains(&task.key) {
                counts.newly_vacated += 1;
            }
            if let Some(node_index) = self.cluster.usable_node_index_of(&task.agent) {
                counts.vacated += 1;
                entitlement.add_task(node_index, task, request.pool());
            }
        }
        let n_kept = counts.n_entitled().min(n_max);

        let consumer = lane.consumer(role);
        self.cluster.load_account(consumer.pool);
        let account = self.cluster.account(consumer.pool);
        let can_reuse_claim =
            n_kept == claimed_tasks.len() && account.limits_allow(&charged_sum(&claimed_tasks));
        let placement = if can_reuse_claim {
            Some(claimed_tasks)
        } else {
            // Kept room may stay on an agent that has not attached to a new leader yet.
            let rules = RoomRules::default().for_waiting();
            self.place_entitled(&entitlement, request, n_kept, rules)
        };
        if let Some(kept_room) = placement {
            self.decisions.count_kept_room(kept_room.len());
            self.cluster
                .set_aside_all(consumer, &sum_by_node(&kept_room));
            self.queue.lanes[lane_index].kept_room = kept_room;
        }
    }

    /// Divides the parts of a claim into the room of single tasks.
    fn split_into_tasks(
        &self,
        parts: &RoomByNode,
        request: PlacementRequest<'_, 'a>,
        n_max: usize,
    ) -> Placement {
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
    /// The instances that have vacated room which the last pass did not count.
    newly_vacated: usize,
    /// The instances that the app has outstanding offers for.
    offered: usize,
}

impl RestartCounts {
    /// The instances that the app may keep room for.
    ///
    /// A demand lists a vacated task for several passes. After the first of them, the claim or an
    /// offer already includes its room, so only new ones add to the claim. For example, with a
    /// claim for 2, and 3 vacated tasks of which 1 is new, the result is 3 and not 5.
    fn n_entitled(&self) -> usize {
        // Unlike `vacated`, `newly_vacated` includes tasks on nodes that are out of use.
        let claimed_or_new = self.claimed + self.newly_vacated.min(self.vacated);
        // Even without a claim, the app has a right to vacated room that it was not offered yet.
        let vacated_without_offer = self.vacated.saturating_sub(self.offered);
        claimed_or_new.max(vacated_without_offer)
    }
}
