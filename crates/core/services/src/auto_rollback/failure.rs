//! The detection of a failed upgrade: its `beforeDeploy` failed, it was halted while it waited for its dependencies,
//! its instances keep crashing, or it missed its deadline.

use regency_api::short_id;
use regency_types::{ClusterTime, DurationMs, WallTime};

use crate::rollout::Phase;
use crate::{AppChange, Catalog, Deployment, Status};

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
    let seconds = newest.app.rollback_after_seconds()?;
    // A rollback returns to an earlier configuration, so it is never rolled back itself.
    let target = service.version(service.rollback_version()?)?;
    let is_upgrade = newest.config == deployment.version || service.rollout.has_candidate();
    if !is_upgrade || target.config >= newest.config {
        return None;
    }
    let phase = service.rollout.phase();
    let deadline = DurationMs::from_secs(seconds.into());
    // Pauses at gates do not count, and an upgrade that waits for a user's decision is never late.
    let time_spent = now.since(start + service.rollout.time_paused(now));
    let is_late = time_spent >= deadline && !change.is_done(catalog) && !phase.awaits_decision();
    let is_failing = service.status(wall) == Status::Failing && service.counts().up_to_date == 0;
    let last_failure = || {
        let instance = service.failures()?.attempts.front()?;
        Some(format!(
            "{}: {}",
            short_id::task(instance.id().as_str()),
            instance.cause_of_end()
        ))
    };
    if let Phase::Failed { cause: failure, .. } = phase {
        Some(with_detail(
            "failed in beforeDeploy",
            Some(failure.to_owned()),
        ))
    } else if let Phase::Halted(halt) = phase {
        Some(with_detail("was halted", Some(halt.to_owned())))
    } else if service.would_stop_everywhere() {
        Some("matched no agent".to_owned())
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
