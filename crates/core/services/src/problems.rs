//! The problems of apps: failures, stalled deployments and drains, holds, orphans and lost volumes.
//!
//! Each problem names its runbook, such as `service-down`. The `*_message` functions make the texts; `None` means that
//! the app does not have that problem.
//!
//! An *orphan* is an instance or a volume that no current app definition accounts for. An app is on *hold* if the
//! engine leaves it alone until a user decides, for example because its instances contradict a restored backup.

mod availability;
mod leftovers;

use std::time::Duration;

use regency_api::problems::{Problem, ProblemArea, Severity};
use regency_state::State;
use regency_state::model::{Agent, Evacuation};
use regency_types::{ClusterTime, DurationMs, TaskState};

use self::availability::{
    degraded_message, deployment_shortage_message, down_message, failing_fallback_message,
    failing_message, gated_message, inherited_failure_message, is_starting,
};
pub(crate) use self::leftovers::orphan_message;
use self::leftovers::{lost_volume_message, undestroyed_message};
use crate::autoscaler::ScalingHold;
use crate::{Catalog, Definition, Deployment, PathId, Rights, Service, Status, evacuation};

/// A deployment that takes longer, apart from its planned delays, is stalled.
const DEPLOYMENT_TIME_MAX: DurationMs = DurationMs::from_secs(3600);
/// The most gates that the message about a stalled deployment lists.
const GATES_MAX: usize = 5;

/// The problems of the apps that the reader may see.
#[must_use]
pub fn list(catalog: &Catalog, rights: &dyn Rights, now: ClusterTime) -> Vec<Problem> {
    let mut all = Vec::new();
    // The instances whose volumes are being destroyed at a user's request.
    let wiped = catalog.wiped_instances();
    let may_view_all = rights.may_view(None);
    for service in catalog.services.values() {
        let id = service.id.as_str();
        // Leftover instances and volumes may have another user than the app, or no app at all. These two functions
        // therefore check the reader's rights for each leftover, and come before the check for the app.
        let leftovers = orphan_message(service, &wiped, rights)
            .or_else(|| undestroyed_message(catalog, service, &wiped, rights));
        if let Some(message) = leftovers {
            all.push(problem("service-orphans", id, message));
        }
        if !may_view_all && !rights.may_view(service.run_as().as_ref()) {
            continue;
        }
        if let Some(reason) = service.hold_reason() {
            all.push(problem("service-held", id, format!("app {id} is {reason}")));
        }
        if let Some(definition) = service.definition() {
            add_app_problems(catalog, service, definition, now, &mut all);
        }
    }
    all.extend(catalog.discovery_problems(rights));
    let deployments = catalog.deployments(rights).into_iter();
    all.extend(deployments.filter_map(|it| stalled_deployment(catalog, it, now)));
    all
}

/// Adds the problems of an app that has a definition: a lost volume, failures, and missing instances.
fn add_app_problems(
    catalog: &Catalog,
    service: &Service,
    definition: &Definition,
    now: ClusterTime,
    problems: &mut Vec<Problem>,
) {
    let mut add = |runbook: &str, message: String| {
        problems.push(problem(runbook, service.id.as_str(), message));
    };
    if let Some(message) = lost_volume_message(service) {
        add("volume-lost", message);
    }
    let wall = catalog.state.wall();
    if service.status(wall) == Status::Failing {
        add("service-failing", failing_message(service));
    } else if let Some(message) =
        failing_fallback_message(service, wall).or_else(|| inherited_failure_message(service, wall))
    {
        add("service-failing", message);
    }
    // An app on every agent wants no instance on one that is unreachable, but nobody has asked for that.
    let has_lost_agents = || {
        let mut instances = service.all_instances();
        definition.app.every_agent
            && instances
                .any(|it| it.task.state == TaskState::Unreachable && !it.is_on_draining_agent)
    };
    let is_down =
        service.counts().serving == 0 && (definition.app.instances > 0 || has_lost_agents());
    if is_down && !is_starting(catalog, service, now) {
        add("service-down", down_message(service, definition));
    }
    let degradation = gated_message(service, now)
        .or_else(|| degraded_message(catalog, service, now))
        .or_else(|| deployment_shortage_message(catalog, service, now));
    if let Some(message) = degradation {
        add("service-degraded", message);
    }
}

/// The problem of an app that the autoscaler cannot scale. `None` if the obstacle is temporary.
#[must_use]
pub fn for_scaling_hold(id: &PathId, hold: &ScalingHold) -> Option<Problem> {
    let runbook = match hold {
        ScalingHold::Unmeasured(_) => "load-unknown",
        ScalingHold::AtMaximum(_) => "scaling-at-maximum",
        ScalingHold::WarmUp | ScalingHold::Deployment | ScalingHold::Delay(_) => return None,
    };
    Some(problem(runbook, id.as_str(), format!("app {id}: {hold}")))
}

/// The agents that should be empty and still have tasks. The state does not record when a drain began, so all are listed,
/// and the alert rule adds the delay.
#[must_use]
pub fn unfinished_drains(catalog: &Catalog, state: &State, rights: &dyn Rights) -> Vec<Problem> {
    let has_window_begun = |agent: &Agent| {
        let start_ms = state
            .unavailability_of(&agent.spec)
            .map(|it| it.start_ns / 1_000_000);
        start_ms.is_some_and(|it| i128::from(it) <= i128::from(state.wall().0))
    };
    let is_waiting = |agent: &Agent| {
        let should_be_empty = match agent.evacuation {
            None => false,
            Some(Evacuation::Drain | Evacuation::Decommission) => true,
            // Scaling in lets jobs run to their end.
            Some(Evacuation::ScaleIn) => {
                !evacuation::apps_on(catalog, agent).is_empty() || has_window_begun(agent)
            }
            Some(Evacuation::Maintenance) => has_window_begun(agent),
        };
        should_be_empty && !agent.tasks.is_empty()
    };
    let problems = state.agents().filter(|it| is_waiting(it)).map(|agent| {
        let host = &agent.spec.hostname;
        let work = evacuation::remaining_work(catalog, state, agent, rights).join(", and for ");
        let purpose = match agent.evacuation {
            Some(Evacuation::ScaleIn) => "removal",
            Some(Evacuation::Maintenance) => "maintenance",
            _ => "gentle drain",
        };
        let message = format!("the {purpose} of agent {host} waits for {work}");
        Problem {
            area: ProblemArea::Agents,
            ..problem("drain-unfinished", host, message)
        }
    });
    problems.collect()
}

pub(crate) fn problem(runbook: &str, subject: &str, message: String) -> Problem {
    Problem {
        area: ProblemArea::Services,
        message,
        runbook: runbook.to_owned(),
        severity: Severity::Warning,
        subject: subject.to_owned(),
    }
}

fn stalled_deployment(
    catalog: &Catalog,
    deployment: &Deployment,
    now: ClusterTime,
) -> Option<Problem> {
    let age = now.since(deployment.began);
    let unfinished_change = deployment.changes.iter().find(|it| !it.is_done(catalog));
    // A canary that is promoted by a timer extends the time limit. One that waits for a user does not, so that a
    // forgotten canary is reported.
    let timed_pause = |definition: &Definition| {
        let canary = definition.app.canary;
        let seconds = canary.and_then(|it| it.promote_after_seconds);
        DurationMs::from_secs(seconds.unwrap_or(0).into())
    };
    let planned_delays = deployment.planned_delays(catalog, timed_pause);
    let is_overdue = now.since(deployment.began + planned_delays) > DEPLOYMENT_TIME_MAX;
    // A deployment is handed over if later deployments have taken over all its apps. It only waits for those.
    if !is_overdue || deployment.is_handed_over() {
        return None;
    }
    let whole_minutes = age.0 / 60_000;
    let age = humantime::format_duration(Duration::from_secs(whole_minutes * 60));
    let mut message = format!("deployment {} has been running for {age}", deployment.id);
    message.extend(unfinished_change.map(|it| format!(", and waits for {}", it.app)));
    let gates = deployment.own_changes().filter_map(|change| {
        let gate = catalog.service(&change.app)?.gate_message()?;
        Some(format!("; {}: {gate}", change.app))
    });
    message.extend(gates.take(GATES_MAX));
    Some(problem("deployment-stalled", &deployment.id, message))
}
