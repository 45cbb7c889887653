//! The requests that delete or prune apps, or destroy a volume.
//!
//! The leader collects the changes of one request in a `Draft`, and then stores them together with a deployment that
//! carries them out.
//!
//! Data is destroyed only if a request names what it removes. An app that is deleted as a side effect, such as by
//! leaving it out of its group, leaves its volumes behind.

use regency_api::short_id;
use regency_api::volumes::VolumeState;
use regency_types::TaskId;
use regency_workload::application::check_member;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Draft;
use crate::instance::task_id;
use crate::revision::Deletion;
use crate::{Error, PathId, view};

/// Apps that the files of their application no longer define.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PrunedApps {
    /// The application to which all of them must still belong.
    pub application: String,
    /// Their ids. One that no longer exists is skipped.
    pub apps: Vec<PathId>,
}

impl Draft<'_> {
    pub(super) fn prune(&mut self, pruned: &PrunedApps) -> Result<(), Error> {
        let catalog = self.catalog;
        for id in pruned
            .apps
            .iter()
            .filter(|id| catalog.definition(id).is_some())
        {
            self.delete(id)?;
            check_member(id, catalog.application_of(id), &pruned.application)?;
        }
        Ok(())
    }

    /// Deletes an app with its volumes.
    pub(super) fn delete_app(&mut self, id: &PathId) -> Result<(), Error> {
        if let Err(unknown_app) = self.catalog.app(id, self.context.rights) {
            return self.delete_undefined_app(id, unknown_app);
        }
        self.destroys_volumes = true;
        self.delete(id)
    }

    /// Deletes what is left of an app without a definition, but keeps its volumes. There are two cases, both of which
    /// can follow the restore of a backup:
    ///
    /// - The app has *orphans*: active instances that no stored deletion applies to. For example, the app was created
    ///   after the backup was taken. The same holds while the guards of ended orphans keep their paths closed.
    /// - The backup has the app as deleted, so its earlier instances are not orphans. But the reports of the agents
    ///   contradict the backup, for example because the deletion was rolled back later. The app is then *held*: it is
    ///   left alone until a user defines or deletes it again.
    ///
    /// Fails with `unknown_app` if neither case applies, or if the caller may not see the app.
    fn delete_undefined_app(&mut self, id: &PathId, unknown_app: Error) -> Result<(), Error> {
        let rights = self.context.rights;
        let undefined_app = self
            .catalog
            .services
            .get(id)
            .filter(|it| it.definition().is_none());
        // The ACLs need the identity that the app runs as, which normally comes from its definition. Here it is taken
        // from one of the orphans.
        let orphan_run_as =
            undefined_app.and_then(|it| Some(it.orphans().next().or(it.ended_guard())?.run_as()));
        // For a held app without orphans, the ACLs check the identity that the app last ran as.
        let held_app_run_as = || {
            let service = undefined_app.filter(|it| it.backup_contradiction().is_some())?;
            service.run_as()
        };
        let run_as = orphan_run_as
            .or_else(held_app_run_as)
            .filter(|it| rights.may_view(Some(it)))
            .ok_or(unknown_app)?;
        self.authorize(Some(&run_as.for_stopping()))?;
        // The check above covers one identity. Instances can differ in theirs, so this call checks each of them.
        self.authorize_and_add_to_scope(id)?;
        // An entry without a definition records the deletion.
        self.apps.insert(id.clone(), None);
        Ok(())
    }

    /// The document that records the deletion of an app, with the volumes that it destroys.
    pub(super) fn deletion(&self, id: &PathId) -> Deletion {
        // This is `None` if the request keeps the data, so that the deletion lists no volumes.
        let app_losing_volumes = self
            .catalog
            .services
            .get(id)
            .filter(|_| self.destroys_volumes);
        let destroyed_volumes = app_losing_volumes.into_iter().flat_map(|app| {
            app.volumes
                .values()
                .filter(|volumes| app.owns_volumes(volumes))
        });
        Deletion {
            destroys: destroyed_volumes.map(|it| it.instance.clone()).collect(),
            keeps_data: !self.destroys_volumes,
        }
    }

    /// Destroys the volume with this name, unless an instance uses it.
    pub(super) fn destroy_volume(&mut self, name: &str) -> Result<(), Error> {
        let mut named = view::volume::app_volumes(self.catalog, self.context.rights);
        named.retain(|it| it.volume.has_name(name));
        let found = match &named[..] {
            [] => return Err(Error::unknown("Volume", name)),
            [found] => found,
            _ => {
                return Err(Error::Conflict(format!(
                    "{} volumes have the name '{name}'; see 'regency volume list --json'",
                    named.len()
                )));
            }
        };
        self.authorize(found.run_as.as_ref())?;
        let app = &found.service.id;
        if found.volume.is_in_use {
            let remedy = match found.volume.state {
                VolumeState::Destroying => "it is destroyed when that has ended".to_owned(),
                _ if found.service.definition().is_none() => {
                    format!("stop that first, with 'regency service remove {app}'")
                }
                _ => format!(
                    "'regency service wipe {app} {}' ends both",
                    short_id::task(name)
                ),
            };
            return Err(Error::Conflict(format!(
                "an instance uses the volume {name}; {remedy}"
            )));
        }
        // Volumes are destroyed by a deployment that kills their instance with `wipes_volumes`. Its list of kills takes
        // task ids, but only the instance's id within them selects the volumes, so any launch number will do.
        let first_launch = 1;
        // A volume is named after its instance.
        let instance_id = &found.volume.name;
        let task = TaskId::new(task_id(instance_id, first_launch))
            .map_err(|error| Error::invalid("volume", error.to_string()))?;
        self.deployment.scope.insert(app.clone());
        self.deployment.kills.insert(app.clone(), [task].into());
        self.deployment.wipes_volumes = true;
        // Clients do not see this request as a deployment. It is stored as one so that the next leader can finish it.
        self.deployment.is_exposed_to_clients = false;
        Ok(())
    }

    /// Adds the deletion of an app to this request. Its volumes stay, unless `destroys_volumes` is set.
    pub(super) fn delete(&mut self, id: &PathId) -> Result<(), Error> {
        if self.catalog.definition(id).is_some() {
            self.authorize_and_add_to_scope(id)?;
            // Release the host names and routes that the app has claimed.
            self.names.remove(id.as_str());
            self.apps.insert(id.clone(), None);
        }
        self.check_write_count()
    }
}
