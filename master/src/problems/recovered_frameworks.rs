//! The problem of frameworks that a restored cluster knows only from its agents.

use regency_api::problems::{Problem, ProblemArea};
use regency_state::model::FrameworkPhase;
use regency_workload::framework::is_reserved;

use super::{Observations, problem, short_duration};

pub(super) fn problems(seen: &Observations<'_>) -> Vec<Problem> {
    let mut all = Vec::new();
    for framework in seen.state.frameworks() {
        if seen.sees_frameworks
            && framework.is_recovered()
            && !is_reserved(framework.id.as_str())
            && let FrameworkPhase::Disconnected { deadline, .. } = framework.phase
        {
            let message = format!(
                "framework {} ({}) is not in the backup and has not subscribed; its tasks ({}) are killed in {}",
                framework.spec.name,
                framework.id,
                framework.tasks.len(),
                short_duration(deadline.since(seen.now).to_std())
            );
            all.push(problem(
                ProblemArea::Frameworks,
                "framework-not-in-backup",
                &framework.id,
                message,
            ));
        }
    }
    all
}
