//! The checks of job definitions against the cluster, the other jobs and the caller's rights.
//!
//! Jobs that dependencies join are a *workflow*, and are checked together.

use std::collections::BTreeSet;

use regency_workload::Error;
use regency_workload::application::check_owner;
use regency_workload::pattern::PatternBudget;

use super::RequestPlanner;
use crate::spec::{self, JobSpec};
use crate::workflow::JobGraph;

impl RequestPlanner<'_> {
    /// Checks the jobs of one request: the cost of the regular expressions in their constraints, then each job, then
    /// their workflows. `locate` adds a job's position in the request to its error.
    pub(super) fn check_jobs(
        &self,
        jobs: &[JobSpec],
        locate: impl Fn(usize, Error) -> Error,
    ) -> Result<(), Error> {
        let mut patterns = PatternBudget::default();
        for (n, job) in jobs.iter().enumerate() {
            patterns
                .charge(&job.run.placement.rules(), "/run/placement/constraints")
                .map_err(|error| locate(n, error))?;
        }
        let graph = JobGraph::with_changes(self.catalog, jobs);
        let mut ids = BTreeSet::new();
        for (n, job) in jobs.iter().enumerate() {
            if !ids.insert(&job.id) {
                return Err(locate(
                    n,
                    Error::invalid("/id", format!("'{}' is defined twice", job.id)),
                ));
            }
            self.check_job(&graph, job)
                .map_err(|error| locate(n, error))?;
        }
        for (n, job) in jobs.iter().enumerate() {
            self.check_workflow(&graph, job)
                .map_err(|error| locate(n, error))?;
        }
        Ok(())
    }

    /// Checks that a job is valid here, and that the caller may run it and replace its stored version.
    pub(crate) fn check_job(&self, graph: &JobGraph<'_>, job: &JobSpec) -> Result<(), Error> {
        let rights = self.cx.rights;
        let before = self.catalog.definition(&job.id);
        if let Some(stored) = before {
            self.authorize_replacing(stored)?;
            if !self.takes_over {
                let owner = stored.job.application.as_deref();
                check_owner(&job.id, owner, job.application.as_deref())?;
            }
        }
        spec::validate(job, before.map(|it| &it.job), self.cx.wall)?;
        rights.authorize(Some(&job.run.run_as()))?;
        self.cx.clusters.check(job)?;
        let may_run_in_this_cluster = self.cx.clusters.includes_home(job);
        if may_run_in_this_cluster {
            spec::validate_pools(job, self.cx.state)?;
        }
        self.check_dependencies(graph, job)
    }

    /// Checks that the dependencies exist. One that the caller may not see counts as missing.
    fn check_dependencies(&self, graph: &JobGraph<'_>, job: &JobSpec) -> Result<(), Error> {
        let rights = self.cx.rights;
        for (n, parent) in job.dependencies.iter().enumerate() {
            let parent_job = graph.job(&parent.id);
            let is_visible = parent_job.is_some_and(|job| rights.may_view(Some(&job.run.run_as())));
            if !is_visible {
                let message = format!(
                    "job '{}' does not exist; create it first, or in the same request",
                    parent.id
                );
                return Err(Error::invalid(format!("/dependencies({n})/id"), message));
            }
        }
        Ok(())
    }

    /// A change of one job changes when the others of its workflow run, so it needs the rights for all of them.
    fn check_workflow<'g>(&self, graph: &JobGraph<'g>, job: &'g JobSpec) -> Result<(), Error> {
        let workflow = graph.workflow(&job.id);
        for other in workflow.iter().filter_map(|id| graph.job(id)) {
            let denied = |why| {
                Error::Forbidden(format!(
                    "'{}' is joined with a job that you may not run: {why}",
                    job.id
                ))
            };
            self.cx
                .rights
                .authorize(Some(&other.run.run_as()))
                .map_err(denied)?;
        }
        graph.validate(job, &workflow)
    }
}
