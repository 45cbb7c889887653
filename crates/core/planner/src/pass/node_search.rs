//! The search for the node (the planner's model of an agent) on which to launch one task.
//!
//! Nodes are tried in the order of their rank. The first one wins that has unused resources (*room*) for the task's
//! needs (its *shape*), if quotas allow it to take them. *Outside* frameworks are those that are not built in.

use regency_resources::Resources;
use regency_state::quota_amounts;

use super::lane::OpenRole;
use crate::FailedAgents;
use crate::cluster::{Cluster, NodeIndex, PoolName};
use crate::ranking::{NodeQueue, NodeRank, NodeRejection};
use crate::remaining_quota::RemainingQuota;
use crate::room_rules::RoomRules;
use crate::shape::Shape;

/// The search for the best node on which one task has room now.
pub(super) struct NodeSearch<'s, 'a> {
    pub(super) cluster: &'s Cluster<'a>,
    pub(super) rules: RoomRules<'s>,
    pub(super) remaining_quota: &'s RemainingQuota,
    /// Whether the pool's remaining quota is exhausted, so that only reserved resources can be used.
    pub(super) is_reserved_only: bool,
    pub(super) failed_on: &'s FailedAgents<'s>,
    pub(super) seed: u64,
}

impl<'a> NodeSearch<'_, 'a> {
    /// The best node, and the resources that the task takes there. Some nodes may lack room only because it is
    /// offered to outside frameworks. The fewest instances that the app has on such a node are noted in `open_role`,
    /// so that the launch can wait for that node.
    pub(super) fn find_best(&self, open_role: &mut OpenRole<'a>) -> Option<(NodeIndex, Resources)> {
        let cluster = self.cluster;
        let shape = open_role.shape.as_ref()?;
        let pool = PoolName::from_role(open_role.role);
        let rank = |node_index: NodeIndex| {
            NodeRank::new(&cluster.nodes[node_index], shape, self.failed_on)
        };
        let queue = open_role.ranked_nodes.get_or_insert_with(|| {
            if self.is_reserved_only {
                let nodes = cluster.nodes_with_reservations().iter().copied();
                NodeQueue::new(cluster.candidate_nodes(nodes, shape, self.rules), rank)
            } else {
                let nodes = 0..cluster.nodes.len();
                NodeQueue::new(cluster.candidate_nodes(nodes, shape, self.rules), rank)
            }
        });
        queue.find_best(shape, rank, |node_index| {
            let room = cluster.usable_room(node_index, pool, self.rules);
            let fit = cluster.fit(node_index, shape, &room, self.seed);
            let is_app = shape.instances.is_some();
            if fit.is_err() && is_app && self.has_offered_room(node_index, open_role.role, shape) {
                // This node is rejected below, but `launch` may decide to wait for it.
                let n_app_instances = rank(node_index).n_app_instances;
                let fewest = open_role
                    .fewest_instances_on_offered_node
                    .get_or_insert(n_app_instances);
                *fewest = n_app_instances.min(*fewest);
            }
            let resources = fit?;
            self.remaining_quota
                .check(&quota_amounts(&resources))
                .map_err(|_| NodeRejection::Quota)?;
            Ok(resources)
        })
    }

    /// Whether a task would have room on a node if the offers to outside frameworks returned.
    fn has_offered_room(&self, node_index: NodeIndex, role: &str, shape: &Shape<'_>) -> bool {
        let cluster = self.cluster;
        let mut offered = cluster.nodes[node_index]
            .availability()
            .newly_offered
            .clone();
        for offer in cluster.outside_offers(node_index) {
            offered += &offer.resources;
        }
        if offered.is_empty() {
            return false;
        }
        let room = cluster.usable_room(node_index, PoolName::from_role(role), self.rules) + offered;
        cluster.task_fits(node_index, shape, &room)
    }
}
