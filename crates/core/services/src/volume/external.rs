//! The owners and users of external volumes.
//!
//! Drivers know a volume only by its name, and do not keep two machines from writing to it. So a name belongs to the
//! first app that has it, until it is released, and no instance starts while another has the volume.

use std::collections::BTreeMap;

use regency_state::DocumentWrite;
use serde::{Deserialize, Serialize};

use crate::app::App;
use crate::document::DocumentKey;
use crate::{Catalog, Instance, PathId, RunAs};

/// The app that the name of an external volume belongs to. It outlasts the app, so that no other team gets the data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeOwner {
    pub(crate) app: PathId,
    user: String,
    pub(crate) role: String,
}

impl VolumeOwner {
    pub(crate) fn from_app(app: &App) -> Self {
        Self {
            app: app.id.clone(),
            user: app.run_as().user,
            role: app.role.clone(),
        }
    }

    fn from_instance(instance: &Instance) -> Self {
        Self {
            app: instance.app().clone(),
            user: instance.run_as().user,
            role: instance.task.role.clone(),
        }
    }

    pub(crate) fn run_as(&self) -> RunAs {
        RunAs {
            user: self.user.clone(),
            roles: vec![self.role.clone()],
            has_volumes: false,
            secrets: Vec::new(),
        }
    }
}

impl Catalog {
    /// The instances that have this external volume and have not ended, also on unreachable agents.
    pub(crate) fn external_volume_users<'a>(
        &'a self,
        name: &'a String,
    ) -> impl Iterator<Item = &'a Instance> {
        let all = self
            .instances_with_external_volumes
            .iter()
            .filter_map(|id| self.instances.get(id));
        all.map(AsRef::as_ref)
            .filter(move |it| !it.task.is_terminal() && it.labels.external_volumes.contains(name))
    }

    /// Why no instance of this app may start, if an external volume of it is another app's or still in use.
    pub(crate) fn external_volume_obstacle(&self, app: &App) -> Option<String> {
        app.external_volumes().find_map(|(_, volume)| {
            let name = &volume.name;
            let owner = self.volume_owners.get(name).and_then(Option::as_ref);
            if owner.is_some_and(|it| it.app != app.id) {
                return Some(format!(
                    "its external volume '{name}' belongs to another app now; see 'regency volume list'"
                ));
            }
            let user = self.external_volume_users(name).next()?;
            let advice = match user.is_live_and_reachable() {
                true => "",
                false => "; if that machine is off for good, run 'regency agents gone'",
            };
            let host = user.hostname();
            Some(format!("an instance on {host} still has its external volume '{name}'{advice}"))
        })
    }

    /// The writes that give each external volume to the app whose instance has it. Only a restore leaves the records
    /// behind the agents.
    pub(crate) fn reported_owner_writes(&self) -> Vec<DocumentWrite> {
        let state = &self.state;
        if state.ancestors().next().is_none() {
            return Vec::new();
        }
        let instances = self.instances_with_external_volumes.iter();
        let adopted = instances
            .filter_map(|id| self.instances.get(id))
            .filter(|it| it.task.is_adopted() && !it.task.is_terminal());
        let mut writes = BTreeMap::new();
        for instance in adopted {
            for name in &instance.labels.external_volumes {
                let is_outdated = self.volume_owners.get(name).is_none_or(|record| {
                    record.as_ref().is_some_and(|owner| {
                        owner.app != *instance.app()
                            && self
                                .external_volume_users(name)
                                .all(|it| *it.app() != owner.app)
                    })
                });
                if is_outdated {
                    let key = DocumentKey::VolumeOwner(name.clone());
                    writes.insert(
                        name,
                        key.put(state, &VolumeOwner::from_instance(instance), None),
                    );
                }
            }
        }
        writes.into_values().collect()
    }

    /// Whether the owner's newest definition names this external volume.
    pub(crate) fn defines_external_volume(&self, owner: &VolumeOwner, name: &str) -> bool {
        let definition = self.definition(&owner.app);
        definition.is_some_and(|it| it.app.external_volume(name).is_some())
    }
}
