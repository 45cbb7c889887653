//! Accessors of [`State`] for tasks, and the primitives that keep their indexes consistent.
//!
//! A task is *completed* once it has ended and has no update left to acknowledge. It is *charged* to its role's
//! quota unless it has ended or is unreachable.

use std::sync::Arc;

use regency_resources::Sign;
use regency_types::{TaskKey, TaskState};

use crate::bounds;
use crate::model::{Executor, ExecutorKey, Framework, StatusRecord, Task};
use crate::state::State;

impl State {
    /// One task that is not completed.
    #[must_use]
    pub fn task(&self, key: &TaskKey) -> Option<&Arc<Task>> {
        self.tasks.get(key)
    }

    /// All tasks that are not completed, in the order of their keys.
    pub fn tasks(&self) -> impl DoubleEndedIterator<Item = &Arc<Task>> {
        self.tasks.values()
    }

    /// The tasks of a framework that are not completed.
    pub fn tasks_of(&self, framework: &Framework) -> impl Iterator<Item = &Arc<Task>> {
        let id = framework.id.clone();
        framework.tasks.iter().filter_map(move |task| {
            self.tasks.get(&TaskKey {
                framework: id.clone(),
                task: task.clone(),
            })
        })
    }

    /// The instance of an executor that a task was given to, while that runs.
    #[must_use]
    pub fn executor_of(&self, task: &Task) -> Option<&Arc<Executor>> {
        let assigned = task.executor.as_ref()?;
        let key = ExecutorKey {
            framework: task.key.framework.clone(),
            executor: assigned.executor.clone(),
        };
        self.agent(&task.agent)?
            .executors
            .get(&key)
            .filter(|executor| executor.instance == assigned.instance)
    }

    pub(crate) fn task_mut(&mut self, key: &TaskKey) -> Option<&mut Task> {
        self.tasks.get_mut(key).map(Arc::make_mut)
    }

    /// The task shares the texts of its framework's and its agent's id with their records.
    pub(crate) fn insert_task(&mut self, mut task: Task) {
        let framework = self
            .framework_mut(&task.key.framework)
            .expect("a task is launched by a known framework");
        framework.tasks.insert(task.key.task.clone());
        task.key.framework = framework.id.clone();
        let agent = self
            .agent_mut(&task.agent)
            .expect("a task is placed on a known agent");
        agent.allocated += &task.resources;
        agent.tasks.insert(task.key.clone());
        task.agent = agent.id.clone();
        if task.is_charged() {
            self.indexes.count_task(Sign::Plus, &task);
        }
        self.store_task_record(task);
    }

    /// The ids of an app's instances begin alike, so a neighbour mostly has nearly the same `TaskInfo`.
    pub(super) fn store_task_record(&mut self, mut task: Task) {
        let share = |(_, other): (_, &Arc<Task>)| task.info.relative_to(&other.info);
        let shared = self.tasks.get_prev(&task.key).and_then(share);
        if let Some(info) = shared.or_else(|| self.tasks.get_next(&task.key).and_then(share)) {
            task.info = info;
        }
        self.tasks.insert(task.key.clone(), Arc::new(task));
    }

    /// Moves a task to another state, and frees its resources if that is terminal. A task that has ended keeps its
    /// state. Returns whether the state changed.
    pub(crate) fn set_task_state(&mut self, key: &TaskKey, to: TaskState) -> bool {
        let wall = self.wall;
        let Some(task) = self.tasks.get_mut(key).map(Arc::make_mut) else {
            return false;
        };
        if task.is_terminal() || task.state == to {
            return false;
        }
        let was_charged = task.is_charged();
        task.state = to;
        match (was_charged, task.is_charged()) {
            (false, true) => self.indexes.count_task(Sign::Plus, task),
            (true, false) => self.indexes.count_task(Sign::Minus, task),
            _ => {}
        }
        task.state_before_unreachable = None;
        task.unreachable_since = None;
        if task.statuses.len() == bounds::STATUS_HISTORY_MAX {
            task.statuses.remove(0);
        }
        task.statuses.push(StatusRecord { state: to, wall });
        if to.is_terminal() {
            task.kill = None;
            let agent = task.agent.clone();
            let resources = task.resources.clone();
            self.free_allocated(&agent, &resources);
        }
        true
    }

    /// Moves a task that has ended and has nothing unacknowledged to its framework's completed
    /// ones.
    pub(crate) fn complete_task(&mut self, key: &TaskKey) {
        let Some(task) = self.tasks.remove(key) else {
            return;
        };
        debug_assert!(
            task.is_terminal() && task.unacked.is_none(),
            "{key} is not complete"
        );
        if let Some(agent) = self.agent_mut(&task.agent) {
            agent.tasks.remove(key);
            // If the launch command is still queued for the agent, it must not start the task any more.
            agent.withdraw_launch(task.launch_seq);
        }
        // From this level on, completed tasks are kept without their payload, and are also bounded in bytes.
        let is_compacted = self.feature_level() >= crate::level::FEATURE_LEVEL_SHARED_STORE;
        if let Some(framework) = self.framework_mut(&key.framework) {
            framework.tasks.remove(&key.task);
            if is_compacted {
                crate::completed_task::push_compacted(&mut framework.completed_tasks, task);
            } else {
                framework.completed_tasks.push_back(task);
            }
            while framework.completed_tasks.len() > bounds::COMPLETED_TASKS_PER_FRAMEWORK_MAX {
                framework.completed_tasks.pop_front();
            }
        }
    }
}
