//! The tasks of a table, by id, app, name and instance tag.

use std::sync::Arc;

use imbl::OrdMap;
use regency_api::endpoints::Endpoint;

use super::index::NameIndex;
use crate::labels;

/// The endpoints of one task.
#[derive(Debug)]
pub(crate) struct Task {
    /// Never empty.
    pub(crate) endpoints: Box<[Endpoint]>,
    /// See [`labels::instance_tag`].
    pub(crate) tag: String,
}

impl Task {
    /// An endpoint, for the fields that all of them share.
    pub(crate) fn info(&self) -> &Endpoint {
        &self.endpoints[0]
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.serving)
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Tasks {
    by_framework: OrdMap<String, OrdMap<Arc<str>, Arc<Task>>>,
    pub(crate) by_app: NameIndex<Arc<Task>>,
    /// By [`labels::task_names`], whether or not the task may use them.
    pub(crate) by_name: NameIndex<Arc<Task>>,
    pub(crate) by_tag: NameIndex<Arc<Task>>,
    pub(crate) n_endpoints: usize,
}

impl Tasks {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.by_framework.values().flat_map(OrdMap::values)
    }

    pub(crate) fn in_framework(&self, id: &str) -> impl Iterator<Item = &Arc<Task>> {
        self.by_framework
            .get(id)
            .into_iter()
            .flat_map(OrdMap::values)
    }

    pub(crate) fn app_endpoints<'a>(
        &'a self,
        app: &str,
    ) -> impl Iterator<Item = &'a Endpoint> + use<'a> {
        self.by_app.get(app).iter().flat_map(|task| &task.endpoints)
    }

    /// Replaces the endpoints of one task, of which there must be some. An unchanged task keeps its memory.
    pub(super) fn insert(&mut self, endpoints: Vec<Endpoint>) -> Arc<Task> {
        let info = &endpoints[0];
        let siblings = self.by_framework.get(&info.framework);
        if let Some(known) = siblings.and_then(|tasks| tasks.get(info.task.as_str()))
            && *known.endpoints == *endpoints
        {
            return Arc::clone(known);
        }
        self.remove(&info.framework, &info.task);
        let task = Arc::new(Task {
            tag: labels::instance_tag(info),
            endpoints: endpoints.into(),
        });
        let siblings = self
            .by_framework
            .entry(task.info().framework.clone())
            .or_default();
        siblings.insert(task.info().task.as_str().into(), Arc::clone(&task));
        self.update_indexes(&task, |index, key| index.insert(key, Arc::clone(&task)));
        self.n_endpoints += task.endpoints.len();
        task
    }

    pub(super) fn remove(&mut self, framework: &str, id: &str) {
        let Some(siblings) = self.by_framework.get_mut(framework) else {
            return;
        };
        let Some(task) = siblings.remove(id) else {
            return;
        };
        if siblings.is_empty() {
            self.by_framework.remove(framework);
        }
        self.update_indexes(&task, |index, key| index.remove(key, &task));
        self.n_endpoints -= task.endpoints.len();
    }

    fn update_indexes(&mut self, task: &Task, update: impl Fn(&mut NameIndex<Arc<Task>>, &str)) {
        update(&mut self.by_tag, &task.tag);
        if let Some(app) = &task.info().app {
            update(&mut self.by_app, app);
        }
        for name in labels::task_names(task.info()) {
            update(&mut self.by_name, &name);
        }
    }
}
