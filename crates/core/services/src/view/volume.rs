//! The list of all persistent volumes, and what a request does to those of an app.
//!
//! All volumes of one instance (a `VolumeSet`) are listed as one volume. A volume is *idle* if no task uses it, an
//! *orphan* if no app owns it, and *lost* if it disappeared although no request destroyed it.
//! A volume is *adoptable* if an app with the same id as its former owner is about to take it over; until then it is
//! listed as an orphan. An instance is *wiped* if a running deployment kills it and destroys its volumes.

use std::collections::BTreeSet;

use regency_api::volumes::{ExternalVolume, Volume, VolumeChanges, VolumeList, VolumeState};
use regency_resources::{Resources, Value};
use regency_state::State;
use regency_state::model::Agent;

use crate::volume::{Ownership, VolumeOwner, VolumeSet, WipedInstances};
use crate::{Catalog, Rights, RunAs, Service};

/// A volume that was created for an app, which may since have been deleted.
pub(crate) struct AppVolume<'a> {
    pub(crate) service: &'a Service,
    /// The identity that last had the volume. If it is unknown, only a reader of all users' tasks sees the volume.
    pub(crate) run_as: Option<RunAs>,
    pub(crate) volume: Volume,
}

/// The volumes that the reader may see. For a volume of another framework, the reader must be allowed to see both the
/// tasks of all users and the volume's role.
#[must_use]
pub fn list(
    catalog: &Catalog,
    state: &State,
    rights: &dyn Rights,
    may_view_role: &dyn Fn(&str) -> bool,
) -> VolumeList {
    let mut volumes: Vec<_> = app_volumes(catalog, rights)
        .into_iter()
        .map(|it| it.volume)
        .collect();
    // `None` asks for the right to see the tasks of all users.
    if rights.may_view(None) {
        let others = state.agents().flat_map(|agent| framework_volumes(agent));
        volumes.extend(others.filter(|it| may_view_role(&it.role)));
    }
    VolumeList {
        volumes,
        external: external_volumes(catalog, rights),
    }
}

fn external_volumes(catalog: &Catalog, rights: &dyn Rights) -> Vec<ExternalVolume> {
    let owners = catalog.volume_owners.iter();
    let visible = owners
        .filter(|(_, owner)| rights.may_view(owner.as_ref().map(VolumeOwner::run_as).as_ref()));
    let volumes = visible.map(|(name, owner)| ExternalVolume {
        name: name.clone(),
        app: owner.as_ref().map(|it| it.app.to_string()),
        role: owner.as_ref().map(|it| it.role.clone()),
        is_defined: owner
            .as_ref()
            .is_some_and(|it| catalog.defines_external_volume(it, name)),
        hostname: catalog
            .external_volume_users(name)
            .next()
            .map(|it| it.hostname().to_owned()),
    });
    volumes.collect()
}

/// The volumes of apps that the reader may see, including lost ones.
pub(crate) fn app_volumes<'a>(catalog: &'a Catalog, rights: &dyn Rights) -> Vec<AppVolume<'a>> {
    let wiped = catalog.wiped_instances();
    let mut all = Vec::new();
    for service in catalog.services.values() {
        let idle: BTreeSet<_> = service.idle_volumes().map(|it| &it.instance).collect();
        for (set, ownership) in service.volume_ownership(&wiped) {
            let volume = Volume {
                name: set.instance.clone(),
                app: Some(service.id.to_string()),
                role: set.role.clone(),
                agent_id: Some(set.agent.to_string()),
                hostname: set.hostname.clone(),
                size_mib: set.resources.scalar("disk").to_f64(),
                state: match ownership {
                    Ownership::Owned => VolumeState::Owned,
                    Ownership::Adoptable | Ownership::Orphan => VolumeState::Orphan,
                    Ownership::ToBeDestroyed => VolumeState::Destroying,
                },
                is_in_use: !idle.contains(&set.instance),
            };
            all.push(AppVolume {
                service,
                run_as: service.volume_run_as(set),
                volume,
            });
        }
        // A lost volume that has come back is idle, and was listed above.
        let lost = service.ledger.lost.iter();
        let still_lost = lost.filter(|it| !idle.contains(&it.instance));
        all.extend(still_lost.map(|it| lost_volume(service, &it.instance, &it.hostname)));
    }
    all.retain(|it| rights.may_view(it.run_as.as_ref()));
    all
}

fn lost_volume<'a>(service: &'a Service, instance: &str, hostname: &str) -> AppVolume<'a> {
    let volume = Volume {
        name: instance.to_owned(),
        app: Some(service.id.to_string()),
        role: service
            .definition()
            .map(|it| it.app.role.clone())
            .unwrap_or_default(),
        hostname: hostname.to_owned(),
        state: VolumeState::Lost,
        ..Volume::default()
    };
    AppVolume {
        service,
        // Seeing a volume, like stopping its app, needs no right to the app's secrets.
        run_as: service.run_as().map(RunAs::for_stopping),
        volume,
    }
}

/// The persistent volumes on an agent that belong to no app.
fn framework_volumes(agent: &Agent) -> Vec<Volume> {
    let of_apps = VolumeSet::all_on(agent).fold(Resources::new(), |sum, set| sum + &set.resources);
    let others = agent.checkpointed.saturating_sub(&of_apps);
    let volumes = others.iter().filter_map(|(key, value)| {
        let Value::Scalar(size) = value else {
            return None;
        };
        Some(Volume {
            name: key.disk.as_ref()?.persistence.as_ref()?.id.clone(),
            app: None,
            role: key.reserved_role()?.to_owned(),
            agent_id: Some(agent.id.to_string()),
            hostname: agent.spec.hostname.clone(),
            size_mib: size.to_f64(),
            state: VolumeState::Owned,
            is_in_use: agent.allocated.iter().any(|(used, _)| used == key),
        })
    });
    volumes.collect()
}

/// What the engine will do with the volumes of an app, in the catalog after a request.
pub(super) fn changes(
    service: &Service,
    wiped: &WipedInstances<'_>,
    rights: &dyn Rights,
) -> VolumeChanges {
    let mut changes = VolumeChanges::default();
    for (set, ownership) in service.volume_ownership(wiped) {
        let list = match ownership {
            Ownership::ToBeDestroyed => &mut changes.destroyed,
            Ownership::Adoptable => &mut changes.adopted,
            // An orphan may be left from another user's app that had the same id.
            Ownership::Orphan if rights.may_view(service.volume_run_as(set).as_ref()) => {
                &mut changes.orphaned
            }
            Ownership::Orphan | Ownership::Owned => continue,
        };
        list.push(set.describe());
    }
    changes
}
