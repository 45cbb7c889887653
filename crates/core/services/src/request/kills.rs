//! The request that kills tasks of apps.
//!
//! The kills are stored in the request's deployment, and the engine carries them out. To *wipe* an instance also
//! destroys its persistent volumes.

use std::collections::BTreeMap;

use regency_types::TaskId;
use regency_workload::json::deserialize_with_path;
use serde::Deserialize;

use super::{Draft, KillMode, TaskSelection};
use crate::instance::instance_of;
use crate::{Error, PathId, Service};

impl Draft<'_> {
    pub(super) fn kill(&mut self, tasks: &TaskSelection, mode: KillMode) -> Result<(), Error> {
        for (app, task) in self.select(tasks, mode)? {
            let service = &self.catalog.services[&app];
            let mut sets = service
                .volumes
                .values()
                .filter(|it| it.instance == instance_of(&task));
            if mode == KillMode::Wipe
                && service.knows_volume(instance_of(&task))
                && !sets.any(|it| service.owns(it))
            {
                return Err(Error::Conflict(format!(
                    "the volume of {task} does not belong to app {app}; see 'regency volume list'"
                )));
            }
            self.record.kills.entry(app).or_default().insert(task);
        }
        // Clients see a kill as a deployment only if it scales the app.
        self.record.listed = mode == KillMode::Scale;
        self.record.wipe = mode == KillMode::Wipe;
        for (id, tasks) in self.record.kills.clone() {
            self.claim(&id)?;
            if mode == KillMode::Scale {
                let (service, definition) = self.catalog.app(&id, self.context.rights)?;
                let killed = service
                    .instances()
                    .filter(|it| it.is_active() && tasks.contains(it.id()));
                let app = &definition.app;
                self.scale(app, app.instances.saturating_sub(killed.count() as u32))?;
            }
        }
        Ok(())
    }

    /// The selected tasks, each with its app. Wiping an app also selects its instances that have volumes and no task.
    fn select(
        &self,
        tasks: &TaskSelection,
        mode: KillMode,
    ) -> Result<Vec<(PathId, TaskId)>, Error> {
        #[derive(Deserialize)]
        struct Listed {
            ids: Vec<TaskId>,
        }
        let catalog = self.catalog;
        let rights = self.context.rights;
        let wipe = mode == KillMode::Wipe;
        let existing_task = |service: &Service, task: &TaskId| {
            let instance = service.instances.get(task);
            let has_task = instance.is_some_and(|it| it.is_present() || it.is_active());
            let has_idle_volume = || {
                service
                    .idle_volumes()
                    .any(|set| set.instance == instance_of(task))
            };
            (has_task || has_idle_volume()).then(|| (service.id.clone(), task.clone()))
        };
        Ok(match tasks {
            TaskSelection::OfApp(id, host) => {
                let (service, _) = catalog.app(id, rights)?;
                let is_selected_host =
                    |name: &str| host.as_ref().is_none_or(|it| it == "*" || it == name);
                let running = service
                    .instances()
                    .filter(|it| is_selected_host(it.hostname()));
                let idle = service
                    .idle_volumes()
                    .filter(|it| wipe && service.owns(it) && is_selected_host(&it.hostname));
                let idle = idle.filter_map(|it| TaskId::new(it.task_id()).ok());
                let tasks = running.map(|it| it.id().clone()).chain(idle);
                tasks.map(|task| (id.clone(), task)).collect()
            }
            TaskSelection::One(id, task) => {
                let (service, _) = catalog.app(id, rights)?;
                let found = TaskId::new(task.as_str())
                    .ok()
                    .and_then(|it| existing_task(service, &it));
                vec![found.ok_or_else(|| Error::unknown("Task", task))?]
            }
            TaskSelection::Listed(body) => {
                // An instance without a task is found by its volumes.
                let volume_owners: BTreeMap<&str, _> = catalog
                    .services
                    .values()
                    .flat_map(|service| {
                        let sets = service.volumes.values();
                        sets.map(move |set| (set.instance.as_str(), service))
                    })
                    .collect();
                let found = deserialize_with_path::<Listed>(body)?
                    .ids
                    .into_iter()
                    .filter_map(|task| match catalog.instances.get(&task) {
                        Some(instance) => Some((instance.app().clone(), task)),
                        None => {
                            let owner = volume_owners
                                .get(instance_of(&task))
                                .filter(|it| it.volumes_of(&task).is_some())?;
                            existing_task(owner, &task)
                        }
                    });
                found
                    .filter(|(app, _)| catalog.app(app, rights).is_ok())
                    .collect()
            }
        })
    }
}
