//! A what-if copy of the planner's model of the cluster. The `plan` command uses it to find out
//! whether more tasks would fit, and the scaler whether tasks would fit on more or fewer agents.
//!
//! A *node* is an agent, or a machine that could have one. It is *in use* if it counts as part of
//! the cluster. Changes are logged, so that they can be rolled back.
//!
//! A *shape* is what one task needs of an agent. A *gang* is a set of tasks that must start together.
//! A *pool* is a top-level role, which may have guaranteed resources and a limit.

mod guarantees;
mod placement;
mod preview;

use regency_resources::Resources;
use regency_state::model::Task;

use crate::cluster::{Cluster, Node, NodeIndex, PoolName, QuotaConsumer, VictimIndex};
use crate::owner::Owner;
use crate::shape::Shape;

/// The work budget of one trial, in visits of a node. It lasts some tenths of a second.
const VISITS_MAX: usize = 20_000_000;

/// A cluster as it would be with more tasks, or with other agents.
#[derive(Debug)]
pub struct Trial<'a> {
    cluster: Cluster<'a>,
    undo_log: Vec<TrialChange<'a>>,
    /// The nesting depth of `all_or_none`. At zero, the undo log is no longer needed.
    transaction_depth: usize,
    visits_left: usize,
    /// As what previews may preempt; `None` if they may not.
    preemptor: Option<Preemptor>,
    /// The most tasks that one preview has preempted since [`Self::preempting`] began.
    n_preempted: usize,
}

/// Work for which tasks of jobs may be killed.
#[derive(Debug, Clone, Copy)]
pub enum Preemptor {
    /// An app.
    App,
    /// A run with this priority.
    Run(u8),
}

/// A change of the model, with what is needed to undo it.
#[derive(Debug)]
enum TrialChange<'a> {
    /// The node with this index was taken into use, or out of it.
    Toggled(NodeIndex),
    /// A task got these resources on the node with this index.
    Placed(QuotaConsumer<'a>, NodeIndex, Resources),
    /// These resources of a placed task were counted as preemptible.
    CountedAsPreemptible(PoolName<'a>, Resources),
    /// The resources of this task were freed.
    Vacated(&'a Task),
    /// The resources of these victims were freed.
    Preempted(Vec<VictimIndex>),
}

/// Tasks of one shape that need room.
#[derive(Debug, Clone)]
pub struct PendingTasks<'a> {
    /// Their app, or their job as in `job train`.
    pub owner: Owner,
    /// Their shape in each role that they may run in.
    pub shapes: Vec<Shape<'a>>,
    /// Their number.
    pub count: usize,
    /// The number of tasks that must start together; 1 unless they are gangs.
    pub gang_size: usize,
    /// Whether they may use the guarantees that other pools lend.
    pub may_borrow_guarantees: bool,
    /// The instance that stops before one of them starts.
    pub predecessor: Option<&'a Task>,
}

/// The reason why tasks are left over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// Their pool is at its limit.
    PoolLimit,
    /// No node has room.
    NoRoom,
    /// The trial has used up its budget of work, so it is unknown whether they fit.
    Budget,
}

impl<'a> Trial<'a> {
    /// A trial in which nothing is placed yet. All nodes count as in use, even agents that are silent.
    #[must_use]
    pub fn new(mut cluster: Cluster<'a>) -> Self {
        for node_index in 0..cluster.nodes.len() {
            cluster.set_in_use(node_index, true);
        }
        Self {
            cluster,
            undo_log: Vec::new(),
            transaction_depth: 0,
            visits_left: VISITS_MAX,
            preemptor: None,
            n_preempted: 0,
        }
    }

    /// The agents, and then the nodes that were added.
    #[must_use]
    pub fn nodes(&self) -> &[Node<'a>] {
        &self.cluster.nodes
    }

    /// Adds a machine that could have an agent.
    pub fn add_node(&mut self, node: Node<'a>) {
        self.cluster.add_node(node);
    }

    /// Sets the group of each agent: the set of machines, if any, in which the scaler adds and removes it.
    pub fn set_groups(&mut self, group_of: impl Fn(&Node<'a>) -> Option<&'a str>) {
        for node in &mut self.cluster.nodes {
            node.group = group_of(node);
        }
    }

    /// Takes a node into use, or out of it.
    pub fn set_in_use(&mut self, node_index: usize, is_in_use: bool) {
        if self.cluster.nodes[node_index].is_in_use != is_in_use {
            self.cluster.set_in_use(node_index, is_in_use);
            self.undo_log.push(TrialChange::Toggled(node_index));
        }
    }

    /// Frees the room of a task that would be stopped.
    pub fn vacate(&mut self, task: &'a Task) {
        self.cluster.count_as_ending(task);
        self.undo_log.push(TrialChange::Vacated(task));
    }

    /// Keeps the changes of `change` only if it succeeds.
    ///
    /// # Errors
    /// That of `change`.
    pub fn all_or_none<E>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<(), E>,
    ) -> Result<(), E> {
        let n_earlier_changes = self.undo_log.len();
        self.transaction_depth += 1;
        let result = change(self);
        if result.is_err() {
            let new_changes = self.undo_log.split_off(n_earlier_changes);
            for logged in new_changes.into_iter().rev() {
                self.undo(logged);
            }
        }
        self.transaction_depth -= 1;
        if self.transaction_depth == 0 {
            self.undo_log.clear();
        }
        result
    }

    fn undo(&mut self, change: TrialChange<'a>) {
        let cluster = &mut self.cluster;
        match change {
            TrialChange::Toggled(node_index) => {
                cluster.set_in_use(node_index, !cluster.nodes[node_index].is_in_use)
            }
            TrialChange::CountedAsPreemptible(pool, resources) => {
                cluster.undo_count_as_preemptible(pool, &resources)
            }
            TrialChange::Preempted(victims) => cluster.undo_kills(&victims),
            TrialChange::Vacated(task) => cluster.count_as_running(task),
            TrialChange::Placed(consumer, node_index, resources) => {
                cluster.count_as_unused(consumer, node_index, &resources);
                cluster.nodes[node_index].n_placed -= 1;
            }
        }
    }

    /// Deducts visits from the work budget, and fails if it does not cover them.
    fn spend_visits(&mut self, visits: usize) -> Result<(), Obstacle> {
        if visits > self.visits_left {
            self.visits_left = 0;
            return Err(Obstacle::Budget);
        }
        self.visits_left -= visits;
        Ok(())
    }
}
