//! The planner's working state while it builds a *placement*: a choice of a node (an agent) and of resources for each
//! task of one request.
//!
//! Tasks are placed one at a time. The caller orders the nodes with `rank_for_next_task`, tries them with
//! `fit_next_task`, and passes the best result to `add`. The placement may still be abandoned, so the planner's model
//! of the cluster is not changed. The effect of the placed tasks on free resources (*room*), quota and constraints is
//! tracked here instead.

use std::collections::BTreeMap;

use regency_resources::{Quantities, Resources};
use regency_state::quota_amounts;

use super::{PORT_STRIDE, Placement, PlacementRequest};
use crate::cluster::{Cluster, NodeIndex};
use crate::ranking::{NodeRank, NodeRejection};
use crate::remaining_quota::{RemainingQuota, Shortage};
use crate::room_rules::RoomRules;
use crate::shape::Shape;

pub(super) struct PlacementProgress<'r, 'a> {
    cluster: &'r Cluster<'a>,
    request: PlacementRequest<'r, 'a>,
    /// Which resources count as room, for example only those that are free now, and which quotas apply.
    rules: RoomRules<'r>,
    remaining_quota: RemainingQuota,
    /// What the next task needs, given the earlier tasks.
    pub(super) next_shape: Shape<'a>,
    pub(super) tasks: Placement,
    tasks_by_node: BTreeMap<NodeIndex, PlacedTasks>,
    /// The sum of `tasks`, as far as it counts against quotas.
    charged_total: Quantities,
}

#[derive(Default)]
struct PlacedTasks {
    count: usize,
    resources: Resources,
}

/// A task that fits a node, and is not added yet.
pub(super) struct FittingTask {
    resources: Resources,
    new_charged_total: Quantities,
}

impl<'r, 'a> PlacementProgress<'r, 'a> {
    pub(super) fn new(
        cluster: &'r Cluster<'a>,
        request: PlacementRequest<'r, 'a>,
        rules: RoomRules<'r>,
    ) -> Self {
        Self {
            cluster,
            request,
            rules,
            remaining_quota: RemainingQuota::new(cluster, request.pool(), rules),
            next_shape: request.shape.clone(),
            tasks: Placement::new(),
            tasks_by_node: BTreeMap::new(),
            charged_total: Quantities::new(),
        }
    }

    /// A gang is a group of tasks that start together. Its first needs a port for the others to connect to.
    pub(super) fn needs_gang_port(&self) -> bool {
        self.request.is_gang && self.tasks.is_empty()
    }

    pub(super) fn rank_for_next_task(&self, node_index: NodeIndex) -> NodeRank {
        let placed_here = self.tasks_by_node.get(&node_index);
        let n_unbooked = placed_here.map_or(0, |placed| placed.count);
        let node = &self.cluster.nodes[node_index];
        NodeRank::with_unbooked_tasks(node, &self.next_shape, self.request.failed_on, n_unbooked)
    }

    /// Chooses the resources of the next task on a node, or returns why the task does not fit there.
    ///
    /// The caller passes the same `shortage` for all nodes, and reports it if the whole placement fails. It is
    /// overwritten only if a quota denies the task.
    pub(super) fn fit_next_task(
        &self,
        node_index: NodeIndex,
        shortage: &mut Shortage,
    ) -> Result<FittingTask, NodeRejection> {
        let cluster = self.cluster;
        let mut room = cluster.usable_room(node_index, self.request.pool(), self.rules);
        if let Some(placed) = self.tasks_by_node.get(&node_index) {
            room = room.saturating_sub(&placed.resources);
        }
        // The seed selects the ports. Each task gets another, because agents on one machine may offer the same ports.
        let seed_offset = self.tasks.len() as u64 * PORT_STRIDE;
        let port_seed = self.request.seed.wrapping_add(seed_offset);
        let mut resources = cluster.fit(node_index, &self.next_shape, &room, port_seed)?;
        let mut new_charged_total = self.charged_total.clone();
        new_charged_total.add_all(&quota_amounts(&resources));
        if let Err(reason) = self.remaining_quota.check(&new_charged_total) {
            *shortage = reason;
            return Err(NodeRejection::Quota);
        }
        if self.needs_gang_port() {
            let port = cluster.gang_port(node_index, &room, self.next_shape.role());
            resources += &port.ok_or(NodeRejection::NoGangPort)?;
        }
        Ok(FittingTask {
            resources,
            new_charged_total,
        })
    }

    pub(super) fn add(&mut self, node_index: NodeIndex, task: FittingTask) {
        let node = &self.cluster.nodes[node_index];
        self.next_shape
            .record_placed_task(node.agent, node.host, &task.resources);
        let placed = self.tasks_by_node.entry(node_index).or_default();
        placed.count += 1;
        placed.resources += &task.resources;
        self.charged_total = task.new_charged_total;
        self.tasks.push((node_index, task.resources));
    }
}
