//! The requests that delete an app or destroy a volume.
//!
//! Data is destroyed only if a request names what it removes. An app that is deleted as a side effect, such as by
//! leaving it out of its group, leaves its volumes behind.

use regency_api::short_id;
use regency_api::volumes::VolumeState;
use regency_types::TaskId;

use super::Draft;
use crate::instance::task_id;
use crate::revision::Deletion;
use crate::{Error, PathId, view};

impl Draft<'_> {
    /// Deletes an app with its volumes.
    pub(super) fn delete_app(&mut self, id: &PathId) -> Result<(), Error> {
        if let Err(unknown_app) = self.catalog.app(id, self.context.rights) {
            return self.delete_undefined_app(id, unknown_app);
        }
        self.destroys_volumes = true;
        self.delete(id)
    }

    /// Deletes what is left of an app without a definition, but keeps its volumes. If an app was created after a backup,
    /// for example, the restored cluster lacks its definition while agents still run its instances, as *orphans*.
    /// Fails with `unknown_app` if nothing is left that the caller may see.
    fn delete_undefined_app(&mut self, id: &PathId, unknown_app: Error) -> Result<(), Error> {
        let rights = self.context.rights;
        let undefined = self
            .catalog
            .services
            .get(id)
            .filter(|it| it.definition().is_none());
        // The ACLs need the identity that the app runs as, which normally comes from its definition.
        let orphan_run_as = undefined.and_then(|it| Some(it.orphans().next()?.run_as()));
        let run_as_if_backup_is_outdated = || {
            let service = undefined.filter(|it| it.backup_contradiction().is_some())?;
            service.run_as()
        };
        let run_as = orphan_run_as
            .or_else(run_as_if_backup_is_outdated)
            .filter(|it| rights.may_view(Some(it)))
            .ok_or(unknown_app)?;
        self.authorize(Some(&run_as.for_stopping()))?;
        self.authorize_and_add_to_scope(id)?;
        self.apps.insert(id.clone(), None);
        Ok(())
    }

    /// The document that records the deletion of an app, with the volumes that it destroys.
    pub(super) fn deletion(&self, id: &PathId) -> Deletion {
        let service = self
            .catalog
            .services
            .get(id)
            .filter(|_| self.destroys_volumes);
        let owned = service
            .into_iter()
            .flat_map(|it| it.volumes.values().filter(|set| it.owns_volumes(set)));
        Deletion {
            destroys: owned.map(|it| it.instance.clone()).collect(),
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
        let task = TaskId::new(task_id(&found.volume.name, first_launch))
            .map_err(|error| Error::invalid("volume", error.to_string()))?;
        self.deployment.scope.insert(app.clone());
        self.deployment.kills.insert(app.clone(), [task].into());
        self.deployment.wipes_volumes = true;
        self.deployment.is_exposed_to_clients = false;
        Ok(())
    }

    /// Adds the deletion of an app to this request. Its volumes stay, unless `destroys_volumes` is set.
    pub(super) fn delete(&mut self, id: &PathId) -> Result<(), Error> {
        if self.catalog.definition(id).is_some() {
            self.authorize_and_add_to_scope(id)?;
            self.names.remove(id.as_str());
            self.apps.insert(id.clone(), None);
        }
        self.check_write_count()
    }
}
