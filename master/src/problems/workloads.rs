//! Problems of services and frameworks for the problem list: failing apps, stalled deployments, starving roles, and
//! slow frameworks.

use std::collections::BTreeMap;

use regency_api::problems::{Problem, ProblemArea};
use regency_services::{Definition, Service, Status};
use regency_types::{DurationMs, TaskState};

use super::{Observations, problem, short_duration};

/// Maximum time that a new deployment may leave its app without a serving instance.
const START_TIME: DurationMs = DurationMs::from_secs(60);
const DEPLOYMENT_TIME_MAX: DurationMs = DurationMs::from_secs(3600);
const ROLE_WAIT_MAX: DurationMs = DurationMs::from_secs(15 * 60);
const UPDATE_AGE_MAX: DurationMs = DurationMs::from_secs(10 * 60);
const STREAM_BUFFER_USED_MAX: f64 = 0.5;
/// Characters of a task's message that are shown.
const CAUSE_MAX: usize = 200;

pub(super) fn service_problems(seen: &Observations<'_>) -> Vec<Problem> {
    let mut all = Vec::new();
    let mut add = |runbook, subject: &str, text: String| {
        all.push(problem(ProblemArea::Services, runbook, subject, text))
    };
    let deployments = seen.catalog.deployments(seen.rights);
    let ages: BTreeMap<&String, DurationMs> = deployments
        .iter()
        .map(|it| (&it.id, seen.now.since(it.began)))
        .collect();
    for (service, definition) in seen.catalog.apps(seen.rights) {
        let id = service.id.as_str();
        if service.status(seen.state.wall()) == Status::Failing {
            add("service-failing", id, failing_message(service));
        }
        let age = service.deployment.as_ref().and_then(|id| ages.get(id));
        let is_starting = age.is_some_and(|age| *age < START_TIME)
            && service
                .instances()
                .all(|it| it.state() != TaskState::Unreachable);
        if definition.app.instances > 0 && service.counts().serving == 0 && !is_starting {
            add("service-down", id, down_message(service, definition));
        }
    }
    for deployment in deployments
        .iter()
        .filter(|it| ages[&it.id] > DEPLOYMENT_TIME_MAX && !it.is_handed_over())
    {
        let open = deployment
            .changes
            .iter()
            .find(|it| !it.is_done(seen.catalog));
        let app = open
            .map(|it| format!(", and waits for {}", it.app))
            .unwrap_or_default();
        let (id, age) = (
            &deployment.id,
            short_duration(ages[&deployment.id].to_std()),
        );
        add(
            "deployment-stalled",
            id,
            format!("deployment {id} has been running for {age}{app}"),
        );
    }
    if seen.rights.may_view(None) {
        for app in &seen.set_aside {
            add(
                "service-set-aside",
                app,
                format!("the leader failed on app {app}, and skips it"),
            );
        }
    }
    all
}

fn failing_message(service: &Service) -> String {
    let failures = service.failures().cloned().unwrap_or_default();
    let cause = failures
        .attempts
        .front()
        .map(|it| it.cause_of_end())
        .unwrap_or_default();
    let cause: String = cause
        .lines()
        .next()
        .unwrap_or_default()
        .chars()
        .take(CAUSE_MAX)
        .collect();
    format!(
        "app {} keeps failing, {} times so far; last: {cause}",
        service.id, failures.count
    )
}

fn down_message(service: &Service, definition: &Definition) -> String {
    let why = definition
        .app
        .unsupported()
        .map(str::to_owned)
        .or_else(|| service.obstacle());
    let why = why.unwrap_or_else(|| format!("see 'regency service status {}'", service.id));
    format!("app {} has no instance that serves; {why}", service.id)
}

pub(super) fn framework_problems(seen: &Observations<'_>) -> Vec<Problem> {
    let (mut all, figures) = (Vec::new(), seen.figures);
    let mut add = |runbook, subject: &str, text: String| {
        all.push(problem(ProblemArea::Frameworks, runbook, subject, text))
    };
    let age = figures.update_age_max(seen.now);
    if age > UPDATE_AGE_MAX {
        let message = format!(
            "a framework has not acknowledged a status update for {}",
            short_duration(age.to_std())
        );
        add("updates-unacknowledged", "cluster", message);
    }
    if seen.stream_buffer_used > STREAM_BUFFER_USED_MAX {
        add(
            "framework-reads-slowly",
            "cluster",
            "a framework does not keep up with its events".to_owned(),
        );
    }
    if seen.sees_frameworks {
        let mut waits = BTreeMap::new();
        for waiting in figures
            .waiting(seen.now)
            .filter(|it| it.waited > ROLE_WAIT_MAX)
        {
            let longest = waits.entry(waiting.role).or_insert(waiting.waited);
            *longest = waiting.waited.max(*longest);
        }
        for (role, waited) in waits {
            let message = format!(
                "role {role} has waited {} for an offer",
                short_duration(waited.to_std())
            );
            add("role-waits", role, message);
        }
        for id in figures.declining(seen.now) {
            let name = seen
                .state
                .framework(id)
                .map_or(id.as_str(), |it| &it.spec.name);
            let message = format!("framework {name} declines every offer while others wait");
            add("framework-declines-all", name, message);
        }
    }
    all
}
