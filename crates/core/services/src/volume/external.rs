//! The owners and users of external volumes.
//!
//! Drivers know a volume only by its name, and do not keep two machines from writing to it. So a name belongs to the
//! first app that has it, until it is released, and no instance starts while another has the volume.

use serde::{Deserialize, Serialize};

use crate::app::App;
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

    /// Why no instance of this app may start yet, if another has one of its external volumes.
    pub(crate) fn external_volume_obstacle(&self, app: &App) -> Option<String> {
        app.external_volumes().find_map(|(_, volume)| {
            let name = &volume.name;
            let host = self.external_volume_users(name).next()?.hostname();
            Some(format!(
                "an instance on {host} still has its external volume '{name}'; if that machine is off for good, run 'regency agents gone'"
            ))
        })
    }

    /// Whether the owner's newest definition names this external volume.
    pub(crate) fn defines_external_volume(&self, owner: &VolumeOwner, name: &str) -> bool {
        let definition = self.definition(&owner.app);
        definition.is_some_and(|it| it.app.external_volume(name).is_some())
    }
}
