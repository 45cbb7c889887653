//! Automatic rollbacks of the upgrades of apps that ask for them.
//!
//! If an app has the label `REGENCY_ROLLBACK_AFTER_SECONDS`, the leader rolls it back when its candidate fails at a
//! gate, keeps crashing, or is not deployed within that time. A rollback that could harm data is left to a person.

mod failure;

use regency_types::{ClusterTime, DurationMs, WallTime};
use regency_workload::restore;

use self::failure::failure_cause;
use crate::request::{Context, Plan, Request, RollbackScope};
use crate::{Action, AppChange, Catalog, Definition, Deployment, Error, Version};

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
    /// Decides its request. The stored reason also names the apps with volumes that keep their versions.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn plan(&self, catalog: &Catalog, context: Context<'_>) -> Result<Plan, Error> {
        let plan_with = |reason| {
            self.request
                .plan_with_reason(catalog, context, Some(reason))
        };
        let plan = plan_with(&self.reason)?;
        let Some((first, others)) = plan.deployment.spared.split_first() else {
            return Ok(plan);
        };
        let others = if others.is_empty() { "" } else { " and others" };
        let reason = format!(
            "{}; not rolled back, because of volumes: {:.100}{others}",
            self.reason,
            first.as_str()
        );
        plan_with(&reason)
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
    let (change, cause) = first_failed_app(catalog, deployment, now, wall)?;
    let newest = catalog.definition(&change.app)?;
    // A deployment that has only scaled an unfinished upgrade does not answer for it with its other apps.
    let scope = match newest.config == deployment.version || change.is_takeover {
        true => RollbackScope::Deployment,
        false => RollbackScope::Only,
    };
    if may_harm_data(catalog, deployment) {
        return None;
    }
    Some(AutoRollback {
        failed: deployment,
        request: Request::RollBackApp(change.app.clone(), scope),
        author: rollback_author(catalog, deployment, newest.config),
        reason: format!(
            "rolled back automatically, because {:.100} {cause}",
            change.app.as_str()
        ),
    })
}

fn first_failed_app<'a>(
    catalog: &Catalog,
    deployment: &'a Deployment,
    now: ClusterTime,
    wall: WallTime,
) -> Option<(&'a AppChange, String)> {
    // Shutdown delays do not count against the deadline. `failure_cause` adds the pauses.
    let start =
        deployment.began + deployment.planned_delays(catalog, |_: &Definition| DurationMs(0));
    deployment.own_changes().find_map(|change| {
        Some((
            change,
            failure_cause(catalog, deployment, change, start, now, wall)?,
        ))
    })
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
        let target = catalog
            .service(&change.app)
            .and_then(|it| it.rollback_version());
        // A user has applied the app anew since the restore, which makes the backup's version outdated.
        let would_return_to_backup =
            change.would_return_to_backup(catalog, change.before.and(target));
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
