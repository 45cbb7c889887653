//! Problems of services and frameworks for the problem list: failing apps, stalled deployments, starving roles, and
//! slow frameworks.

use std::collections::BTreeMap;

use regency_api::problems::{Problem, ProblemArea};
use regency_types::DurationMs;

use super::{Observations, problem, short_duration};

const ROLE_WAIT_MAX: DurationMs = DurationMs::from_secs(15 * 60);
const UPDATE_AGE_MAX: DurationMs = DurationMs::from_secs(10 * 60);
const STREAM_BUFFER_USED_MAX: f64 = 0.5;

pub(super) fn service_problems(seen: &Observations<'_>) -> Vec<Problem> {
    let mut all = regency_services::problems::list(seen.catalog, seen.rights, seen.now);
    all.extend(regency_services::problems::unfinished_drains(
        seen.catalog,
        seen.state,
        seen.rights,
    ));
    if seen.rights.may_view(None) {
        all.extend(seen.set_aside.iter().map(|app| {
            let message = format!("the leader failed on app {app}, and skips it");
            problem(ProblemArea::Services, "service-set-aside", app, message)
        }));
    }
    all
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
