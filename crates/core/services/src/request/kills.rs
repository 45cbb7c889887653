//! The request that kills tasks of apps.
//!
//! The `Draft`, which collects the changes of one request, records the kills in the request's deployment, and the
//! engine carries them out later. To *wipe* an instance also destroys its persistent volumes.
//!
//! Volumes outlive their task, so a request may also name an ended task whose volumes are *idle*, which means that no
//! task uses them. An app does not *own* every volume that is recorded under its id: some may be left from an earlier
//! app with that id, or be in another role. A wipe applies only to volumes that the app owns.

use std::collections::BTreeMap;

use regency_types::TaskId;
use regency_workload::json::deserialize_with_path;
use serde::Deserialize;

use super::{Draft, KillMode, TaskSelection};
use crate::instance::instance_id_of_task;
use crate::{Error, PathId, Service};

/// The body of a request that names its tasks.
#[derive(Deserialize)]
struct Listed {
    ids: Vec<TaskId>,
}

impl Draft<'_> {
    pub(super) fn kill(&mut self, tasks: &TaskSelection, mode: KillMode) -> Result<(), Error> {
        for (app, task) in self.select(tasks, mode)? {
            let service = &self.catalog.services[&app];
            if mode == KillMode::Wipe && has_only_unowned_volumes(service, &task) {
                return Err(Error::Conflict(format!(
                    "the volume of {task} does not belong to app {app}; see 'regency volume list'"
                )));
            }
            self.deployment.kills.entry(app).or_default().insert(task);
        }
        // Clients see a kill as a deployment only if it scales the app.
        self.deployment.is_exposed_to_clients = mode == KillMode::Scale;
        self.deployment.wipes_volumes = mode == KillMode::Wipe;
        for (id, tasks) in self.deployment.kills.clone() {
            self.authorize_and_add_to_scope(&id)?;
            if mode == KillMode::Scale {
                self.scale_down_by_kills(&id, |task| tasks.contains(task))?;
            }
        }
        Ok(())
    }

    /// Lowers an app's count by its killed active instances, so that they are not replaced.
    fn scale_down_by_kills(
        &mut self,
        id: &PathId,
        is_killed: impl Fn(&TaskId) -> bool,
    ) -> Result<(), Error> {
        let (service, definition) = self.catalog.app(id, self.context.rights)?;
        let killed = service
            .instances()
            .filter(|it| it.is_active() && is_killed(it.id()));
        let app = &definition.app;
        self.scale(app, app.instances.saturating_sub(killed.count() as u32))?;
        Ok(())
    }

    /// The selected tasks, each with its app.
    fn select(
        &self,
        tasks: &TaskSelection,
        mode: KillMode,
    ) -> Result<Vec<(PathId, TaskId)>, Error> {
        match tasks {
            TaskSelection::OfApp(id, host) => {
                let (service, _) = self.catalog.app(id, self.context.rights)?;
                Ok(tasks_on_host(service, host.as_deref(), mode))
            }
            TaskSelection::One(id, name) => {
                let (service, _) = self.catalog.app(id, self.context.rights)?;
                match TaskId::new(name.as_str()) {
                    Ok(task) if can_be_killed(service, &task) => Ok(vec![(id.clone(), task)]),
                    _ => Err(Error::unknown("Task", name)),
                }
            }
            TaskSelection::Listed(body) => {
                let list: Listed = deserialize_with_path(body)?;
                Ok(self.existing_tasks(list.ids))
            }
        }
    }

    /// The tasks among `ids` that exist and that the caller may see, each with its app.
    fn existing_tasks(&self, ids: Vec<TaskId>) -> Vec<(PathId, TaskId)> {
        let catalog = self.catalog;
        // An instance keeps its volumes after its task has ended. The task's id still names the instance, and so its app.
        let mut apps_by_instance = BTreeMap::new();
        for service in catalog.services.values() {
            for set in service.volumes.values() {
                apps_by_instance.insert(set.instance.as_str(), service);
            }
        }
        let mut tasks = Vec::new();
        for task in ids {
            if let Some(instance) = catalog.instances.get(&task) {
                tasks.push((instance.app().clone(), task));
            } else if let Some(service) = apps_by_instance.get(instance_id_of_task(&task)) {
                let has_volumes_in_app_role = service.volumes_of(&task).is_some();
                if has_volumes_in_app_role && can_be_killed(service, &task) {
                    tasks.push((service.id.clone(), task));
                }
            }
        }
        tasks.retain(|(app, _)| catalog.app(app, self.context.rights).is_ok());
        tasks
    }
}

/// The tasks of an app on one host, or on all for `None` and `*`. A wipe also selects instances with volumes and no task.
fn tasks_on_host(service: &Service, host: Option<&str>, mode: KillMode) -> Vec<(PathId, TaskId)> {
    let is_selected_host = |name: &str| host.is_none_or(|it| it == "*" || it == name);
    let running = service
        .instances()
        .filter(|it| is_selected_host(it.hostname()))
        .map(|it| it.id().clone());
    let idle = service
        .idle_volumes()
        .filter(|set| {
            mode == KillMode::Wipe && service.owns_volumes(set) && is_selected_host(&set.hostname)
        })
        .filter_map(|set| TaskId::new(set.task_id()).ok());
    running
        .chain(idle)
        .map(|task| (service.id.clone(), task))
        .collect()
}

/// Whether volumes are recorded for the task's instance, but the app owns none of them.
fn has_only_unowned_volumes(service: &Service, task: &TaskId) -> bool {
    let instance = instance_id_of_task(task);
    let mut sets = service
        .volumes
        .values()
        .filter(|set| set.instance == instance);
    // This includes volumes that are reserved for another role, and volumes that are recorded as lost.
    let has_recorded_volumes = service.knows_volume(instance);
    has_recorded_volumes && !sets.any(|set| service.owns_volumes(set))
}

/// Whether an app has this task, or volumes of its instance that no task uses.
fn can_be_killed(service: &Service, task: &TaskId) -> bool {
    let instance = service.instances.get(task);
    // A task that has not ended can always be killed once. The kill can be repeated only while its agent is reachable.
    let allows_first_kill = instance.is_some_and(|it| it.is_active());
    let allows_repeated_kill = instance.is_some_and(|it| it.is_live_and_reachable());
    allows_first_kill
        || allows_repeated_kill
        || service
            .idle_volumes()
            .any(|set| set.instance == instance_id_of_task(task))
}
