//! The planner's decision whether an app may stop a *predecessor*: an instance that still serves, and must end before
//! its successor starts. The stop is allowed only when the successor is sure to have *room*, that is, resources on an
//! agent.
//!
//! The planner works in *passes* over a queue of waiting work. An app's entry in that queue is its *lane*, and the
//! lane's *demand* describes the instances that the app wants to launch. A *claim* is a record in the replicated
//! state that keeps room for the app from one pass to the next.

use regency_state::model::Task;

use crate::assignments::StopPermission;
use crate::cluster::{RoomByNode, sum_by_node};
use crate::pass::Pass;
use crate::pass::decisions::OwnedRoom;
use crate::pass::queue::LaneIndex;
use crate::placement::Placement;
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
        // The successor is queued so that it can claim room before the stop. It must be alone in the demand,
        // because other instances would otherwise count on the predecessor's room too.
        let queues_successor =
            decision == StopDecision::SuccessorLacksRoom && !has_waiting_instances;
        if queues_successor {
            // The successor joins the queue, and may count on the room of its predecessor.
            demand.count = 1;
        } else {
            // The app's turn is for other instances, which must not count on the predecessor's room.
            demand.restart.predecessor = None;
        }
    }

    /// If the successor fits in place of the predecessor `task` or in the app's claim, allows the stop and sets the
    /// successor's room aside. Otherwise nothing is changed.
    fn try_allow_stop(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        task: &'a Task,
        stored_room: &RoomByNode,
    ) -> StopDecision {
        let lane = &self.queue.lanes[lane_index];
        // An earlier successor has yet to launch if this pass has reserved room for it (`kept_room` has one entry for
        // each restarting instance), or if an earlier pass has made the app an offer that is still outstanding.
        let has_restarting_instance = !lane.kept_room.is_empty();
        let has_outstanding_offer = !lane.promised.offered.is_empty();
        if has_restarting_instance || has_outstanding_offer {
            return StopDecision::Deferred;
        }
        let Some(placement) = self.place_successor(lane_index, role, task, stored_room) else {
            return StopDecision::SuccessorLacksRoom;
        };
        self.allow_stop(lane_index, role, task, &placement, stored_room);
        StopDecision::Allowed
    }

    /// Places one successor as if `predecessor` were gone, on its node or on those of the app's stored claim.
    fn place_successor(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        predecessor: &'a Task,
        stored_room: &RoomByNode,
    ) -> Option<Placement> {
        let request = self.queue.lanes[lane_index].placement_request(role)?;
        let entitlement = self.entitlement_from(stored_room, &[predecessor], request.pool());
        self.cluster.count_as_ending(predecessor);
        let placement = self.place_entitled(&entitlement, request, 1, RoomRules::default());
        self.cluster.count_as_running(predecessor);
        placement
    }

    /// Records the permission to stop `predecessor`, and keeps the `placement` of its successor from other work.
    fn allow_stop(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        predecessor: &Task,
        placement: &Placement,
        stored_room: &RoomByNode,
    ) {
        let lane = &self.queue.lanes[lane_index];
        let Some(demand) = &lane.current_demand else {
            return;
        };
        let owner = &demand.owner;
        // The claim is committed together with the kill. It is "assured": its room is free, or freed by that kill.
        let claim =
            OwnedRoom::new(role, sum_by_node(placement)).assured_claim(&self.cluster, owner);
        let stop = StopPermission {
            task: predecessor.key.task.clone(),
            shape_digest: lane.shape_digest,
            claim,
        };
        self.decisions.allow_instance_stop(owner, stop);
        // Until the kill is committed, the app's existing claim must remain. `add_kept_room` keeps its room claimed
        // after this pass.
        self.decisions
            .add_kept_room(owner, role, stored_room.clone());

        // The successor may need more than its predecessor frees. Prevent other apps and jobs from taking that extra
        // room in this pass.
        let extra_room = self.room_needed_beyond_predecessor(lane_index, placement);
        self.cluster.set_aside_all(lane.consumer(role), &extra_room);
        // Also prevent the allocator from offering it to frameworks. The allocator already respects the stored claim,
        // so only the part beyond `stored_room` is reported to it.
        self.withhold_unstored_room(role, &extra_room, stored_room);
    }
}
