//! The choice of the nodes on which an app or a run of a job waits for *room* (unused resources).
//!
//! When an app or run fits nowhere, the planner may give it a *waiting claim* on some nodes. Resources that become free
//! there are then saved up for it. Otherwise smaller tasks could keep taking them, and a large task would never start.
//! The resources that are claimed on one node are a *part* of the claim.
//!
//! The claim waits for *attempts*, the running tasks of jobs, to end. The planner knows only their timeouts, so it
//! computes each node's *ready time*: the time by which enough attempts will have timed out. It prefers the nodes that
//! are ready first. A whole claim is ready when its last node is.

use std::cmp::Reverse;

use regency_resources::{Quantities, Resources};
use regency_types::ClusterTime;

use crate::cluster::{NodeIndex, PoolName, RoomByNode, WaitingClaim};
use crate::pass::Pass;
use crate::pass::queue::LaneIndex;
use crate::placement::PlacementRequest;
use crate::room_rules::RoomRules;

/// The ready time of room that no timeout will free.
const NEVER: ClusterTime = ClusterTime(u64::MAX);
/// The ready time of room that needs no timeout to become free.
const ALREADY: ClusterTime = ClusterTime(0);

/// The order in which a new claim tries the nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeOrder {
    ReadiestFirst,
    /// The fallback if a claim on the readiest nodes would keep too much free room idle while it waits.
    ReadiestLast,
}

/// How soon a node has room for a task. The fields are compared in order; the lowest is readiest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Readiness {
    /// The time by which timeouts have made room.
    ready_time: ClusterTime,
    /// The thousandths of the task that are free already, in the resource that it lacks most.
    free_thousandths: Reverse<Option<i64>>,
    node_index: NodeIndex,
}

impl<'a> Pass<'_, 'a> {
    /// Returns the parts of a new waiting claim, by placing tasks as if all attempts had ended. `None` if the tasks do
    /// not fit even then, or nothing needs to be claimed.
    ///
    /// `lane_index` identifies the entry of the app or run in the planner's queue. The claim covers only its *required*
    /// tasks: the fewest with which it can start.
    pub(super) fn place_after_jobs(
        &self,
        lane_index: LaneIndex,
        role: &'a str,
        node_order: NodeOrder,
        may_claim_node: &dyn Fn(NodeIndex) -> bool,
    ) -> Option<RoomByNode> {
        let cluster = &self.cluster;
        let request = self.queue.lanes[lane_index]
            .placement_request(role)?
            .only_required();
        // `rules` count only the room that is available while the attempts keep running, and serve to rank the nodes.
        // `rules_after_jobs` also count the resources of the attempts, and decide where the tasks fit.
        let rules = self.room_rules(lane_index);
        let rules_after_jobs = rules.for_waiting_claim();
        let nodes =
            cluster.candidate_nodes(0..cluster.nodes.len(), request.shape, rules_after_jobs);
        let mut order: Vec<_> = nodes
            .filter(|node_index| may_claim_node(*node_index))
            .filter_map(|node_index| self.readiness(node_index, request, rules))
            .collect();
        order.sort_unstable();
        if node_order == NodeOrder::ReadiestLast {
            order.reverse();
        }
        // The position in `order` serves as the rank of a node. Nodes that are not in `order` are never looked up.
        let mut positions = vec![0; cluster.nodes.len()];
        for (position, entry) in order.iter().enumerate() {
            positions[entry.node_index] = position;
        }
        let nodes = order.iter().map(|entry| entry.node_index);
        let placement = cluster.place_ranked(nodes, request, rules_after_jobs, |node_index, _| {
            positions[node_index]
        });
        // An instance that replaces another need not claim what the old one will free.
        let parts = self.room_needed_beyond_predecessor(lane_index, &placement.ok()?);
        if parts.is_empty() { None } else { Some(parts) }
    }

    /// How soon a node has room for one task; `None` if not even after all attempts have ended.
    fn readiness(
        &self,
        node_index: NodeIndex,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Option<Readiness> {
        let cluster = &self.cluster;
        let pool = request.pool();
        let room_after_jobs = cluster.usable_room(node_index, pool, rules.for_waiting_claim());
        let task_resources = cluster
            .fit(node_index, request.shape, &room_after_jobs, request.seed)
            .ok()?;
        let free_now = Quantities::from(&cluster.usable_room(node_index, pool, rules));
        let wanted = Quantities::from(&task_resources);
        let free_thousandths = wanted
            .iter()
            .map(|(name, amount)| free_now.get(name).0.saturating_mul(1000) / amount.0);
        Some(Readiness {
            ready_time: self.ready_time(node_index, &task_resources, pool, rules),
            free_thousandths: Reverse(free_thousandths.min()),
            node_index,
        })
    }

    /// The time by which timeouts have made room on all nodes of a claim; `None` if it has no nodes.
    pub(super) fn claim_ready_time(
        &self,
        claim: &WaitingClaim,
        pool: PoolName<'_>,
        rules: RoomRules<'_>,
    ) -> Option<ClusterTime> {
        claim
            .parts
            .iter()
            .map(|(node_index, part)| self.ready_time(*node_index, part, pool, rules))
            .max()
    }

    /// The time by which the timeouts of the attempts on a node have made room for `part`.
    fn ready_time(
        &self,
        node_index: NodeIndex,
        part: &Resources,
        pool: PoolName<'_>,
        rules: RoomRules<'_>,
    ) -> ClusterTime {
        let mut room = self.cluster.usable_room(node_index, pool, rules);
        if room.contains(part) {
            return ALREADY;
        }
        let timeouts = self.cluster.attempts.timeouts.get(&node_index);
        let mut timeouts = timeouts.cloned().unwrap_or_default();
        timeouts.sort_by_key(|(time, _)| *time);
        for (time, resources) in timeouts {
            room += resources;
            if room.contains(part) {
                return time;
            }
        }
        NEVER
    }
}
