//! The messages about an app that fails, is down, or serves with too few instances. `None` means that it has no such
//! problem.

use regency_types::{ClusterTime, DurationMs, TaskState, WallTime};

use crate::{Catalog, Definition, Instance, Service, Status};

/// The time that a new deployment or a newly launched instance gets to begin serving, before it counts as a problem.
const START_GRACE_PERIOD: DurationMs = DurationMs::from_secs(60);
/// The time that a deployment gets to start the instances that it adds.
const GROWTH_GRACE_PERIOD: DurationMs = DurationMs::from_secs(600);

/// Characters of a task's message that are shown.
const CAUSE_MAX: usize = 200;

pub(super) fn failing_message(service: &Service) -> String {
    if let Some(gate) = service.failure_message() {
        return format!("app {} is not deployed: {gate}", service.id);
    }
    let failures = service.failures().cloned().unwrap_or_default();
    let cause = failures
        .attempts
        .front()
        .map(|it| short_cause(it))
        .unwrap_or_default();
    format!(
        "app {} keeps failing, {} times so far; last: {cause}",
        service.id, failures.count
    )
}

fn short_cause(ended: &Instance) -> String {
    let cause = ended.cause_of_end();
    let line = cause.lines().next().unwrap_or_default();
    line.chars().take(CAUSE_MAX).collect()
}

/// The message for an app that was changed while it kept failing.
pub(super) fn inherited_failure_message(service: &Service, now: WallTime) -> Option<String> {
    let cause = short_cause(service.inherited_crash(service.definition()?, now)?);
    Some(format!(
        "app {} kept failing, and its newest version has not run for longer yet; earlier: {cause}",
        service.id
    ))
}

/// The message for an app whose old version keeps failing while the newest cannot replace it.
pub(super) fn failing_fallback_message(service: &Service, now: WallTime) -> Option<String> {
    let id = &service.id;
    let fallback = service.fallback().filter(|it| it.app.instances > 0)?;
    service.crash_loop(&fallback, now).map(|_| {
        format!("the old version of app {id} keeps failing during its upgrade; see 'regency service status {id}'")
    })
}

pub(super) fn down_message(service: &Service, definition: &Definition) -> String {
    let reason = definition
        .app
        .unsupported_reason()
        .map(str::to_owned)
        .or_else(|| service.obstacle());
    let reason = reason.unwrap_or_else(|| format!("see 'regency service status {}'", service.id));
    format!("app {} has no instance that serves; {reason}", service.id)
}

/// The message for an app that serves, but not as it should. There are three cases, which are checked in this order:
///
/// 1. The app should run on every agent, and some agents have no room for it.
/// 2. It has enough instances, but an unhealthy one holds up the drain of an agent.
/// 3. It has too few instances of its newest version, even with those that are still starting.
///
/// The last two are not reported if the status of the app already explains them: it is being deployed, keeps failing,
/// or is held for an operator's decision after a restore from a backup.
pub(super) fn degraded_message(
    catalog: &Catalog,
    service: &Service,
    now: ClusterTime,
) -> Option<String> {
    let id = &service.id;
    let wanted = service.definition()?.app.instances as usize;
    let counts = service.counts();
    // Case 1. `agents_without_room` is `None` unless the app should run on every agent.
    if let Some(shortage) = service
        .agents_without_room(catalog)
        .filter(|_| counts.serving > 0)
    {
        return Some(format!("app {id}: {shortage}"));
    }
    // With `everyAgent`, an instance on an agent that is out of use replaces none on another.
    let n_serving_newest = if service.is_on_every_agent() {
        let config = service.definition()?.config;
        let serving = service
            .instances()
            .filter(|it| it.is_serving() && it.labels.config == config);
        serving
            .filter(|it| service.target_agents.contains(&it.task.agent))
            .count()
    } else {
        counts.up_to_date
    };
    let is_complete = n_serving_newest >= wanted && counts.unhealthy == 0;
    let has_other_cause = || {
        let status = service.status(catalog.state.wall());
        matches!(status, Status::Held | Status::Failing | Status::Deploying)
    };
    // An app without any serving instance is reported as down instead.
    if counts.serving == 0 || is_complete || has_other_cause() {
        return None;
    }
    if n_serving_newest >= wanted {
        // Case 2. Enough instances serve, so the app is incomplete only because an instance is unhealthy.
        return (counts.on_draining_agents > 0).then(|| {
            format!(
                "app {id} cannot leave an evacuated agent while an instance fails its health \
                 check; see 'regency service status {id}'"
            )
        });
    }
    // Case 3.
    (n_serving_newest + n_starting(service, now) < wanted).then(|| {
        let reason = service
            .obstacle()
            .unwrap_or_else(|| format!("see 'regency service status {id}'"));
        format!(
            "app {id} serves with {n_serving_newest} of {wanted} instances of its newest version; {reason}"
        )
    })
}

/// An app that serves with fewer instances than its deployment is to keep healthy. Of those that the deployment adds, none
/// is missed at first.
pub(super) fn deployment_shortage_message(
    catalog: &Catalog,
    service: &Service,
    now: ClusterTime,
) -> Option<String> {
    let id = &service.id;
    let deployment = catalog.deployments.get(service.deployment.as_ref()?)?;
    let app = &service.definition()?.app;
    let n_serving = service.counts().serving;
    if n_serving == 0 || service.status(catalog.state.wall()) != Status::Deploying {
        return None;
    }
    let change = deployment.changes.iter().find(|it| it.app == *id);
    let before = change.and_then(|it| service.version(it.before?));
    let is_overdue =
        now.since(deployment.began) > GROWTH_GRACE_PERIOD && !service.rollout.is_at_gate();
    let n_expected = match is_overdue {
        true => app.instances,
        false => before?.app.instances.min(app.instances),
    };
    let short_since = service.open_faults.short_since;
    let n_needed = match short_since.is_some_and(|it| it + START_GRACE_PERIOD <= deployment.began) {
        // The deployment is not the cause.
        true => n_expected as usize,
        false => app.n_kept_healthy(n_expected),
    };
    (n_serving < n_needed && n_serving + n_starting(service, now) < n_needed).then(|| {
        format!(
            "app {id} serves with {n_serving} of {} instances during its deployment; see 'regency service status {id}'",
            app.instances
        )
    })
}

/// The new instances that excuse a shortage. One that has lasted ends only when they serve.
fn n_starting(service: &Service, now: ClusterTime) -> usize {
    let short_since = service.open_faults.short_since;
    if short_since.is_some_and(|it| now.since(it) > GROWTH_GRACE_PERIOD) {
        return 0;
    }
    service
        .instances()
        .filter(|it| it.is_live_and_reachable() && !it.is_serving())
        .filter(|it| now.since(it.task.launched) < START_GRACE_PERIOD)
        .count()
}

/// An app that waits at a gate although its deployment has ended, or that lacks old instances while it waits.
pub(super) fn gated_message(service: &Service, now: ClusterTime) -> Option<String> {
    let id = &service.id;
    // An app without any serving instance is reported as down instead.
    let has_serving_instance = service.counts().serving > 0;
    let newest = service
        .definition()
        .filter(|_| service.rollout.is_at_gate() && has_serving_instance)?;
    if service.deployment.is_none() && !service.rollout.phase().has_failed() {
        let gate = service
            .gate_message()
            .unwrap_or_else(|| "its canary does not serve".to_owned());
        return Some(format!(
            "app {id} is in an upgrade whose deployment has ended: {gate}"
        ));
    }
    old_version_shortage_message(service, newest, now)
}

/// An app whose old version has too few instances, while its upgrade is paused until a user decides.
fn old_version_shortage_message(
    service: &Service,
    newest: &Definition,
    now: ClusterTime,
) -> Option<String> {
    let id = &service.id;
    // The fallback is the old version, with the number of instances that it is to keep during the upgrade.
    let old = service.fallback()?;
    if !service.rollout.phase().awaits_decision() || old.app.every_agent {
        return None;
    }
    let live_and_reachable = service
        .instances()
        .filter(|it| !it.runs_config_of(newest) && it.is_live_and_reachable());
    let n_old = live_and_reachable
        .filter(|it| it.is_serving() || now.since(it.task.launched) < START_GRACE_PERIOD)
        .count();
    let wanted = old.app.instances;
    (n_old < wanted as usize).then(|| {
        format!(
            "app {id} serves with {n_old} of {wanted} instances of its old version; \
             see 'regency service status {id}'"
        )
    })
}

/// Whether the deployment of an app and its shortage have only just begun, and none of its instances is unreachable.
pub(super) fn is_starting(catalog: &Catalog, service: &Service, now: ClusterTime) -> bool {
    let id = service.deployment.as_ref();
    let deployment = id.and_then(|id| catalog.deployments.get(id));
    let is_recent = |time| now.since(time) < START_GRACE_PERIOD;
    deployment.is_some_and(|it| is_recent(it.began))
        && service.open_faults.short_since.is_none_or(is_recent)
        && service
            .instances()
            .all(|it| it.state() != TaskState::Unreachable)
}
