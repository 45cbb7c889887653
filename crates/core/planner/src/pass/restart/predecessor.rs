//! The permission to stop a *predecessor*: an instance that still serves, and must end before its
//! successor starts. It may stop only when the successor is sure to have room.
//!
//! The app's *lane* is its entry in the queue of the planner's pass. A *claim* is stored in the
//! state, and keeps room on agents for the app from one pass to the next.

use regency_state::model::Task;

use super::entitlement::Entitlement;
use crate::assignments::StopPermission;
use crate::cluster::{RoomByNode, sum_by_node};
use crate::pass::Pass;
use crate::pass::decisions::OwnedRoom;
use crate::pass::queue::LaneIndex;
use crate::room_rules::RoomRules;

#[derive(PartialEq, Eq)]
enum StopDecision {
    Allowed,
    /// An earlier successor of the same app has yet to launch.
    Deferred,
    SuccessorLacksRoom,
}

impl<'a> Pass<'_, 'a> {
    /// Lets an app's predecessor stop, or else queues the successor to look for room in its turn.
    /// `stored_room` is the room of the claim that an earlier pass has stored for the app.
    pub(super) fn decide_on_predecessor(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        stored_room: &RoomByNode,
    ) {
        let Some(predecessor) = self.queue.lanes[lane_index].predecessor() else {
            return;
        };
        let decision = self.try_allow_stop(lane_index, role, predecessor, stored_room);
        let Some(demand) = &mut self.queue.lanes[lane_index].current_demand else {
            return;
        };
        let has_waiting_instances = demand.count > 0;
        let queues_successor = decision == StopDecision::SuccessorLacksRoom
            && !has_waiting_instances
            && self.supports_claims;
        if queues_successor {
            // The successor joins the queue, and may count on the room of its predecessor.
            demand.count = 1;
        } else {
            // The app's turn is for other instances, which must not count on the predecessor's room.
            demand.restart.predecessor = None;
        }
    }

    /// If the successor fits in place of the predecessor `task` or in the app's claim, allows the stop and sets the
    /// successor's room aside.
    fn try_allow_stop(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        task: &'a Task,
        stored_room: &RoomByNode,
    ) -> StopDecision {
        let lane = &self.queue.lanes[lane_index];
        let has_restarting_instance = !lane.kept_room.is_empty();
        let has_outstanding_offer = !lane.promised.offered.is_empty();
        if has_restarting_instance || has_outstanding_offer {
            return StopDecision::Deferred;
        }
        let (Some(request), Some(demand)) = (lane.placement_request(role), &lane.current_demand)
        else {
            return StopDecision::SuccessorLacksRoom;
        };
        let owner = &demand.owner;
        // The successor need not queue for the nodes and the quota that its app already has.
        let mut entitlement = Entitlement::default();
        if let Some(node_index) = self.cluster.usable_node_index_of(&task.agent) {
            entitlement.add_task(node_index, task, request.pool());
        }
        entitlement.add_claimed_room(stored_room);
        if !self.supports_claims {
            // The cluster's feature level is too low to claim room beforehand, so room on any node allows the stop.
            entitlement.nodes.extend(0..self.cluster.nodes.len());
        }
        // Tries one successor as if the predecessor were gone.
        self.cluster.count_as_ending(task);
        let placement = self.place_entitled(&entitlement, request, 1, RoomRules::default());
        self.cluster.count_as_running(task);
        let Some(placement) = placement else {
            return StopDecision::SuccessorLacksRoom;
        };

        let claim =
            OwnedRoom::new(role, sum_by_node(&placement)).assured_claim(&self.cluster, owner);
        let stop = StopPermission {
            task: task.key.task.clone(),
            shape_digest: lane.shape_digest,
            claim: self.supports_claims.then_some(claim),
        };
        self.decisions.allow_instance_stop(owner, stop);
        self.decisions
            .add_kept_room(owner, role, stored_room.clone());

        // The successor may need more than its predecessor frees. Neither other work in this pass nor
        // the allocator's offers to frameworks may take that room.
        let extra_room = self.room_needed_beyond_predecessor(lane_index, &placement);
        self.cluster.set_aside_all(lane.consumer(role), &extra_room);
        self.withhold_unstored_room(role, &extra_room, stored_room);
        StopDecision::Allowed
    }
}
