//! The tasks of jobs (*attempts*) in the planner's model, and which of them may be preempted.
//!
//! Unlike an instance of an app, an attempt is expected to end, so waiting work can count on its
//! resources. A *gang* is a run whose tasks start and are preempted together.

use std::collections::BTreeMap;

use regency_resources::{Quantities, Resources, Sign};
use regency_state::model::Task;
use regency_state::quota_amounts;
use regency_types::{AgentId, ClusterTime, DurationMs};

use super::bookings::change_amounts;
use super::{Cluster, NodeIndex, PoolName};

/// A run that has tasks.
#[derive(Debug, Default)]
pub struct ActiveRun<'a> {
    /// Its tasks that use resources.
    pub tasks: Vec<&'a Task>,
    /// Its priority in its pool.
    pub priority: u8,
    /// Whether its job allows preemption.
    pub is_preemptible: bool,
    /// Whether it is on hold because the cluster was restored from a backup. It is then not preempted:
    /// the limits and priorities of the backup may be outdated.
    pub is_held: bool,
    /// Whether its tasks are preempted together or not at all.
    pub is_gang: bool,
    /// Whether its kill grace period is short enough for waiting work to count on the room of a task
    /// that is being killed.
    pub ends_soon_when_killed: bool,
    /// The longest time of one attempt.
    pub timeout: Option<DurationMs>,
    /// The bytes that the record of a preemption adds to a log entry.
    pub record_bytes: usize,
}

/// An index into [`Attempts::victims`].
pub(crate) type VictimIndex = usize;

/// An attempt that may be preempted now, or all members of such a gang.
#[derive(Debug)]
pub(crate) struct Victim<'a> {
    /// The index of its run among the active runs.
    pub(crate) run: usize,
    pub(crate) priority: u8,
    /// The bytes that the record of its preemption adds to a log entry.
    pub(crate) record_bytes: usize,
    pub(crate) pool: PoolName<'a>,
    pub(crate) tasks: Vec<&'a Task>,
    /// The sum of its tasks, as far as it counts against quotas.
    pub(crate) amounts: Quantities,
    /// Whether the model treats its room as freed by a planned kill, which can still be undone.
    pub(crate) counts_as_killed: bool,
}

/// The summary of all attempts in the model.
#[derive(Debug, Default)]
pub(crate) struct Attempts<'a> {
    pub(crate) victims: Vec<Victim<'a>>,
    /// The least amounts that the end of an attempt frees; `None` without attempts.
    pub(crate) least_freed_by_one: Option<Quantities>,
    /// For each node, the attempts that have a timeout, with the time at which it ends them.
    pub(crate) timeouts: BTreeMap<NodeIndex, Vec<(ClusterTime, &'a Resources)>>,
    /// The sum of what runs have on nodes in use, as far as it counts against quotas.
    pub(super) on_nodes: Quantities,
    /// The attempts of preemptible runs on each agent, also on those that take no tasks.
    preemptible_by_agent: BTreeMap<&'a AgentId, Vec<&'a Task>>,
}

impl<'a> Cluster<'a> {
    /// Adds the attempts of runs to the model, and lists those that may be preempted.
    pub(crate) fn add_runs(&mut self, runs: &[ActiveRun<'a>], now: ClusterTime) {
        for (index, run) in runs.iter().enumerate() {
            let mut killable = Vec::new();
            for task in &run.tasks {
                self.add_attempt(run, task);
                if !is_ending_soon(run, task)
                    && self.has_had_min_run_time(task, now)
                    && self.can_be_killed_now(task)
                {
                    killable.push(*task);
                }
            }
            let may_be_preempted = run.is_preemptible && !run.is_held;
            if !may_be_preempted || killable.is_empty() {
                continue;
            }
            // Each task is a victim of its own, but a gang is one only if all its members can be
            // killed.
            if !run.is_gang {
                for task in killable {
                    self.add_victim(index, run, vec![task]);
                }
            } else if killable.len() == run.tasks.len() {
                self.add_victim(index, run, killable);
            }
        }
    }

    /// Lists one or more tasks of a run as one victim.
    fn add_victim(&mut self, run_index: usize, run: &ActiveRun<'a>, tasks: Vec<&'a Task>) {
        let mut amounts = Quantities::new();
        for task in &tasks {
            amounts.add_all(&quota_amounts(&task.resources));
        }
        let first_task = tasks[0];
        self.attempts.victims.push(Victim {
            run: run_index,
            priority: run.priority,
            record_bytes: run.record_bytes,
            pool: PoolName::from_role(&first_task.role),
            tasks,
            amounts,
            counts_as_killed: false,
        });
    }

    /// Whether the time has passed for which its pool protects a new task from preemption.
    fn has_had_min_run_time(&self, task: &Task, now: ClusterTime) -> bool {
        let account = self.account(PoolName::from_role(&task.role));
        now.since(task.launched) >= account.policy.min_run_time
    }

    /// Whether a kill would reach a task now, because its agent is in contact.
    fn can_be_killed_now(&self, task: &Task) -> bool {
        match self.node_index_of(&task.agent) {
            Some(node_index) => {
                self.nodes[node_index].is_in_use && self.nodes[node_index].is_attached
            }
            // The agent takes no tasks, as when it drains. A kill there frees no room, but does free
            // quota.
            None => {
                let agent = self.state.agent(&task.agent);
                agent.is_some_and(|it| it.is_registered() && it.suspect_since.is_none())
            }
        }
    }

    /// Counts the resources of an attempt as used, and records how they may become free: by a pending kill, by
    /// preemption, or by its timeout.
    fn add_attempt(&mut self, run: &ActiveRun<'a>, task: &'a Task) {
        let pool = PoolName::from_role(&task.role);
        let node_index = self.usable_node_index_of(&task.agent);
        self.change_use_by_runs(Sign::Plus, pool, node_index, &task.resources);
        let amounts = Quantities::from(&task.resources);
        if node_index.is_some() {
            let smallest = self.attempts.least_freed_by_one.take();
            self.attempts.least_freed_by_one =
                Some(smallest.map_or(amounts.clone(), |it| it.least(&amounts)));
        }
        if is_ending_soon(run, task) {
            self.count_as_ending(task);
            return;
        }
        if run.is_preemptible {
            let by_agent = &mut self.attempts.preemptible_by_agent;
            by_agent.entry(&task.agent).or_default().push(task);
        }
        let Some(node_index) = node_index else {
            // The agent takes no tasks, so neither a preemption nor a timeout would make room there.
            return;
        };
        if run.is_preemptible {
            self.count_as_preemptible(pool, &task.resources);
        }
        if let Some(timeout) = run.timeout {
            let timeouts = self.attempts.timeouts.entry(node_index).or_default();
            timeouts.push((task.launched + timeout, &task.resources));
        }
    }

    /// Counts a task of a preemptible run as one that a lender could take back. A planned task counts too. Otherwise its
    /// loan would count twice, and work that may not borrow would lose its turn to later work that may.
    pub(crate) fn count_as_preemptible(&mut self, pool: PoolName<'a>, resources: &Resources) {
        self.account_mut(pool)
            .preemptible
            .add_all(&quota_amounts(resources));
    }

    /// Undoes [`Self::count_as_preemptible`].
    pub(crate) fn undo_count_as_preemptible(&mut self, pool: PoolName<'a>, resources: &Resources) {
        let preemptible = &mut self.account_mut(pool).preemptible;
        change_amounts(preemptible, Sign::Minus, &quota_amounts(resources));
    }

    /// Follows a node into use or out of it: a lender can take room back only on a node in use.
    pub(super) fn change_preemptible_use_on(&mut self, sign: Sign, node_index: NodeIndex) {
        let agent = self.nodes[node_index].agent;
        let tasks = self.attempts.preemptible_by_agent.get(&agent.id).cloned();
        for task in tasks.unwrap_or_default() {
            let account = self.account_mut(PoolName::from_role(&task.role));
            change_amounts(
                &mut account.preemptible,
                sign,
                &quota_amounts(&task.resources),
            );
        }
    }

    /// Frees the room of victims in the model. Repeating it is harmless.
    pub(crate) fn count_as_killed(&mut self, victims: &[VictimIndex]) {
        for index in victims {
            let victim = &mut self.attempts.victims[*index];
            if victim.counts_as_killed {
                continue;
            }
            victim.counts_as_killed = true;
            let pool = victim.pool;
            for task in victim.tasks.clone() {
                self.count_as_ending(task);
                self.change_preemptible_use(Sign::Minus, pool, task);
            }
        }
    }

    /// Undoes [`Self::count_as_killed`]. Repeating it is harmless.
    pub(crate) fn undo_kills(&mut self, victims: &[VictimIndex]) {
        for index in victims {
            let victim = &mut self.attempts.victims[*index];
            if !victim.counts_as_killed {
                continue;
            }
            victim.counts_as_killed = false;
            let pool = victim.pool;
            for task in victim.tasks.clone() {
                self.count_as_running(task);
                self.change_preemptible_use(Sign::Plus, pool, task);
            }
        }
    }

    fn change_preemptible_use(&mut self, sign: Sign, pool: PoolName<'a>, task: &Task) {
        if self.usable_node_index_of(&task.agent).is_some() {
            let preemptible = &mut self.account_mut(pool).preemptible;
            change_amounts(preemptible, sign, &quota_amounts(&task.resources));
        }
    }
}

fn is_ending_soon(run: &ActiveRun<'_>, task: &Task) -> bool {
    task.kill.is_some() && run.ends_soon_when_killed
}
