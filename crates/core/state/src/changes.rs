//! Differences between two states, as events for subscribers and as changed records for incremental views.
//!
//! They depend on nothing but the two states, so all masters report the same for the same entry. The maps share their
//! structure, so the cost is proportional to the change, not to the size of the state.
//!
//! A *completed* task has left `State::tasks` for its framework's bounded history, which keeps it in a compact form. A
//! *generation* tells apart the launches of one task id.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use regency_types::{AgentId, TaskState};

use crate::completed_task::compact_status;
use crate::model::{Agent, Framework, Offer, RoleConfig, Task};
use crate::state::State;

/// One change of an agent, framework or task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// An agent became registered, or a registered one changed its description.
    AgentAdded(Arc<Agent>),
    /// A framework subscribed for the first time.
    FrameworkAdded(Arc<Framework>),
    /// A framework resubscribed, disconnected, or changed its description.
    FrameworkUpdated(Arc<Framework>),
    /// A task was launched.
    TaskAdded(Arc<Task>),
    /// The state or the newest status of a task changed.
    TaskUpdated {
        /// As it was.
        before: Arc<Task>,
        /// As it is now, or as the history keeps it if it has been completed.
        after: Arc<Task>,
    },
    /// A framework ended; as it last was.
    FrameworkRemoved(Arc<Framework>),
    /// An agent is no longer registered: it is unreachable, down or removed.
    AgentRemoved(AgentId),
}

/// A record in two states. Where it came or went, one of them is absent.
#[derive(Debug)]
pub struct Difference<'a, T> {
    /// As it was.
    pub before: Option<&'a Arc<T>>,
    /// As it is.
    pub after: Option<&'a Arc<T>>,
}

// `derive` would require `T: Clone`, although only references are copied.
impl<T> Clone for Difference<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Difference<'_, T> {}

/// The records that are not the same in two maps, in the order of their keys.
pub fn differences<'a, K: Ord, T: Eq>(
    before: &'a OrdMap<K, Arc<T>>,
    after: &'a OrdMap<K, Arc<T>>,
) -> impl Iterator<Item = Difference<'a, T>> {
    before.diff(after).map(|item| {
        let (before, after) = match item {
            DiffItem::Add(_, new) => (None, Some(new)),
            DiffItem::Remove(_, old) => (Some(old), None),
            DiffItem::Update { old, new } => (Some(old.1), Some(new.1)),
        };
        Difference { before, after }
    })
}

/// Single records that differ from an earlier state.
impl State {
    /// Agents that were added, changed or removed since `before`.
    pub fn agents_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Agent>> {
        differences(&before.agents, &self.agents)
    }

    /// Frameworks that were added, changed or removed since `before`.
    pub fn frameworks_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Framework>> {
        differences(&before.frameworks, &self.frameworks)
    }

    /// Tasks that were added, changed or removed since `before`. A completed task counts as removed.
    pub fn tasks_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Task>> {
        differences(&before.tasks, &self.tasks)
    }

    /// Offers that were made or ended.
    pub fn offers_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, Offer>> {
        differences(&before.offers, &self.offers)
    }

    /// Roles whose configuration changed.
    pub fn role_configs_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, RoleConfig>> {
        differences(&before.role_configs, &self.role_configs)
    }

    /// Returns the terminal state of a task that was in an earlier state and is completed in this one, if it is still
    /// retained.
    #[must_use]
    pub fn final_state_of(&self, task: &Task) -> Option<TaskState> {
        if !self.frameworks.contains_key(&task.key.framework) {
            // What a framework still ran is killed with it.
            return Some(TaskState::Killed);
        }
        self.find_completed_task(task).map(|kept| kept.state)
    }
}

impl State {
    /// Returns the changes since `before`, an earlier state of the same cluster.
    ///
    /// They are in dependency order: owners are added before what belongs to them, and removed after it; within each
    /// kind the order is by id.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> Vec<Change> {
        let (removed_agents, added_agents): (Vec<_>, Vec<_>) = self
            .agents_since(before)
            .filter_map(agent_change)
            .partition(|change| matches!(change, Change::AgentRemoved(_)));
        let (removed_frameworks, current_frameworks): (Vec<_>, Vec<_>) = self
            .frameworks_since(before)
            .filter_map(framework_change)
            .partition(|change| matches!(change, Change::FrameworkRemoved(_)));
        let (added_tasks, updated_tasks): (Vec<_>, Vec<_>) = self
            .tasks_since(before)
            .filter_map(|task| self.task_change(task))
            .partition(|change| matches!(change, Change::TaskAdded(_)));
        let in_order = [
            added_agents,
            current_frameworks,
            added_tasks,
            updated_tasks,
            removed_frameworks,
            removed_agents,
        ];
        in_order.into_iter().flatten().collect()
    }

    fn task_change(&self, task: Difference<'_, Task>) -> Option<Change> {
        match (task.before, task.after) {
            (Some(old), Some(new)) if old.generation == new.generation => {
                has_new_state_or_status(old, new).then(|| Change::TaskUpdated {
                    before: Arc::clone(old),
                    after: Arc::clone(new),
                })
            }
            (_, Some(new)) => Some(Change::TaskAdded(Arc::clone(new))),
            (Some(old), None) => self.update_at_completion(old),
            (None, None) => None,
        }
    }

    fn update_at_completion(&self, old: &Arc<Task>) -> Option<Change> {
        let kept = self.find_completed_task(old)?;
        // Both statuses are compacted, so that compaction alone is no update.
        let is_updated =
            old.state != kept.state || compact_status(&old.status) != compact_status(&kept.status);
        is_updated.then(|| Change::TaskUpdated {
            before: Arc::clone(old),
            after: kept,
        })
    }

    /// Looks up a task of an earlier state in its framework's history of completed tasks.
    #[must_use]
    pub fn find_completed_task(&self, task: &Task) -> Option<Arc<Task>> {
        let id = &task.key.framework;
        let find_in_history = |framework: &Framework| {
            let mut newest_first = framework.completed_tasks.iter().rev();
            newest_first
                .find(|kept| kept.key == task.key && kept.generation == task.generation)
                .cloned()
        };
        if let Some(framework) = self.frameworks.get(id) {
            return find_in_history(framework.as_ref());
        }
        let removed = self
            .completed_frameworks
            .iter()
            .rev()
            .find(|removed| &removed.framework.id == id)?;
        if let Some(kept) = find_in_history(&removed.framework) {
            return Some(kept);
        }
        if task.is_terminal() {
            return None;
        }
        // The history is bounded, and has dropped the task. A task that still ran was killed with its framework.
        Some(Arc::new(Task {
            state: TaskState::Killed,
            ..task.clone()
        }))
    }
}

fn agent_change(agent: Difference<'_, Agent>) -> Option<Change> {
    let old = agent.before.filter(|agent| agent.is_registered());
    let new = agent.after.filter(|agent| agent.is_registered());
    match (old, new) {
        (Some(old), Some(new)) if old.spec == new.spec => None,
        (_, Some(new)) => Some(Change::AgentAdded(Arc::clone(new))),
        (Some(old), None) => Some(Change::AgentRemoved(old.id.clone())),
        (None, None) => None,
    }
}

fn framework_change(framework: Difference<'_, Framework>) -> Option<Change> {
    match (framework.before, framework.after) {
        (Some(old), Some(new)) => {
            let has_new_description =
                old.spec != new.spec || old.description_version != new.description_version;
            let has_subscription_changed =
                old.stream() != new.stream() || old.reregistered != new.reregistered;
            (has_new_description || has_subscription_changed)
                .then(|| Change::FrameworkUpdated(Arc::clone(new)))
        }
        (None, Some(new)) => Some(Change::FrameworkAdded(Arc::clone(new))),
        (Some(old), None) => Some(Change::FrameworkRemoved(Arc::clone(old))),
        (None, None) => None,
    }
}

fn has_new_state_or_status(old: &Task, new: &Task) -> bool {
    old.state != new.state || old.status != new.status
}

#[cfg(test)]
mod tests;
