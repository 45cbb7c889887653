//! The claim of the names of external volumes by the apps of a request, and the request that releases a name.

use std::collections::BTreeMap;

use regency_state::DocumentWrite;

use super::Draft;
use crate::app::App;
use crate::document::DocumentKey;
use crate::volume::VolumeOwner;
use crate::{Error, PathId, RunAs};

impl Draft<'_> {
    /// Checks that each app of the request may have its external volumes, and returns the writes of new owners.
    pub(super) fn claim_external_volumes(&self) -> Result<Vec<DocumentWrite>, Error> {
        let mut claimed: BTreeMap<&String, &App> = BTreeMap::new();
        let mut writes = Vec::new();
        for app in self.apps.values().flatten().map(|it| &it.app) {
            for (_, volume) in app.external_volumes() {
                let name = &volume.name;
                // The scaling of a group reads no definition, and so has not been validated.
                if app.instances > 1 {
                    let message = format!(
                        "got {} for {}, expected 0 or 1 with the external volume '{name}'",
                        app.instances, app.id
                    );
                    return Err(Error::invalid("/instances", message));
                }
                if let Some(first) = claimed.insert(name, app) {
                    return Err(Error::Conflict(format!(
                        "{} and {} both have the external volume '{name}', which only one app may use",
                        first.id, app.id
                    )));
                }
                let stored = self.catalog.definition(&app.id);
                let only_stops = app.instances == 0
                    && stored.is_some_and(|it| it.app.external_volume(name).is_some());
                match self.check_owner(app, name) {
                    // After a restore, the volume of a stored app may be another's.
                    Err(_) if only_stops => continue,
                    checked => checked?,
                }
                let owner = VolumeOwner::from_app(app);
                if self
                    .catalog
                    .volume_owners
                    .get(name)
                    .and_then(Option::as_ref)
                    != Some(&owner)
                {
                    let key = DocumentKey::VolumeOwner(name.clone());
                    writes.push(key.put(
                        &self.catalog.state,
                        &owner,
                        self.context.rights.principal(),
                    ));
                }
            }
        }
        Ok(writes)
    }

    fn check_owner(&self, app: &App, name: &String) -> Result<(), Error> {
        let refusal = |owner: String| {
            Err(Error::Conflict(format!(
                "{} cannot have the external volume '{name}', which belongs to {owner}; once that no longer uses it, 'regency volume release {name}' frees the name",
                app.id
            )))
        };
        match self.catalog.volume_owners.get(name) {
            Some(None) => refusal("an app whose record is unreadable".to_owned()),
            Some(Some(owner)) => {
                // Another team may create an app under the id of one that was removed.
                let may_act_as_owner = self.context.rights.authorize(Some(&owner.run_as())).is_ok();
                if owner.app == app.id && may_act_as_owner {
                    return Ok(());
                }
                refusal(self.describe_app(&owner.app, &owner.run_as()))
            }
            // After a restore, the engine may not have recorded the owner yet.
            None => match self
                .catalog
                .external_volume_users(name)
                .find(|it| *it.app() != app.id)
            {
                Some(user) => refusal(self.describe_app(user.app(), &user.run_as())),
                None => Ok(()),
            },
        }
    }

    fn describe_app(&self, id: &PathId, run_as: &RunAs) -> String {
        match self.context.rights.may_view(Some(run_as)) {
            true => id.to_string(),
            false => "an app that you may not see".to_owned(),
        }
    }

    /// Frees the name of an external volume that nothing uses. Its data stays with its driver.
    pub(super) fn release_volume(&mut self, name: &String) -> Result<(), Error> {
        let catalog = self.catalog;
        let unknown = || Error::unknown("External volume", name);
        let owner = catalog
            .volume_owners
            .get(name)
            .ok_or_else(unknown)?
            .as_ref();
        let run_as = owner.map(VolumeOwner::run_as);
        if !self.context.rights.may_view(run_as.as_ref()) {
            return Err(unknown());
        }
        self.authorize(run_as.as_ref())?;
        if let Some(owner) = owner.filter(|it| catalog.defines_external_volume(it, name)) {
            return Err(Error::Conflict(format!(
                "{} has the external volume '{name}'; remove it from that app, or remove the app",
                owner.app
            )));
        }
        if let Some(user) = catalog.external_volume_users(name).next() {
            return Err(Error::Conflict(format!(
                "an instance on {} still has the external volume '{name}'; wait for its end",
                user.hostname()
            )));
        }
        let removal = DocumentKey::VolumeOwner(name.clone()).remove(&catalog.state);
        self.other_writes.push(removal);
        self.deployment.is_exposed_to_clients = false;
        Ok(())
    }
}
