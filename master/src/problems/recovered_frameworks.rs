//! The problem of frameworks that a restored cluster knows only from its agents.

use regency_api::problems::{Problem, ProblemArea};
use regency_state::model::FrameworkPhase;
use regency_workload::framework::is_builtin_id;

use super::{Observations, problem, short_duration};

pub(super) fn problems(observations: &Observations<'_>) -> Vec<Problem> {
    if !observations.sees_frameworks {
        return Vec::new();
    }
    let mut problems = Vec::new();
    for framework in observations.state.frameworks() {
        let is_builtin = is_builtin_id(framework.id.as_str());
        if framework.is_recovered()
            && !is_builtin
            && let FrameworkPhase::Disconnected { deadline, .. } = framework.phase
        {
            let message = format!(
                "framework {} ({}) is not in the backup and has not subscribed; its tasks ({}) are killed in {}",
                framework.spec.name,
                framework.id,
                framework.tasks.len(),
                short_duration(deadline.since(observations.now).to_std())
            );
            problems.push(problem(
                ProblemArea::Frameworks,
                "framework-not-in-backup",
                &framework.id,
                message,
            ));
        }
    }
    problems
}
