//! The tasks that the masters publish, with one index for each way in which they are looked up.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Serialize, Serializer};

use super::Task;
use super::index::NameIndex;
use super::tags::TagIndex;
use super::task_by_id::TaskById;

/// Cloned in constant time. `insert` and `remove` keep all fields consistent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tasks {
    /// Every task, by the id of its framework and then by its own id.
    by_framework: OrdMap<String, OrdSet<TaskById>>,
    /// The tasks that belong to an app, by the id of the app.
    pub(crate) by_app: NameIndex<Arc<Task>>,
    /// The key is a DNS name that is derived from the task's name, such as `web`. A task may have several.
    pub(crate) by_dns_name: NameIndex<Arc<Task>>,
    /// The key is the suffix that distinguishes tasks of the same name, such as `xe7ac-s1` in `web-xe7ac-s1`.
    pub(crate) by_instance_tag: TagIndex,
    /// The number of endpoints of all tasks together.
    pub(crate) n_endpoints: usize,
}

impl Tasks {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.by_framework
            .values()
            .flatten()
            .map(|TaskById(task)| task)
    }

    pub(crate) fn in_framework(&self, framework: &str) -> impl Iterator<Item = &Arc<Task>> {
        self.by_framework
            .get(framework)
            .into_iter()
            .flatten()
            .map(|TaskById(task)| task)
    }

    pub(super) fn get(&self, framework: &str, id: &str) -> Option<&Arc<Task>> {
        self.by_framework
            .get(framework)?
            .get(id)
            .map(|TaskById(task)| task)
    }

    /// Adds a task, in place of any that has the same framework and id.
    pub(super) fn insert(&mut self, task: &Arc<Task>) {
        let framework = &task.spec.framework;
        let is_already_inserted = self
            .get(framework, &task.id)
            .is_some_and(|existing| Arc::ptr_eq(existing, task));
        if is_already_inserted {
            return;
        }
        self.remove(framework, &task.id);
        let framework_tasks = self.by_framework.entry(framework.clone()).or_default();
        framework_tasks.insert(TaskById(Arc::clone(task)));
        self.by_instance_tag.insert(task);
        if let Some(app) = &task.spec.app {
            self.by_app.insert(app, Arc::clone(task));
        }
        for name in task.own_dns_names() {
            self.by_dns_name.insert(&name, Arc::clone(task));
        }
        self.n_endpoints += task.endpoints.len();
    }

    pub(super) fn remove(&mut self, framework: &str, id: &str) {
        let Some(framework_tasks) = self.by_framework.get_mut(framework) else {
            return;
        };
        let Some(TaskById(task)) = framework_tasks.remove(id) else {
            return;
        };
        if framework_tasks.is_empty() {
            self.by_framework.remove(framework);
        }
        self.by_instance_tag.remove(&task);
        if let Some(app) = &task.spec.app {
            self.by_app.remove(app, &task);
        }
        for name in task.own_dns_names() {
            self.by_dns_name.remove(&name, &task);
        }
        self.n_endpoints -= task.endpoints.len();
    }
}

/// Serializes the endpoints of all tasks as one flat array, the form in which the masters publish them.
impl Serialize for Tasks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().flat_map(|task| task.published_endpoints()))
    }
}
