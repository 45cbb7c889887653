//! Automatic rollbacks of the upgrades of apps that ask for them.
//!
//! A *gate* is a step before a new version replaces the old one, such as its `beforeDeploy` command. If an app has the
//! label `REGENCY_ROLLBACK_AFTER_SECONDS`, the leader undoes its deployment when the new version fails at a gate, keeps
//! crashing, or is not deployed within that time. A rollback that could harm data is left to a person.
//!
//! A user's change of an app makes a new version. The field `config` of a version is itself a version number: that of
//! the version which introduced its settings. If version 2 upgrades an app and version 3 only scales it, both have
//! `config` 2.

mod failure;

use regency_types::{ClusterTime, DurationMs, WallTime};
use regency_workload::restore;
use serde_json::json;

use self::failure::failure_cause;
use crate::request::{Context, Plan, Request, UpdateMode};
use crate::{Action, AppChange, Catalog, Definition, Deployment, Error, Service, Version};

/// The rollback of a failed deployment.
#[derive(Debug)]
pub struct AutoRollback<'a> {
    /// The deployment that has failed.
    pub failed: &'a Deployment,
    /// The principal in whose name it is made.
    pub author: Option<&'a str>,
    /// The request that undoes it, with `force`.
    pub request: Request,
    /// The text that is stored with the restored versions, and as the result of the deployment.
    pub reason: String,
}

impl AutoRollback<'_> {
    /// Decides its request.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn plan(&self, catalog: &Catalog, context: Context<'_>) -> Result<Plan, Error> {
        self.request
            .plan_with_reason(catalog, context, Some(&self.reason))
    }
}

/// The rollbacks that are due.
pub fn due(
    catalog: &Catalog,
    now: ClusterTime,
    wall: WallTime,
) -> impl Iterator<Item = AutoRollback<'_>> {
    catalog
        .running_deployments()
        .filter_map(move |it| rollback(catalog, it, now, wall))
}

/// The rollback of a deployment, if one of its apps has failed and undoing it is safe.
fn rollback<'a>(
    catalog: &'a Catalog,
    deployment: &'a Deployment,
    now: ClusterTime,
    wall: WallTime,
) -> Option<AutoRollback<'a>> {
    let failed = first_failed_app(catalog, deployment, now, wall)?;
    if may_harm_data(catalog, deployment) {
        return None;
    }
    let failed_config = failed.service.definition()?.config;
    Some(AutoRollback {
        failed: deployment,
        request: rollback_request(deployment, &failed, failed_config),
        author: rollback_author(catalog, deployment, failed_config),
        reason: format!(
            "rolled back automatically, because {:.100} {}",
            failed.service.id.as_str(),
            failed.cause
        ),
    })
}

struct FailedApp<'a> {
    service: &'a Service,
    /// The `config` that the app had before the deployment.
    previous_config: Version,
    cause: String,
}

fn first_failed_app<'a>(
    catalog: &'a Catalog,
    deployment: &Deployment,
    now: ClusterTime,
    wall: WallTime,
) -> Option<FailedApp<'a>> {
    // Intended waits do not count against the deadline. Here its start is moved by the shutdown delays of old
    // instances. Pauses at gates are left out, because `failure_cause` adds them and they would otherwise count twice.
    let ignore_gate_pauses = |_: &Definition| DurationMs(0);
    let shutdown_delays = deployment.planned_delays(catalog, ignore_gate_pauses);
    let deadline_start = deployment.began + shutdown_delays;
    // `own_changes` leaves out the apps that a later deployment has taken over.
    deployment.own_changes().find_map(|change| {
        let cause = failure_cause(catalog, deployment, change, deadline_start, now, wall)?;
        let service = catalog.services.get(&change.app)?;
        Some(FailedApp {
            service,
            previous_config: service.version(change.before?)?.config,
            cause,
        })
    })
}

/// Normally the request undoes the deployment. But suppose version 1 serves, version 2 is broken, and version 3 fails to
/// correct it. Undoing would return to version 2. So if the deployment has only this app, the app is set to version 1.
fn rollback_request(
    deployment: &Deployment,
    failed: &FailedApp<'_>,
    failed_config: Version,
) -> Request {
    let service = failed.service;
    let mut with_other_config = service.versions().filter(|it| it.config != failed_config);
    let serving = with_other_config.find(|it| service.is_served_by(it));
    let has_one_app = deployment.changes.len() == 1;
    match serving {
        Some(serving) if has_one_app && serving.config != failed.previous_config => {
            Request::UpdateApp(
                service.id.clone(),
                json!({"version": serving.version}),
                UpdateMode::Patch,
            )
        }
        _ => Request::RollBack(deployment.id.clone()),
    }
}

/// The principal in whose name `deployment` is undone. Suppose Alice upgrades an app, and Bob scales it before the
/// upgrade fails. Bob's deployment has taken the app over, so it is the one to undo. But that is done in Alice's name,
/// since Bob may have no right to run the old version. A deployment of several apps keeps its own author, because its
/// rollback changes the other apps too.
fn rollback_author<'a>(
    catalog: &'a Catalog,
    deployment: &'a Deployment,
    failed_config: Version,
) -> Option<&'a str> {
    let has_one_app = deployment.changes.len() == 1;
    let upgrade = catalog
        .running_deployments()
        .find(|it| has_one_app && it.version == failed_config);
    upgrade.unwrap_or(deployment).author.as_deref()
}

/// Whether undoing a deployment could run an old version on newer data, or delete an app with volumes.
fn may_harm_data(catalog: &Catalog, deployment: &Deployment) -> bool {
    may_undo_stale_change(catalog, deployment) || creates_app_with_volumes(catalog, deployment)
}

/// Whether the cluster was restored from a backup, and the versions to return to may be older than the apps' data.
fn may_undo_stale_change(catalog: &Catalog, deployment: &Deployment) -> bool {
    let began_before_restore =
        restore::restored_at(&catalog.state).is_some_and(|time| deployment.began <= time);
    let may_be_stale = |change: &AppChange| {
        // `Stop` is Marathon's name for the deletion of an app.
        let is_deletion = change.action == Action::Stop;
        // Undoing a deletion brings the old app back. If the app was created again after the backup was taken, the
        // agents have the data of that newer app.
        let is_deletion_from_backup = began_before_restore && is_deletion;
        // The comparison may show that the app was changed or stopped after the backup was taken.
        let is_being_compared_with_agents = || {
            let service = catalog.services.get(&change.app);
            service.is_some_and(|it| it.is_under_restore_review())
        };
        // A user has applied the app anew since the restore, which makes the backup's version outdated.
        let would_return_to_backup = change.undo_would_return_to_backup(catalog);
        would_return_to_backup || is_deletion_from_backup || is_being_compared_with_agents()
    };
    // Until the agents have reported what they run, any app may be newer than the backup.
    deployment.own_changes().any(may_be_stale) || restore::awaits_agents(&catalog.state)
}

/// Undoing the creation of an app deletes it, so only a person may decide that for an app with data.
fn creates_app_with_volumes(catalog: &Catalog, deployment: &Deployment) -> bool {
    let created = deployment.own_changes().filter(|it| it.before.is_none());
    created
        .filter_map(|it| catalog.definition(&it.app))
        .any(|it| it.app.has_persistent_volumes())
}
