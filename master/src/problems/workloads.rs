//! Problems of services and frameworks for the problem list: failing apps, stalled deployments, starving roles, and
//! slow frameworks.

use std::collections::BTreeMap;

use regency_api::problems::{Problem, ProblemArea};
use regency_types::DurationMs;

use super::{Observations, problem, short_duration};

const ROLE_WAIT_MAX: DurationMs = DurationMs::from_secs(15 * 60);
const UPDATE_AGE_MAX: DurationMs = DurationMs::from_secs(10 * 60);
const STREAM_BUFFER_USED_MAX: f64 = 0.5;

pub(super) fn service_problems(observations: &Observations<'_>) -> Vec<Problem> {
    let mut problems = regency_services::problems::list(
        observations.catalog,
        observations.rights,
        observations.now,
    );
    problems.extend(regency_services::problems::unfinished_drains(
        observations.catalog,
        observations.state,
        observations.rights,
    ));
    let may_view_all_apps = observations.rights.may_view(None);
    if may_view_all_apps {
        for app in &observations.apps_skipped_after_engine_failure {
            let message = format!("the leader failed on app {app}, and skips it");
            problems.push(problem(
                ProblemArea::Services,
                "service-set-aside",
                app,
                message,
            ));
        }
    }
    problems
}

pub(super) fn framework_problems(observations: &Observations<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    problems.extend(unacknowledged_update(observations));
    problems.extend(slow_reader(observations));
    if observations.sees_frameworks {
        problems.extend(starving_roles(observations));
        problems.extend(declining_frameworks(observations));
    }
    problems
}

fn unacknowledged_update(observations: &Observations<'_>) -> Option<Problem> {
    let age = observations.stats.update_age_max(observations.now);
    (age > UPDATE_AGE_MAX).then(|| {
        let message = format!(
            "a framework has not acknowledged a status update for {}",
            short_duration(age.to_std())
        );
        framework_problem("updates-unacknowledged", "cluster", message)
    })
}

fn slow_reader(observations: &Observations<'_>) -> Option<Problem> {
    (observations.stream_buffer_used_ratio > STREAM_BUFFER_USED_MAX).then(|| {
        let message = "a framework does not keep up with its events".to_owned();
        framework_problem("framework-reads-slowly", "cluster", message)
    })
}

fn starving_roles(observations: &Observations<'_>) -> Vec<Problem> {
    let mut longest_wait_by_role = BTreeMap::new();
    let frameworks = observations.stats.waiting(observations.now);
    for waiting in frameworks.filter(|it| it.waited > ROLE_WAIT_MAX) {
        let longest = longest_wait_by_role
            .entry(waiting.role)
            .or_insert(waiting.waited);
        *longest = waiting.waited.max(*longest);
    }
    let problems = longest_wait_by_role.into_iter().map(|(role, waited)| {
        let message = format!(
            "role {role} has waited {} for an offer",
            short_duration(waited.to_std())
        );
        framework_problem("role-waits", role, message)
    });
    problems.collect()
}

fn declining_frameworks(observations: &Observations<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for id in observations.stats.declining(observations.now) {
        let name = observations
            .state
            .framework(id)
            .map_or(id.as_str(), |it| &it.spec.name);
        let message = format!("framework {name} declines every offer while others wait");
        problems.push(framework_problem("framework-declines-all", name, message));
    }
    problems
}

fn framework_problem(runbook: &str, subject: &str, message: String) -> Problem {
    problem(ProblemArea::Frameworks, runbook, subject, message)
}
