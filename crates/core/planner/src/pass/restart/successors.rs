//! The step of a planner pass that gives restarting instances the resources that were kept for them.
//!
//! When an instance of an app ends, its resources become *kept room* for the *successor* that replaces it. Before this
//! step, the pass has *set aside* that room in `self.cluster`, its model in which each agent is a *node*.
//!
//! A successor is *due* if the service engine would launch it now, rather than after a back-off, for example. The pass
//! first launches the due successors. It then stores the remaining kept room in the replicated state as a *claim*, so
//! that the room is not offered to other work.
//!
//! The app's *lane* is its entry in the queue of the pass. The lane holds the kept room and the app's *demand*, which
//! is the instances that the app lacks.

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
    /// The planner launches a successor by making the service engine an offer for it. If that offer overlapped the room
    /// that stays claimed for the other successors, storing the claim would rescind the offer. So the room is released
    /// for only one successor at a time, and is set aside again if that successor does not launch.
    pub(super) fn launch_successors(&mut self, lane_index: LaneIndex, role: &'a str) {
        // Room that is set aside counts against a quota, and this identifies whose quota that is.
        let quota_consumer = self.queue.lanes[lane_index].consumer(role);
        for (node_index, room) in std::mem::take(&mut self.queue.lanes[lane_index].kept_room) {
            self.cluster
                .undo_set_aside(quota_consumer, node_index, &room);
            // The entitlement is the successor's right to the node and to the amount of quota that the app had before.
            let mut entitlement = Entitlement::default();
            entitlement.add_room(node_index, &room);
            // `demand.count` is the number of instances that are due.
            if let Some(demand) = &self.queue.lanes[lane_index].current_demand
                && demand.count > 0
                && let Some((best_node, resources)) =
                    self.best_node_for_successor(lane_index, role, &entitlement)
            {
                self.decisions
                    .add_restart(&demand.owner, role, best_node, &resources);
                self.count_launch(lane_index, role, best_node, &resources);
            } else {
                self.cluster.set_aside(quota_consumer, node_index, &room);
                self.queue.lanes[lane_index]
                    .kept_room
                    .push((node_index, room));
            }
        }
    }

    /// Returns the best node on which one successor can launch now, and the resources that it takes there.
    ///
    /// Two searches are needed, because their rules differ. On the node of its `entitlement`, the successor takes
    /// precedence over the guarantees of other roles, and over claims that still wait for jobs to end. The search of
    /// the whole cluster grants no such precedence, but may find a better node.
    fn best_node_for_successor(
        &self,
        lane_index: LaneIndex,
        role: &str,
        entitlement: &Entitlement,
    ) -> Option<(NodeIndex, Resources)> {
        // A request may cover several instances. `only_required` reduces it to the minimum, which for an app is one.
        let request = self.queue.lanes[lane_index]
            .placement_request(role)?
            .only_required();
        // These rules admit only resources that can be offered immediately.
        let launch_rules = RoomRules::default().for_launch();
        // `place_entitled` takes the number of tasks as an argument, which overrides the number in the request.
        let n_tasks = 1;
        let on_kept_node = self.place_entitled(entitlement, request, n_tasks, launch_rules);
        // Only an app that runs one instance on every agent has `slots`. Its successor must stay on the same node.
        let is_for_every_agent = request.shape.slots.is_some();
        let anywhere = if is_for_every_agent {
            None
        } else {
            self.cluster.place(request, launch_rules).ok()
        };
        // Each search that succeeded has returned a list with one entry: a node and the resources to take there.
        let candidates = on_kept_node.into_iter().chain(anywhere).flatten();
        candidates.min_by_key(|(node_index, _)| {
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
