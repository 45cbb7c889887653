//! The detection of a failed upgrade: its `beforeDeploy` failed, it was halted while it waited for its dependencies,
//! its instances keep crashing, or it missed its deadline.
//!
//! A user's change of an app makes a new version. The field `config` of a version is itself a version number: that of
//! the version which introduced its settings. If version 2 upgrades an app and version 3 only scales it, both have
//! `config` 2.
//!
//! A *gate* is a step before the new version replaces the old one, such as a canary.

use regency_api::short_id;
use regency_types::{ClusterTime, DurationMs, WallTime};

use crate::{AppChange, Catalog, Definition, Deployment, Service, Status};

/// Longest detail in the reason of a rollback. The document of a deployment reserves little space for its end.
const CAUSE_CHARS_MAX: usize = 120;

/// The way in which the upgrade of one app has failed, if it has, and if the app asks for rollbacks. Its deadline counts
/// from `start`.
pub(super) fn failure_cause(
    catalog: &Catalog,
    deployment: &Deployment,
    change: &AppChange,
    start: ClusterTime,
    now: ClusterTime,
    wall: WallTime,
) -> Option<String> {
    let service = catalog.services.get(&change.app)?;
    let newest = service.definition()?;
    if !is_responsible_for_upgrade(deployment, change, service, newest) {
        return None;
    }
    let seconds = newest.app.rollback_after_seconds()?;
    let deadline = DurationMs::from_secs(seconds.into());
    // Pauses at gates do not count, and an upgrade that waits for a user's decision is never late.
    let time_spent = now.since(start + newest.progress.time_at_gates(now));
    let is_late = time_spent >= deadline
        && !change.is_done(catalog)
        && !newest.progress.awaits_user_decision();
    let is_failing = service.status(wall) == Status::Failing && service.counts().up_to_date == 0;
    let last_failure = || {
        let instance = service.failures()?.attempts.front()?;
        Some(format!(
            "{}: {}",
            short_id::task(instance.id().as_str()),
            instance.cause_of_end()
        ))
    };
    if let Some(failure) = newest.progress.before_deploy_failure() {
        Some(with_detail(
            "failed in beforeDeploy",
            Some(failure.to_owned()),
        ))
    } else if let Some(halt) = &newest.progress.halt_reason {
        Some(with_detail("was halted", Some(halt.clone())))
    } else if is_failing {
        Some(with_detail("kept failing", last_failure()))
    } else if is_late {
        let cause = format!("was not deployed within {seconds} s");
        let why_too_few_serve = service.obstacle().or_else(last_failure);
        Some(with_detail(&cause, why_too_few_serve))
    } else {
        None
    }
}

fn with_detail(cause: &str, detail: Option<String>) -> String {
    match detail {
        Some(detail) => format!("{cause}: {detail:.CAUSE_CHARS_MAX$}"),
        None => cause.to_owned(),
    }
}

/// Whether a deployment began the app's upgrade, or continues it. A rollback reuses an earlier configuration, so it is
/// no upgrade, and is never rolled back itself.
fn is_responsible_for_upgrade(
    deployment: &Deployment,
    change: &AppChange,
    service: &Service,
    newest: &Definition,
) -> bool {
    // A deployment gives its own version number to the versions that it writes. So this holds if the deployment
    // introduced the app's current settings.
    let began_upgrade = newest.config == deployment.version;
    // A user may scale the app in the middle of an upgrade, which starts another deployment. A rollback undoes that
    // whole deployment, so it answers for the upgrade in only two cases: it has no other app that the rollback would
    // affect, or it took over the unfinished change of this app and inherited the version to roll back to.
    let may_continue_upgrade = deployment.changes.len() == 1 || change.is_takeover;
    began_upgrade || (may_continue_upgrade && is_scaled_upgrade(service, newest))
}

/// Whether the app was only scaled since an upgrade that has not replaced all instances.
fn is_scaled_upgrade(service: &Service, newest: &Definition) -> bool {
    let mut others_newest_first = service
        .versions()
        .filter(|it| it.config != newest.config)
        .peekable();
    // The current settings came from an upgrade if they were introduced after every version with other settings. If
    // version 2 upgrades version 1 and version 3 scales it, `newest.config` is 2 and the other version, 1, is older. If
    // version 3 rolls back instead, `newest.config` is 1 and the other version, 2, is newer.
    let was_upgraded = others_newest_first
        .peek()
        .is_some_and(|it| it.version < newest.config);
    was_upgraded && others_newest_first.any(|it| service.is_served_by(it))
}
