//! The placement of tasks in a *trial*: a what-if copy of the cluster, which shows which machines the tasks need.
//!
//! The *nodes* of a trial are the agents and the machines that could be added. A node is *in use* if the trial counts
//! it as part of the cluster. Active agents and booting machines start out in use. Agents that the scaler is removing
//! (*leaving*) and machines that could be requested (*new*) are taken into use only when tasks need them.
//!
//! A *shape* is what one task needs of a node, and a *gang* is a set of tasks that must start together. A *pool* is a
//! top-level role, whose quota has limits and guarantees. To bound its running time, a trial has a budget of
//! *visits*, where one visit is the cost of a quick look at one node.

use regency_resources::Resources;
use regency_state::quota_amounts;

use super::{Obstacle, PendingTasks, Trial, TrialChange};
use crate::FailedAgents;
use crate::cluster::{Node, NodeIndex, NodeKind, PoolName, QuotaConsumer};
use crate::ranking::{NodeQueue, NodeRank, NodeRejection};
use crate::remaining_quota::{RemainingQuota, Shortage};
use crate::room_rules::{EnforcedQuotas, RoomRules};
use crate::shape::{Shape, quantities};

/// The cost of matching a task against a node, in visits.
const FIT_VISITS: usize = 40;
/// The further cost of each constraint whose regular expression backtracks.
const BACKTRACKING_VISITS: usize = 1_000;

/// The order of nodes in a trial, lowest first: active agents, then booting, leaving and new machines.
/// Within each kind, the nodes that are already in use go first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TrialRank {
    kind: NodeKind,
    is_out_of_use: bool,
    usual_rank: NodeRank,
}

/// The nodes that the tasks of one shape may use.
struct CandidateNodes {
    /// Those that may have room for a task, the best first.
    queue: NodeQueue<TrialRank>,
    /// Also those that are too small. Taking them into use can still cover the guarantees of other pools.
    all: Vec<NodeIndex>,
}

/// How far the placement of pending tasks has got.
pub(super) struct PlacementOutcome {
    pub(super) n_placed: usize,
    /// The obstacle for the remaining tasks, if any remain.
    pub(super) result: Result<(), Obstacle>,
}

impl<'a> Trial<'a> {
    /// Places as many tasks as possible on the nodes that are `is_usable`, gangs as a whole.
    ///
    /// # Errors
    /// The reason why the rest has no room.
    pub fn place(
        &mut self,
        tasks: &PendingTasks<'a>,
        is_usable: impl Fn(&Node<'_>) -> bool,
    ) -> Result<(), Obstacle> {
        self.mark_claims_to_respect(tasks);
        let mut shapes = tasks.shapes.clone();
        match tasks.predecessor {
            None => self.place_shapes(tasks, &mut shapes, &is_usable).result,
            // An instance that stops before its successor starts leaves its room to that successor.
            Some(task) => self.all_or_none(|trial| {
                trial.vacate(task);
                trial.place_shapes(tasks, &mut shapes, &is_usable).result
            }),
        }
    }

    /// Marks the waiting claims whose resources `tasks` must leave alone in their own pool, by setting
    /// `is_first_in_pool`. A *waiting claim* keeps resources for an app, or a run of a job, that cannot start yet.
    ///
    /// Tasks may use the claim of their own app or job, and an app may also use that of a run.
    fn mark_claims_to_respect(&mut self, tasks: &PendingTasks<'a>) {
        self.cluster.mark_claims_ahead_of(&tasks.owner);
        for claim in self.cluster.waiting_claims.values_mut() {
            // The call above recognizes the tasks' own claim only if the owners are equal. That misses jobs: in a trial
            // their tasks are owned by the job, whereas the claim is owned by one of its runs.
            if claim.owner.app_or_job() == tasks.owner {
                claim.is_first_in_pool = false;
            }
        }
    }

    /// `shapes` has one shape for each role in which the tasks may run. Places as many as fit in the first role, then
    /// in the next, and records each task in its shape.
    pub(super) fn place_shapes(
        &mut self,
        tasks: &PendingTasks<'a>,
        shapes: &mut [Shape<'a>],
        is_usable: &dyn Fn(&Node<'_>) -> bool,
    ) -> PlacementOutcome {
        let mut n_placed = 0;
        // Each role may meet a different obstacle, and the greatest is reported: `PoolLimit` < `NoRoom` < `Budget`. So
        // the result is `PoolLimit` only if every role is at its limit, and `Budget` if any search was cut short.
        let mut greatest_obstacle = Obstacle::PoolLimit;
        for shape in shapes {
            // Building the queue of a role looks at every node, which costs one visit each.
            let Some(visits_left) = self.visits_left.checked_sub(self.cluster.nodes.len()) else {
                return PlacementOutcome {
                    n_placed,
                    result: Err(Obstacle::Budget),
                };
            };
            self.visits_left = visits_left;
            let mut candidates = self.find_candidates(tasks, shape, is_usable);
            while n_placed + tasks.gang_size <= tasks.count {
                if let Err(obstacle) = self.place_gang(tasks, shape, &mut candidates) {
                    greatest_obstacle = greatest_obstacle.max(obstacle);
                    break;
                }
                n_placed += tasks.gang_size;
            }
        }
        let result = if n_placed == tasks.count {
            Ok(())
        } else {
            Err(greatest_obstacle)
        };
        PlacementOutcome { n_placed, result }
    }

    fn find_candidates(
        &self,
        tasks: &PendingTasks<'a>,
        shape: &Shape<'a>,
        is_usable: &dyn Fn(&Node<'_>) -> bool,
    ) -> CandidateNodes {
        let nodes = &self.cluster.nodes;
        let all: Vec<NodeIndex> = (0..nodes.len())
            .filter(|node_index| is_usable(&nodes[*node_index]))
            .collect();
        let amounts = shape.needs.amounts();
        let horizon = room_rules(tasks).horizon;
        let large_enough = all
            .iter()
            .copied()
            .filter(|node_index| nodes[*node_index].may_have_room(&amounts, horizon));
        let queue = NodeQueue::new(large_enough, |node_index| {
            trial_rank(&nodes[node_index], shape)
        });
        CandidateNodes { queue, all }
    }

    /// Places all members of one gang, or none. An independent task is a gang of one.
    fn place_gang(
        &mut self,
        tasks: &PendingTasks<'a>,
        shape: &mut Shape<'a>,
        candidates: &mut CandidateNodes,
    ) -> Result<(), Obstacle> {
        self.all_or_none(|trial| {
            for _ in 0..tasks.gang_size {
                trial.place_one(tasks, shape, candidates)?;
            }
            Ok(())
        })
    }

    /// Places one task on the best candidate, and takes that node into use if necessary.
    fn place_one(
        &mut self,
        tasks: &PendingTasks<'a>,
        shape: &mut Shape<'a>,
        candidates: &mut CandidateNodes,
    ) -> Result<(), Obstacle> {
        let rules = room_rules(tasks);
        // No task that a trial places is expected to end, so even that of a job is booked like an instance of an app.
        let consumer = QuotaConsumer::app(shape.role());
        self.cluster.load_account(consumer.pool);
        let (node_index, resources) = self.search_node(shape, &mut candidates.queue, rules)?;
        self.set_in_use(node_index, true);
        self.add_machines_for_guarantees(consumer.pool, rules, &resources, &candidates.all)?;
        let node = &mut self.cluster.nodes[node_index];
        node.n_placed += 1;
        shape.record_placed_task(node.agent, node.host, &resources);
        self.cluster.count_as_used(consumer, node_index, &resources);
        if tasks.may_borrow_guarantees {
            self.cluster.count_as_preemptible(consumer.pool, &resources);
            let change = TrialChange::CountedAsPreemptible(consumer.pool, resources.clone());
            self.undo_log.push(change);
        }
        self.undo_log
            .push(TrialChange::Placed(consumer, node_index, resources));
        Ok(())
    }

    /// The best node of `queue` for one task, and the task's resources there. The search costs visits.
    fn search_node(
        &mut self,
        shape: &Shape<'a>,
        queue: &mut NodeQueue<TrialRank>,
        rules: RoomRules<'_>,
    ) -> Result<(NodeIndex, Resources), Obstacle> {
        let pool = PoolName::from_role(shape.role());
        let cluster = &self.cluster;
        // Of the quotas, only the limits of the task's own pool count here. If the task takes what is guaranteed to
        // other pools, `add_machines_for_guarantees` makes up for it.
        let within_limits = RoomRules {
            quota: EnforcedQuotas::Limits,
            ..rules
        };
        let limits = RemainingQuota::new(cluster, pool, within_limits);
        // This estimate counts the whole task against the limits, and so excludes nodes cheaply.
        let is_at_limit = limits
            .check(&quantities(shape.amounts_with_new_volumes()))
            .is_err();

        // Try the nodes, best first, while the budget lasts.
        let mut n_nodes_tried = 0;
        let visits_per_node = fit_visits(shape);
        let try_node = |node_index: NodeIndex| {
            // A pool at its limit can still use reserved resources.
            if is_at_limit && !cluster.nodes[node_index].has_reservations() {
                return Err(NodeRejection::Quota);
            }
            if n_nodes_tried * visits_per_node > self.visits_left {
                return Err(NodeRejection::WorkBudgetSpent);
            }
            n_nodes_tried += 1;
            self.fit_within_limits(node_index, shape, rules, &limits)
        };
        let best = queue.find_best(
            shape,
            |node_index| trial_rank(&cluster.nodes[node_index], shape),
            try_node,
        );

        // Charge the search to the budget. Besides the nodes tried, each task has a cost that grows with the number of
        // pools, because the check of guarantees reads the account of each pool.
        let setup_visits = FIT_VISITS + cluster.accounts.len();
        self.spend_visits(setup_visits + n_nodes_tried * visits_per_node)?;
        let obstacle = if is_at_limit {
            Obstacle::PoolLimit
        } else {
            Obstacle::NoRoom
        };
        best.ok_or(obstacle)
    }

    /// The resources that one task would get on a node, if its pool may take exactly those.
    fn fit_within_limits(
        &self,
        node_index: NodeIndex,
        shape: &Shape<'a>,
        rules: RoomRules<'_>,
        limits: &RemainingQuota,
    ) -> Result<Resources, NodeRejection> {
        let pool = PoolName::from_role(shape.role());
        let room = self.cluster.usable_room(node_index, pool, rules);
        // The seed only chooses among the free ports. A trial launches nothing, so any choice will do.
        let port_seed = 0;
        let resources = self.cluster.fit(node_index, shape, &room, port_seed)?;
        limits
            .check(&quota_amounts(&resources))
            .map_err(|_| NodeRejection::Quota)?;
        Ok(resources)
    }

    /// Takes `usable_nodes` into use until a task with these resources no longer cuts into the
    /// guarantees of other pools.
    fn add_machines_for_guarantees(
        &mut self,
        pool: PoolName<'a>,
        rules: RoomRules<'_>,
        resources: &Resources,
        usable_nodes: &[NodeIndex],
    ) -> Result<(), Obstacle> {
        while let Err(Shortage::Guarantees(name)) =
            RemainingQuota::new(&self.cluster, pool, rules).check(&quota_amounts(resources))
        {
            let nodes = &self.cluster.nodes;
            let adds_resource = |node_index: &NodeIndex| {
                let node = &nodes[*node_index];
                !node.is_in_use && !node.agent.total.scalar(&name).is_zero()
            };
            let next = usable_nodes
                .iter()
                .copied()
                .filter(adds_resource)
                .min_by_key(|node_index| nodes[*node_index].kind);
            self.set_in_use(next.ok_or(Obstacle::NoRoom)?, true);
        }
        Ok(())
    }
}

/// The cost of matching one task of a shape against a node, in visits.
pub(super) fn fit_visits(shape: &Shape<'_>) -> usize {
    let constraints = shape.needs.demand.constraints;
    let n_backtracking = constraints.iter().filter(|it| it.backtracks()).count();
    FIT_VISITS + shape.ports.len() + constraints.len() + n_backtracking * BACKTRACKING_VISITS
}

/// The rules that say which resources the tasks may count on. A trial launches nothing, so it also counts the
/// resources that a task would have to wait for, such as those of agents that have yet to connect to the leader.
pub(super) fn room_rules(tasks: &PendingTasks<'_>) -> RoomRules<'static> {
    RoomRules {
        may_borrow_guarantees: tasks.may_borrow_guarantees,
        ..RoomRules::default().for_waiting()
    }
}

fn trial_rank(node: &Node<'_>, shape: &Shape<'_>) -> TrialRank {
    TrialRank {
        kind: node.kind,
        is_out_of_use: !node.is_in_use,
        usual_rank: NodeRank::new(node, shape, FailedAgents::NONE),
    }
}
