//! Problems of scaling for the problem list: unknown load, maxima that are reached, and machines that do not come.

use regency_api::problems::{Problem, ProblemArea};
use regency_services::autoscaler::ScalingHold;

use super::{Observations, problem};

pub(super) fn problems(seen: &Observations<'_>) -> Vec<Problem> {
    let mut all = Vec::new();
    for (id, hold) in seen
        .scaling_holds
        .iter()
        .filter(|(id, _)| seen.catalog.app(id, seen.rights).is_ok())
    {
        let runbook = match hold {
            ScalingHold::Unmeasured(_) => "load-unknown",
            ScalingHold::AtMaximum(_) => "scaling-at-maximum",
            _ => continue,
        };
        all.push(problem(
            ProblemArea::Services,
            runbook,
            id,
            format!("app {id}: {hold}"),
        ));
    }
    let mut add = |runbook, subject: &str, text: String| {
        all.push(problem(ProblemArea::Agents, runbook, subject, text))
    };
    for group in &seen.groups.groups {
        let name = &group.name;
        if group.at_maximum {
            add(
                "scaling-at-maximum",
                name,
                format!(
                    "agent group {name}: waiting work needs more than its maximum of {}",
                    group.max
                ),
            );
        }
        if let Some(why) = &group.failure {
            let why = if seen.rights.may_view(None) {
                why
            } else {
                "its machines do not come"
            };
            add(
                "machines-missing",
                name,
                format!("agent group {name}: {why}"),
            );
        }
    }
    for name in &seen.groups.strays {
        add(
            "machine-orphans",
            name,
            format!(
                "machine {name} is an orphan: it exists, and belongs to no agent group; it is left alone until its agent attaches to a group, or 'regency agents group destroy-orphan {name}'"
            ),
        );
    }
    if let Some(first) = seen.groups.program_failures.first() {
        let cause = if seen.rights.may_view(None) {
            first
        } else {
            "an administrator can see why"
        };
        add(
            "machine-program-fails",
            "cluster",
            format!("the machine program fails: {cause}"),
        );
    }
    all
}
