//! The ranking of nodes (agents) for a task, which goes to the best-ranked node on which it fits.
//!
//! A *shape* is what one task needs of a node. An *agent group* is a set of machines that the scaler
//! adds and removes; the agents outside such groups are *permanent*.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use regency_workload::fit::Mismatch;

use crate::cluster::{Node, NodeIndex};
use crate::shape::Shape;

/// The ids of the agents on which an app or a run has failed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailedAgents<'a> {
    /// That of the last failure.
    pub last: Option<&'a str>,
    /// Those on which it fails before its command begins, each with how often in a row. They may lack something that it
    /// needs, such as a share.
    pub before_command: BTreeMap<&'a str, u32>,
}

impl FailedAgents<'_> {
    pub(crate) const NONE: &'static FailedAgents<'static> = &FailedAgents {
        last: None,
        before_command: BTreeMap::new(),
    };
}

/// The rank of a node for one task. The fields are compared in order, and the lowest rank is best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeRank {
    /// How often in a row the same app or run has failed on the node before its command began.
    n_failed_launches: u32,
    /// With `hostname:GROUP_BY`, the number of the app's instances on the node. With GROUP_BY on
    /// another field, such as the rack, 1 if the node's rack has an instance and otherwise 0: the
    /// constraint only balances racks that have one, so the ranking must prefer empty racks.
    group_by_crowding: usize,
    /// The node has GPUs that the task does not need.
    wastes_gpus: bool,
    /// The task replaces an instance on an agent that is being emptied, and the node is an empty one
    /// of an agent group. Moving there would undo the scale-in.
    undoes_scale_in: bool,
    /// The instances of the same app on the node.
    pub(crate) n_app_instances: usize,
    /// The same app or run has just failed on the node.
    has_just_failed_here: bool,
    crowding: Crowding,
}

/// The number of tasks on a node. All permanent agents rank before those of agent groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Crowding {
    /// The emptiest is best.
    Permanent(usize),
    /// The fullest is best, so that the rest of the group becomes empty and can be removed.
    InAgentGroup(Reverse<usize>),
}

impl NodeRank {
    /// Ranks a node.
    pub(crate) fn new(node: &Node<'_>, shape: &Shape<'_>, failed_on: &FailedAgents<'_>) -> Self {
        Self::with_unbooked_tasks(node, shape, failed_on, 0)
    }

    /// Ranks a node on which the placement in progress has put `n_unbooked` tasks, which `node` does not count yet.
    pub(crate) fn with_unbooked_tasks(
        node: &Node<'_>,
        shape: &Shape<'_>,
        failed_on: &FailedAgents<'_>,
        n_unbooked: usize,
    ) -> Self {
        let n_tasks = node.n_tasks() + n_unbooked;
        let n_app_instances = shape.n_instances_on(&node.agent.id);
        Self {
            n_failed_launches: failed_on
                .before_command
                .get(node.agent.id.as_str())
                .copied()
                .unwrap_or(0),
            group_by_crowding: if shape.is_spread_over_hosts() {
                n_app_instances
            } else {
                shape.needs.n_tasks_in_same_groups(node.host).min(1)
            },
            wastes_gpus: node.has_gpus && !shape.needs_gpus(),
            undoes_scale_in: shape.is_moving
                && node.group.is_some()
                && n_unbooked == 0
                && node.is_empty(),
            n_app_instances,
            has_just_failed_here: failed_on.last == Some(node.agent.id.as_str()),
            crowding: match node.group {
                None => Crowding::Permanent(n_tasks),
                Some(_) => Crowding::InAgentGroup(Reverse(n_tasks)),
            },
        }
    }

    /// The rank without its last rule, the number of tasks on the node.
    pub(crate) const fn without_crowding(self) -> Self {
        Self {
            crowding: Crowding::Permanent(0),
            ..self
        }
    }
}

/// Why a node does not get a task.
pub(crate) enum NodeRejection {
    Mismatch(Mismatch),
    Quota,
    NoGangPort,
    WorkBudgetSpent,
}

impl From<Mismatch> for NodeRejection {
    fn from(mismatch: Mismatch) -> Self {
        Self::Mismatch(mismatch)
    }
}

/// The nodes that a shape may still fit, the best first. A node that fails is dropped for good, so
/// the queue is valid only while no room is freed.
#[derive(Debug)]
pub(crate) struct NodeQueue<R> {
    /// The rank and the index of each node.
    heap: BinaryHeap<Reverse<(R, NodeIndex)>>,
    /// The nodes that failed only for now: GROUP_BY may admit them once a task is placed elsewhere.
    deferred: Vec<Reverse<(R, NodeIndex)>>,
}

impl<R: Ord + Copy> NodeQueue<R> {
    pub(crate) fn new(
        nodes: impl Iterator<Item = NodeIndex>,
        rank: impl Fn(NodeIndex) -> R,
    ) -> Self {
        Self {
            heap: nodes
                .map(|node_index| Reverse((rank(node_index), node_index)))
                .collect(),
            deferred: Vec::new(),
        }
    }

    /// The best node that `try_node` accepts, with its result. Better nodes that it rejects are
    /// dropped.
    pub(crate) fn find_best<T>(
        &mut self,
        shape: &Shape<'_>,
        rank: impl Fn(NodeIndex) -> R,
        mut try_node: impl FnMut(NodeIndex) -> Result<T, NodeRejection>,
    ) -> Option<(NodeIndex, T)> {
        while let Some(entry @ Reverse((queued_rank, node_index))) = self.heap.pop() {
            // A task that was placed since the node was queued may have changed its rank.
            let current_rank = rank(node_index);
            if current_rank != queued_rank {
                self.heap.push(Reverse((current_rank, node_index)));
                continue;
            }
            match try_node(node_index) {
                Ok(result) => {
                    // The node stays queued, because it may hold further tasks.
                    self.heap.push(entry);
                    self.heap.extend(self.deferred.drain(..));
                    return Some((node_index, result));
                }
                Err(NodeRejection::Mismatch(mismatch)) if shape.may_admit_later(&mismatch) => {
                    self.deferred.push(entry)
                }
                // The node is not queued again.
                Err(_) => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use regency_workload::constraint::Constraint;
    use serde_json::json;

    use crate::fixture::{Site, Work};

    #[test]
    fn instances_are_spread_and_avoid_gpus() {
        let mut site = Site::new(&["cpus:4;gpus:1", "cpus:4", "cpus:4"]);
        site.want(Work::app("web", 1, 3));
        site.settle();
        assert_eq!(site.tasks_by_agent("web"), json!([0, 2, 1]));
    }

    #[test]
    fn runs_fill_permanent_agents_evenly_and_are_then_packed_in_a_group() {
        let mut site = Site::new(&["cpus:4 group", "cpus:4 group", "cpus:1", "cpus:1"]);
        site.want(Work::run("array", 1, 5));
        site.settle();
        assert_eq!(site.tasks_by_agent("array"), json!([3, 0, 1, 1]));
    }

    #[test]
    fn work_avoids_the_agent_on_which_it_has_just_failed() {
        let mut site = Site::new(&["cpus:4", "cpus:4"]);
        site.want(Work {
            failed_on: Some(site.agent(0)),
            ..Work::run("retry", 1, 1)
        });
        site.settle();
        assert_eq!(site.tasks_by_agent("retry"), json!([0, 1]));
    }

    #[test]
    fn agents_on_which_work_did_not_launch_get_only_what_fits_nowhere_else() {
        let mut site = Site::new(&["cpus:4", "cpus:4", "cpus:3"]);
        site.want(Work {
            failed_to_launch_on: vec![site.agent(0), site.agent(1)],
            ..Work::app("web", 1, 4)
        });
        site.settle();
        assert_eq!(site.tasks_by_agent("web"), json!([1, 0, 3]));
    }

    #[test]
    fn a_constraint_spreads_instances_over_agents_with_gpus_too() {
        let mut site = Site::new(&["cpus:4;gpus:1", "cpus:4"]);
        let words = ["hostname", "GROUP_BY"].map(str::to_owned);
        site.want(Work {
            constraints: vec![Constraint::new(&words).unwrap()],
            ..Work::app("web", 1, 2)
        });
        site.settle();
        assert_eq!(site.tasks_by_agent("web"), json!([1, 1]));
    }
}
