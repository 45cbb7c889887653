//! The placement of tasks on the planner's model of the cluster. Launching, preempting and explaining
//! a wait all use it, so nothing is killed unless the work then fits, and a reported cause is the real one.
//!
//! Tasks are placed one at a time, each on the best *node* (agent) that has *room* (unused resources), within the quota
//! of their *pool* (top-level role). A *shape* is what one task needs of a node, and a *gang* is a set of tasks that
//! must start together.

mod gang_port;
mod progress;

use regency_resources::Resources;
use regency_workload::fit::Mismatch;

use self::progress::PlacementProgress;
use crate::FailedAgents;
use crate::cluster::{Cluster, Horizon, NodeIndex, PoolName};
use crate::ranking::{NodeQueue, NodeRank};
use crate::remaining_quota::{RemainingQuota, Shortage};
use crate::room_rules::RoomRules;
use crate::shape::{Shape, quantities};

/// The step between the port seeds of consecutive tasks. It spreads their ports, because agents on one
/// machine may offer the same ones.
pub(crate) const PORT_STRIDE: u64 = 17;

/// The resources of each task, with the index of its node.
pub(crate) type Placement = Vec<(NodeIndex, Resources)>;

/// Tasks of one shape to place.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlacementRequest<'r, 'a> {
    pub(crate) shape: &'r Shape<'a>,
    /// The placement fails if fewer tasks fit.
    pub(crate) required: usize,
    /// The placement stops at this many tasks.
    pub(crate) wanted: usize,
    /// Whether the tasks are a gang, whose first member needs a port for the others to connect to.
    pub(crate) is_gang: bool,
    pub(crate) failed_on: &'r FailedAgents<'r>,
    /// Chooses among the free ports.
    pub(crate) seed: u64,
}

impl<'r, 'a> PlacementRequest<'r, 'a> {
    /// One to `wanted` tasks that start independently.
    pub(crate) fn up_to(wanted: usize, shape: &'r Shape<'a>) -> Self {
        Self {
            shape,
            required: 1,
            wanted,
            is_gang: false,
            failed_on: FailedAgents::NONE,
            seed: 0,
        }
    }

    /// The same request, but only for the required tasks.
    pub(crate) fn only_required(self) -> Self {
        Self {
            wanted: self.required,
            ..self
        }
    }

    pub(crate) fn pool(&self) -> PoolName<'a> {
        PoolName::from_role(self.shape.role())
    }
}

impl<'a> Cluster<'a> {
    /// Places as many tasks as fit, up to those that are wanted. The model stays as it is.
    ///
    /// The quota decides which nodes are searched: all of them if it allows at least one task, and otherwise only the
    /// nodes with reservations.
    pub(crate) fn place(
        &self,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Result<Placement, Shortage> {
        let remaining_quota = RemainingQuota::new(self, request.pool(), rules);
        let check_quota = |amounts| remaining_quota.check(&quantities(amounts));
        let quota_for_one_task = check_quota(request.shape.needs.amounts());
        let Err(shortage) = quota_for_one_task else {
            // There is no shortage, which is the usual case.
            return self.place_on(0..self.nodes.len(), request, rules);
        };
        // The check above left out the disk of new volumes, which matters in one special case. A pool that preempts
        // others to get its guaranteed resources back may place only tasks that use such a resource. Suppose it is
        // guaranteed only disk, and the task needs disk only for a new volume. The task then passes only if that volume
        // is counted.
        if check_quota(request.shape.amounts_with_new_volumes()).is_ok() {
            return self.place_on(0..self.nodes.len(), request, rules);
        }
        // The quota denies even one task, but using reserved resources costs no quota.
        let nodes = self.nodes_with_reservations().iter().copied();
        self.place_on(nodes, request, rules).map_err(|_| shortage)
    }

    /// Like [`Self::place`], but only on `nodes`.
    pub(crate) fn place_on(
        &self,
        nodes: impl Iterator<Item = NodeIndex>,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Result<Placement, Shortage> {
        self.place_ranked(nodes, request, rules, |_, rank| rank)
    }

    /// Like [`Self::place_on`], but `order` gives the sort key of a node from its index and usual
    /// rank.
    pub(crate) fn place_ranked<R: Ord + Copy>(
        &self,
        nodes: impl Iterator<Item = NodeIndex>,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
        order: impl Fn(NodeIndex, NodeRank) -> R,
    ) -> Result<Placement, Shortage> {
        let candidates: Vec<NodeIndex> =
            self.candidate_nodes(nodes, request.shape, rules).collect();
        let mut progress = PlacementProgress::new(self, request, rules);
        // The cause to report if too few tasks fit. `fit_next_task` overwrites it whenever a quota denies a task.
        let mut shortage = Shortage::Agents;
        // The candidates, best first. The queue discards nodes on which a task does not fit, so that later tasks do not
        // try them again. `None` means that the next iteration builds it from all candidates.
        let mut queue = None;
        while progress.tasks.len() < request.wanted {
            let rank =
                |node_index: NodeIndex| order(node_index, progress.rank_for_next_task(node_index));
            let try_node =
                |node_index: NodeIndex| progress.fit_next_task(node_index, &mut shortage);
            let ranked_nodes =
                queue.get_or_insert_with(|| NodeQueue::new(candidates.iter().copied(), rank));
            let best = ranked_nodes.find_best(&progress.next_shape, rank, try_node);
            let Some((node_index, task)) = best else {
                break;
            };
            if progress.needs_gang_port() {
                // This is a gang's first member, for which the queue has discarded nodes without a free port. The other
                // members can use those nodes, so they get a new queue.
                queue = None;
            }
            progress.add(node_index, task);
        }
        if progress.tasks.len() >= request.required {
            Ok(progress.tasks)
        } else {
            Err(shortage)
        }
    }

    /// Those of `nodes` on which a shape may have room.
    pub(crate) fn candidate_nodes(
        &self,
        nodes: impl Iterator<Item = NodeIndex>,
        shape: &Shape<'_>,
        rules: RoomRules<'_>,
    ) -> impl Iterator<Item = NodeIndex> {
        let amounts = shape.needs.amounts();
        nodes.filter(move |node_index| {
            let node = &self.nodes[*node_index];
            let is_available =
                node.is_in_use && (node.is_attached || rules.includes_detached_agents);
            // An app that runs on every agent has one slot on each, which is occupied until its previous instance there
            // has ended. All other work always has a free slot. Slots matter only for tasks that are to start now.
            let is_planned_for_later = rules.horizon != Horizon::Now;
            let has_slot_in_time = || is_planned_for_later || shape.has_free_slot(&node.agent.id);
            is_available && node.may_have_room(&amounts, rules.horizon) && has_slot_in_time()
        })
    }

    /// The resources that one task takes of `room` on a node. `seed` chooses among the free ports.
    pub(crate) fn fit(
        &self,
        node_index: NodeIndex,
        shape: &Shape<'_>,
        room: &Resources,
        seed: u64,
    ) -> Result<Resources, Mismatch> {
        let node = &self.nodes[node_index];
        Ok(shape.fit(node.agent, node.host, room, seed)?.total())
    }

    pub(crate) fn task_fits(
        &self,
        node_index: NodeIndex,
        shape: &Shape<'_>,
        room: &Resources,
    ) -> bool {
        let port_seed = 0;
        self.fit(node_index, shape, room, port_seed).is_ok()
    }
}
