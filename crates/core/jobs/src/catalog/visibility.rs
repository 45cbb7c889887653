//! The lookup of jobs and runs for a client. A job or run that the ACLs hide is reported as
//! missing.

use std::sync::Arc;

use regency_api::jobs::LATEST;
use regency_workload::{Error, Rights};

use super::Catalog;
use crate::job::Job;
use crate::run::Run;
use crate::{Definition, JobId, RunId};

impl Catalog {
    /// The jobs that the caller may see, in the order of their ids.
    pub fn visible_jobs<'a>(
        &'a self,
        rights: &'a dyn Rights,
    ) -> impl Iterator<Item = &'a Arc<Definition>> {
        let definitions = self.jobs.values().filter_map(Job::definition);
        definitions.filter(|it| rights.may_view(Some(&it.run_as())))
    }

    /// One job, unless the caller may not see it.
    pub(crate) fn visible_job(
        &self,
        id: &JobId,
        rights: &dyn Rights,
    ) -> Result<&Arc<Definition>, Error> {
        let definition = self
            .definition(id)
            .filter(|it| rights.may_view(Some(&it.run_as())));
        definition.ok_or_else(|| Error::unknown("Job", id))
    }

    /// One run by its id or [`LATEST`], unless the caller may not see it.
    pub(crate) fn visible_run<'a>(
        &'a self,
        job: &'a JobId,
        id: &RunId,
        rights: &dyn Rights,
    ) -> Result<&'a Arc<Run>, Error> {
        self.visible_job(job, rights)?;
        let (candidate, not_found_message) = match id.as_str() {
            LATEST => (self.latest_run(job), format!("Job '{job}' has no run")),
            _ => (
                self.run_of(job, id),
                format!("Job '{job}' has no run '{id}', or no longer keeps it"),
            ),
        };
        candidate
            .filter(|run| self.is_run_visible(run, rights))
            .ok_or(Error::NotFound(not_found_message))
    }

    pub(crate) fn is_run_visible(&self, run: &Run, rights: &dyn Rights) -> bool {
        !self.is_job_removed(run) && rights.may_view(Some(&run.run_as()))
    }
}
