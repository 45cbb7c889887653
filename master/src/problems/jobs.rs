//! Problems of jobs for the problem list: failed runs, missed due times, and blocked runs.

use regency_api::problems::{Problem, ProblemArea};
use regency_jobs::JobId;
use regency_jobs::view::JobProblem;

use super::problem;

/// The leader's observations of jobs, as far as the reader may see them.
#[derive(Debug, Default)]
pub(super) struct JobObservations {
    pub(super) problems: Vec<JobProblem>,
    pub(super) skipped_after_engine_failure: Vec<JobId>,
}

pub(super) fn problems(observations: &JobObservations) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |runbook, subject: &str, text: String| {
        problems.push(problem(ProblemArea::Jobs, runbook, subject, text))
    };
    for job_problem in &observations.problems {
        add(
            job_problem.runbook,
            job_problem.job.as_str(),
            job_problem.message.clone(),
        );
    }
    for job in &observations.skipped_after_engine_failure {
        add(
            "job-set-aside",
            job.as_str(),
            format!("the leader failed on job {job}, and skips it"),
        );
    }
    problems
}
