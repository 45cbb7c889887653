//! The use of the room that an app has kept for restarting instances.
//!
//! When an instance ends, its resources are kept for the *successor* that replaces it. Successors that are due launch
//! now. The rest of the room is stored in the replicated state as a *claim*, so that nothing else is offered it.
//!
//! The app's *lane* is its entry in the queue of the pass.

use regency_resources::Resources;

use super::entitlement::Entitlement;
use crate::cluster::{NodeIndex, RoomByNode, sum_by_node};
use crate::pass::Pass;
use crate::pass::queue::LaneIndex;
use crate::ranking::NodeRank;
use crate::room_rules::RoomRules;

impl<'a> Pass<'_, 'a> {
    /// Launches each due successor in its kept room, or on a better agent.
    ///
    /// The room is released for one successor at a time, and set aside again if none launches. Otherwise a launch could
    /// overlap the room that stays claimed, and the state would rescind its offer.
    pub(super) fn launch_successors(&mut self, lane_index: LaneIndex, role: &'a str) {
        let consumer = self.queue.lanes[lane_index].consumer(role);
        for (node_index, room) in std::mem::take(&mut self.queue.lanes[lane_index].kept_room) {
            self.cluster.undo_set_aside(consumer, node_index, &room);
            let mut entitlement = Entitlement::default();
            entitlement.add_room(node_index, &room);
            if let Some(demand) = &self.queue.lanes[lane_index].current_demand
                && demand.count > 0
                && let Some((best_node, resources)) =
                    self.best_node_for_successor(lane_index, role, &entitlement)
            {
                self.decisions
                    .add_restart(&demand.owner, role, best_node, &resources);
                self.count_launch(lane_index, role, best_node, &resources);
            } else {
                self.cluster.set_aside(consumer, node_index, &room);
                self.queue.lanes[lane_index]
                    .kept_room
                    .push((node_index, room));
            }
        }
    }

    /// The best node on which one successor can launch now, and the resources that it takes there.
    /// `entitlement` is its kept room. If the app runs on every agent, the successor must stay on that node.
    fn best_node_for_successor(
        &self,
        lane_index: LaneIndex,
        role: &str,
        entitlement: &Entitlement,
    ) -> Option<(NodeIndex, Resources)> {
        let request = self.queue.lanes[lane_index]
            .placement_request(role)?
            .only_required();
        let free_now = RoomRules::default().for_launch();
        let n_tasks = 1;
        let in_place = self.place_entitled(entitlement, request, n_tasks, free_now);
        let is_for_every_agent = request.shape.slots.is_some();
        let anywhere = if is_for_every_agent {
            None
        } else {
            self.cluster.place(request, free_now).ok()
        };
        let options = in_place.into_iter().chain(anywhere).flatten();
        options.min_by_key(|(node_index, _)| {
            NodeRank::new(
                &self.cluster.nodes[*node_index],
                request.shape,
                request.failed_on,
            )
        })
    }

    /// Makes the rest of an app's kept room its claim. Only the instances without kept room remain in its demand, and
    /// compete with other work later in the pass. `stored_room` is what the state already has of this claim.
    pub(super) fn record_kept_room(
        &mut self,
        lane_index: LaneIndex,
        role: &'a str,
        stored_room: &RoomByNode,
    ) {
        let lane = &mut self.queue.lanes[lane_index];
        let kept = std::mem::take(&mut lane.kept_room);
        // Each future successor counts as placed, so that the app's constraints and spreading take it into account.
        for (node_index, resources) in &kept {
            lane.add_task_to_shapes(&self.cluster, *node_index, resources);
        }
        if kept.is_empty() {
            return;
        }
        let Some(demand) = &mut lane.current_demand else {
            return;
        };
        demand.count = demand.count.saturating_sub(kept.len());
        let parts = sum_by_node(&kept);
        self.decisions
            .add_kept_room(&demand.owner, role, parts.clone());
        // The allocator already keeps `stored_room` out of its offers, but does not know the rest of the claim yet.
        self.withhold_unstored_room(role, &parts, stored_room);
    }
}
