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
    let stats = observations.stats;
    let mut add = |runbook, subject: &str, text: String| {
        problems.push(problem(ProblemArea::Frameworks, runbook, subject, text))
    };
    let age = stats.update_age_max(observations.now);
    if age > UPDATE_AGE_MAX {
        let message = format!(
            "a framework has not acknowledged a status update for {}",
            short_duration(age.to_std())
        );
        add("updates-unacknowledged", "cluster", message);
    }
    if observations.stream_buffer_used_ratio > STREAM_BUFFER_USED_MAX {
        add(
            "framework-reads-slowly",
            "cluster",
            "a framework does not keep up with its events".to_owned(),
        );
    }
    if observations.sees_frameworks {
        let mut longest_wait_by_role = BTreeMap::new();
        for waiting in stats
            .waiting(observations.now)
            .filter(|it| it.waited > ROLE_WAIT_MAX)
        {
            let longest = longest_wait_by_role
                .entry(waiting.role)
                .or_insert(waiting.waited);
            *longest = waiting.waited.max(*longest);
        }
        for (role, waited) in longest_wait_by_role {
            let message = format!(
                "role {role} has waited {} for an offer",
                short_duration(waited.to_std())
            );
            add("role-waits", role, message);
        }
        for id in stats.declining(observations.now) {
            let name = observations
                .state
                .framework(id)
                .map_or(id.as_str(), |it| &it.spec.name);
            let message = format!("framework {name} declines every offer while others wait");
            add("framework-declines-all", name, message);
        }
    }
    problems
}
