//! The changes of apps, field by field: those that a request would make, and those between the versions of one.

use regency_api::plan::{AppVersion, ChangePlan, FieldChange, VersionList};
use regency_workload::framework::SERVICES;
use regency_workload::preview::{FitPreview, field_changes};
use serde_json::json;

use crate::fit::AppRequirements;
use crate::{AcceptedRoles, Catalog, Definition, Deployment, Instance, Rights, RunAs, Service};

fn differences(before: &Definition, after: &Definition) -> Vec<FieldChange> {
    field_changes(&json!(before.app), &json!(after.app))
}

/// The versions of an app that the reader may see.
#[must_use]
pub fn versions(catalog: &Catalog, service: &Service, rights: &dyn Rights) -> VersionList {
    let ended = SERVICES
        .current(&catalog.state)
        .into_iter()
        .flat_map(|it| &it.completed_tasks);
    let crashed: Vec<_> = ended
        .filter_map(|it| Instance::new(it, Default::default()))
        .filter(|it| *it.app() == service.id && it.has_crashed())
        .collect();
    let all: Vec<_> = service
        .versions()
        .filter(|it| rights.may_view(Some(&it.app.run_as())))
        .collect();
    // Instances count for the newest of the versions that share their configuration.
    let position = |one: &Instance| all.iter().position(|it| it.config == one.marks.config);
    let versions = all.iter().enumerate().map(|(n, it)| AppVersion {
        version: it.version.to_string(),
        number: service.version_number(it.version).unwrap_or_default(),
        outcome: service.outcome(it.version, catalog.state.wall()),
        author: it.author.clone(),
        rollback_reason: it.rollback_reason.clone(),
        serving: service
            .instances()
            .filter(|one| one.is_serving() && position(one) == Some(n))
            .count(),
        crashed: crashed
            .iter()
            .filter(|one| position(one) == Some(n))
            .count(),
        fields: all.get(n + 1).map(|before| differences(before, it)),
    });
    VersionList {
        versions: versions.collect(),
    }
}

/// The effect of a deployment that leads from `before` to `after`. Its apps are placed in the order of its steps.
#[must_use]
pub fn changes(
    [before, after]: [&Catalog; 2],
    deployment: &Deployment,
    rights: &dyn Rights,
    default_roles: AcceptedRoles,
    region: Option<&str>,
    check_launch: &dyn Fn(&RunAs) -> Result<(), String>,
) -> Vec<ChangePlan> {
    let (mut preview, mut all) = (FitPreview::new(&after.state, &after.hosts), Vec::new());
    let wiped = after.wiped_instances();
    for service in deployment
        .changes
        .iter()
        .filter_map(|it| after.services.get(&it.app))
    {
        let (old, new) = (before.definition(&service.id), service.definition());
        let active = service.instances().filter(|it| it.is_active());
        let (mut kept, mut stopped): (Vec<_>, Vec<_>) =
            active.partition(|it| new.is_some_and(|new| new.config == it.marks.config));
        let wanted = new.map_or(0, |it| it.app.instances as usize);
        stopped.extend(kept.drain(wanted.min(kept.len())..));
        let mut plan = ChangePlan {
            id: service.id.to_string(),
            action: new
                .map_or("remove", |_| old.map_or("create", |_| "update"))
                .to_owned(),
            version: Some(before.version_number(&service.id)),
            fields: old
                .filter(|it| rights.may_view(Some(&it.app.run_as())))
                .zip(new)
                .map(|(old, new)| differences(old, new))
                .unwrap_or_default(),
            starts: wanted - kept.len(),
            stops: stopped.len(),
            obstacle: None,
            volumes: super::volume::changes(service, &wiped, rights),
        };
        let n_volumes = plan.volumes.adopted.len()
            + service
                .volumes
                .values()
                .filter(|it| service.owns(it))
                .count();
        let pending = |count| {
            let needs = AppRequirements::beside(after, new?, default_roles, region, |_| true);
            Some(
                needs
                    .with_new_volumes(wanted.saturating_sub(n_volumes))
                    .into_pending(count),
            )
        };
        let stops_none_first = new
            .is_some_and(|it| kept.len() + stopped.len() <= it.app.capacity().healthy_min)
            && stopped.iter().all(|it| it.passes_checks());
        let first_step = pending(1)
            .filter(|_| plan.starts > 0 && plan.stops > 0 && stops_none_first)
            .and_then(|it| preview.probe(&it));
        stopped.iter().for_each(|it| preview.release(&it.task));
        let unsupported = new.and_then(|it| it.app.unsupported()).map(str::to_owned);
        let refusal = unsupported
            .or_else(|| check_launch(&new.filter(|_| plan.starts > 0)?.app.run_as()).err());
        plan.obstacle = refusal.or_else(|| preview.place(&pending(plan.starts)?)).or_else(|| {
            Some(format!("no new instance fits beside the old ones, which minimumHealthCapacity keeps: {}", first_step?))
        });
        all.push(plan);
    }
    let wiped_apps = deployment.kills.iter().filter(|_| deployment.wipe);
    all.extend(wiped_apps.filter_map(|(id, tasks)| {
        let service = after.services.get(id)?;
        let n_running = tasks
            .iter()
            .filter(|it| service.instances.contains_key(*it))
            .count();
        Some(ChangePlan {
            id: id.to_string(),
            action: "update".to_owned(),
            starts: n_running,
            stops: n_running,
            volumes: super::volume::changes(service, &wiped, rights),
            ..ChangePlan::default()
        })
    }));
    all
}
