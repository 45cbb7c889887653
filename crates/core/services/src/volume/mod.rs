//! The persistent volumes of app instances. The labels of their reservations name app and instance.

mod external;
mod last_use;
mod ledger;
mod ownership;

use std::collections::BTreeMap;

use regency_api::short_id;
use regency_resources::{
    DiskInfo, Milli, Persistence, Reservation, ResourceKey, Resources, Value, Volume, VolumeMode,
};
use regency_state::model::Agent;
use regency_types::AgentId;

pub(crate) use self::external::VolumeOwner;
pub(crate) use self::last_use::VolumeUse;
pub(crate) use self::ledger::VolumeLedger;
pub(crate) use self::ownership::{Ownership, WipedInstances};
use crate::app::App;
use crate::instance::task_id;
use crate::{Definition, PathId, Version};

// The keys of a reservation's labels.
const APP: &str = "regency.service.app";
const CREATED: &str = "regency.service.created";
const INSTANCE: &str = "regency.service.instance";
const USER: &str = "regency.service.user";

/// The persistent volumes of one instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VolumeSet {
    pub(crate) app: PathId,
    /// The version at which the app was created.
    pub(crate) created: Version,
    pub(crate) instance: String,
    /// The user of the app at that time. Releases before 0.4.0 did not label it.
    user: Option<String>,
    /// Whether somebody else reserved it and copied the labels. Regency's own reservations for apps have no principal.
    is_reserved_by_other_principal: bool,
    pub(crate) agent: AgentId,
    pub(crate) hostname: String,
    pub(crate) role: String,
    pub(crate) resources: Resources,
}

impl VolumeSet {
    /// Returns the volume sets on an agent.
    pub(crate) fn all_on(agent: &Agent) -> impl Iterator<Item = Self> {
        let mut sets = BTreeMap::new();
        for (key, value) in agent.checkpointed.iter() {
            if let Some(reservation) = key.reservations.last()
                && let Some(empty) = Self::labelled(reservation, agent)
            {
                let set = sets.entry(reservation).or_insert(empty);
                set.resources.insert(key.clone(), value.clone());
            }
        }
        sets.into_values()
    }

    /// The set that the labels of a reservation describe, still without resources. `None` if they are not an app's.
    fn labelled(reservation: &Reservation, agent: &Agent) -> Option<Self> {
        let label = |name| {
            let (_, value) = reservation.labels.iter().find(|(key, _)| key == name)?;
            value.as_deref()
        };
        Some(Self {
            app: PathId::new(label(APP)?).ok()?,
            created: label(CREATED)?.parse().ok()?,
            instance: label(INSTANCE)?.to_owned(),
            user: label(USER).map(str::to_owned),
            is_reserved_by_other_principal: reservation.principal.is_some(),
            agent: agent.id.clone(),
            hostname: agent.spec.hostname.clone(),
            role: reservation.role.clone(),
            resources: Resources::new(),
        })
    }

    /// The id under which its instance is listed while it has no task: that of its first launch.
    pub(crate) fn task_id(&self) -> String {
        task_id(&self.instance, 1)
    }

    /// Its key in `Service::volumes`: the role and the instance.
    pub(crate) fn key(&self) -> (String, String) {
        (self.role.clone(), self.instance.clone())
    }

    /// Its short name and its host, for messages.
    pub(crate) fn describe(&self) -> String {
        format!("{} on {}", short_id::task(&self.instance), self.hostname)
    }

    /// False if only its reservation is left.
    pub(crate) fn has_data(&self) -> bool {
        self.resources
            .iter()
            .any(|(key, _)| key.is_persistent_volume())
    }

    /// Whether it has the role, paths and sizes that an app asks for.
    pub(crate) fn has_layout_of(&self, app: &App) -> bool {
        let size_at = |path: &str| {
            let mounted = self.resources.filter(|it| {
                let volume = it.key.disk.as_ref().and_then(|disk| disk.volume.as_ref());
                volume.is_some_and(|volume| volume.container_path == path)
            });
            mounted.scalar("disk")
        };
        self.role == app.role
            && self.resources.iter().count() == app.persistent_volumes().count()
            && app
                .persistent_volumes()
                .all(|(path, size)| size_at(path) == Milli::from_units(size.into()))
    }
}

/// The volumes of a new instance, to be made of `disk`.
pub(crate) fn new_volumes(
    definition: &Definition,
    instance: &str,
    disk: &ResourceKey,
) -> Resources {
    let app = &definition.app;
    let labels = [
        (APP, app.id.to_string()),
        (CREATED, definition.created.to_string()),
        (INSTANCE, instance.to_owned()),
        (USER, app.run_as().user),
    ];
    let mut reserved = disk.clone();
    reserved.reservations.push(Reservation {
        labels: labels
            .map(|(key, value)| (key.to_owned(), Some(value)))
            .into(),
        ..Reservation::dynamic(&app.role, None)
    });
    let volume = |position: usize, path: &str, size: u32| {
        let disk = DiskInfo {
            persistence: Some(Persistence {
                id: format!("{instance}.{position}"),
                principal: None,
            }),
            volume: Some(Volume {
                container_path: path.to_owned(),
                host_path: None,
                mode: VolumeMode::ReadWrite,
            }),
            source: None,
        };
        let key = ResourceKey {
            disk: Some(Box::new(disk)),
            ..reserved.clone()
        };
        (key, Value::units(size.into()))
    };
    app.persistent_volumes()
        .enumerate()
        .map(|(position, (path, size))| volume(position, path, size))
        .collect()
}
