//! Automatic rollbacks of the upgrades of apps that ask for them.

use regency_types::{ClusterTime, DurationMs, WallTime};
use serde_json::json;

use crate::request::{Request, UpdateMode};
use crate::{Catalog, Deployment, Status};

/// The deployments that have failed, each with the request that undoes it. That needs `force`.
pub fn due(
    catalog: &Catalog,
    now: ClusterTime,
    wall: WallTime,
) -> impl Iterator<Item = (&Deployment, Request)> {
    catalog
        .running()
        .filter_map(move |it| Some((it, rollback(catalog, it, now, wall)?)))
}

fn rollback(
    catalog: &Catalog,
    deployment: &Deployment,
    now: ClusterTime,
    wall: WallTime,
) -> Option<Request> {
    let (service, before) = deployment.changes.iter().find_map(|change| {
        let service = catalog.services.get(&change.app)?;
        // A rollback has an earlier configuration, and so is never rolled back itself.
        let newest = service
            .definition()
            .filter(|it| it.config == deployment.version)?;
        let deadline = DurationMs::from_secs(newest.app.rollback_after_seconds()?.into());
        let is_late = now.since(deployment.began) >= deadline && !change.is_done(catalog);
        let is_failing =
            service.status(wall) == Status::Failing && service.counts().up_to_date == 0;
        (is_late || is_failing).then_some((service, service.version(change.before?)?))
    })?;
    // Undoing the creation of an app destroys its volumes, which only a person may decide.
    let created = deployment.changes.iter().filter(|it| it.before.is_none());
    if created
        .filter_map(|it| catalog.definition(&it.app))
        .any(|it| it.app.is_resident())
    {
        return None;
    }
    // The version before may be a broken one that this deployment was meant to correct.
    let mut earlier = service.versions().filter(|it| it.version <= before.version);
    let serving = earlier.find(|it| {
        service
            .instances()
            .any(|one| one.is_serving() && one.marks.config == it.config)
    });
    Some(
        match serving.filter(|it| it.config != before.config && deployment.changes.len() == 1) {
            Some(it) => Request::UpdateApp(
                service.id.clone(),
                json!({"version": it.version}),
                UpdateMode::Patch,
            ),
            None => Request::RollBack(deployment.id.clone()),
        },
    )
}
