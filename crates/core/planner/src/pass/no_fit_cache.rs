//! A cache of the tasks that fit no agent.
//!
//! A *lane* is a queue of waiting apps or runs, its *demands*, whose tasks have the same *shape*: they need the same of
//! an agent. A *node* is the planner's model of an agent. A [`Horizon`] is the time for which room is planned: now,
//! soon, or after all jobs have ended. A later horizon has more room, so a shape that does not fit then does not fit
//! earlier.
//!
//! Each pass of the planner fills a new cache. It *carries over* an entry of the previous cache if the task fits none
//! of the nodes that have changed since then. Otherwise every pass would have to try all waiting work on every node.
//!
//! There are two ways to carry entries over. `carry_over_by_amounts` compares only scalar amounts such as cpus and
//! memory, which lets the pass drop a lane cheaply. `carry_over_by_shape` makes the full test for the lanes that
//! remain.

use std::collections::{BTreeMap, BTreeSet};

use super::lane::LaneState;
use crate::cluster::{Cluster, Horizon, Node, NodeIndex};
use crate::demand::Lane;
use crate::shape::Shape;

/// The digest of a lane (a hash of what its tasks need), and the index of one of its roles.
type ShapeKey = (u128, usize);

/// For each shape, the latest horizon at which no agent has room for one task, even if quotas and
/// claims (room that is kept for other work) are ignored.
#[derive(Debug, Default)]
pub(crate) struct NoFitCache(BTreeMap<ShapeKey, Horizon>);

#[derive(PartialEq, Eq)]
pub(super) enum FitVerdict {
    MayFit,
    FitsNowhere,
}

impl NoFitCache {
    /// Carries over the entries of a lane by its scalar amounts alone, without building its shape. The
    /// verdict is `FitsNowhere` only if that holds at `horizon` in all roles of the lane.
    pub(super) fn carry_over_by_amounts(
        &mut self,
        previous: &Self,
        lane: &Lane<'_>,
        horizon: Horizon,
        changed_nodes: &[&Node<'_>],
    ) -> FitVerdict {
        for role_index in 0..lane.roles.len() {
            let key = (lane.shape_digest, role_index);
            let Some(cached_horizon) = previous.0.get(&key).copied() else {
                return FitVerdict::MayFit;
            };
            // An entry for an earlier horizon proves nothing: a task that does not fit now may still fit later.
            if cached_horizon < horizon {
                return FitVerdict::MayFit;
            }
            let may_fit = changed_nodes
                .iter()
                .any(|node| node.may_have_room(&lane.amounts, cached_horizon));
            if may_fit {
                return FitVerdict::MayFit;
            }
            self.0.insert(key, cached_horizon);
        }
        FitVerdict::FitsNowhere
    }

    /// For each of the lane's `open_roles`, the roles in which it still competes in this pass, carries over the entry
    /// if the shape fits none of the changed nodes. Also sets `fits_nowhere_at` of that role.
    pub(super) fn carry_over_by_shape<'a>(
        &mut self,
        previous: &Self,
        lane: &mut LaneState<'a>,
        cluster: &Cluster<'a>,
        changed_nodes: &BTreeSet<NodeIndex>,
    ) {
        for index in 0..lane.open_roles.len() {
            let role = lane.open_roles[index].role;
            let key = key(lane, role);
            let Some(horizon) = previous.0.get(&key).copied() else {
                continue;
            };
            let may_have_room = |node_index: &NodeIndex| {
                cluster.nodes[*node_index].may_have_room(&lane.amounts, horizon)
            };
            let mut nodes = changed_nodes
                .iter()
                .copied()
                .filter(may_have_room)
                .peekable();
            // The shape is built only if a changed node passes the cheap test of `may_have_room`. It leaves out the
            // instances that are planned but not yet launched, because the key of the entry does not cover them.
            let fits_changed_node = nodes.peek().is_some()
                && lane
                    .shape_without_planned_tasks(role)
                    .is_some_and(|shape| fits_any(cluster, nodes, &shape, horizon));
            if !fits_changed_node {
                self.0.insert(key, horizon);
                lane.open_roles[index].fits_nowhere_at = Some(horizon);
            }
        }
    }

    /// Tries one task of the lane on all nodes, and adds an entry if it fits none.
    pub(super) fn insert_if_fits_nowhere<'a>(
        &mut self,
        lane: &mut LaneState<'a>,
        role: &str,
        cluster: &Cluster<'a>,
        horizon: Horizon,
    ) {
        let key = key(lane, role);
        // Two things affect the fit but are not part of the key: tasks that are planned but not launched,
        // and a predecessor, the instance to be replaced.
        let key_determines_fit = !lane.has_planned_tasks && lane.predecessor().is_none();
        let has_task_to_place = lane.current_demand.is_some();
        let is_cacheable = key_determines_fit && has_task_to_place;
        if !is_cacheable {
            return;
        }
        let may_have_room = |node_index: &NodeIndex| {
            cluster.nodes[*node_index].may_have_room(&lane.amounts, horizon)
        };
        let nodes = (0..cluster.nodes.len()).filter(may_have_room);
        let Some(open_role) = lane.open_roles.iter_mut().find(|it| it.role == role) else {
            return;
        };
        let is_recorded = open_role
            .fits_nowhere_at
            .is_some_and(|recorded| recorded >= horizon);
        if !is_recorded
            && let Some(shape) = &open_role.shape
            && !fits_any(cluster, nodes, shape, horizon)
        {
            self.0.insert(key, horizon);
            open_role.fits_nowhere_at = Some(horizon);
        }
    }
}

fn key(lane: &LaneState<'_>, role: &str) -> ShapeKey {
    let index = lane.roles.iter().position(|it| it == role);
    (lane.shape_digest, index.unwrap_or_default())
}

/// Whether one task fits on any of `nodes`, ignoring quotas. Room that other work has claimed counts as free:
/// `room_with_claims` is the unclaimed room plus the claimed room.
fn fits_any(
    cluster: &Cluster<'_>,
    mut nodes: impl Iterator<Item = NodeIndex>,
    shape: &Shape<'_>,
    horizon: Horizon,
) -> bool {
    nodes.any(|node_index| {
        let node = &cluster.nodes[node_index];
        let accepts_tasks = node.is_in_use;
        accepts_tasks && cluster.task_fits(node_index, shape, &node.room_with_claims(horizon))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Site, Work};

    #[test]
    fn a_demand_that_is_too_large_costs_nothing_until_an_agent_has_room() {
        let mut site = Site::new(&["cpus:2", "cpus:2"]);
        site.want(Work::run("large", 3, 1));
        site.settle();
        let n_shapes = site.n_shapes_built.get();
        site.want(Work::run("small", 1, 1));
        site.settle();
        assert_eq!(
            site.n_shapes_built.get(),
            n_shapes + 1,
            "only that of small"
        );
        site.add_agent("cpus:3");
        site.settle();
        assert_eq!(site.running(), json!({"large": 1, "small": 1}));
    }
}
