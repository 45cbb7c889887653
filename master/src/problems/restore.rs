//! Problems of a restored cluster for the problem list.

use regency_api::problems::{Problem, ProblemArea};
use regency_state::State;

use super::problem;

pub(super) fn problems(state: &State) -> Vec<Problem> {
    regency_workload::restore::problems(state)
        .into_iter()
        .map(|it| problem(ProblemArea::Agents, "restore-waits", it.subject, it.message))
        .collect()
}
