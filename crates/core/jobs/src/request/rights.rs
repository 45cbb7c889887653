//! The checks of whether the caller of a request may run, replace or stop a job.

use std::sync::Arc;

use regency_workload::Error;

use super::RequestPlanner;
use crate::job::JobVersion;
use crate::run::Run;
use crate::{Definition, JobId, RunId};

impl<'a> RequestPlanner<'a> {
    /// A job that the caller may run.
    pub(crate) fn runnable_job(&self, id: &JobId) -> Result<&'a Definition, Error> {
        let definition = self.catalog.visible_job(id, self.cx.rights)?;
        self.authorize(definition)?;
        Ok(definition)
    }

    /// A job that the caller may stop and remove.
    pub(super) fn stoppable_job(&self, id: &JobId) -> Result<&'a Definition, Error> {
        let definition = self.catalog.visible_job(id, self.cx.rights)?;
        self.authorize_stop(definition)?;
        Ok(definition)
    }

    /// A run that the caller may stop. That needs the right for both the newest version of its job
    /// and the version that it runs.
    pub(super) fn stoppable_run(&self, job: &JobId, id: &RunId) -> Result<Arc<Run>, Error> {
        self.stoppable_job(job)?;
        let run = self.catalog.visible_run(job, id, self.cx.rights)?;
        if let Some(definition) = self.catalog.definition_of(run) {
            self.authorize_stop(definition)?;
        }
        Ok(Arc::clone(run))
    }

    /// Like `stoppable_run`, for the right to run the job.
    pub(crate) fn runnable_run(&self, job: &JobId, id: &RunId) -> Result<Arc<Run>, Error> {
        self.runnable_job(job)?;
        let run = self.catalog.visible_run(job, id, self.cx.rights)?;
        if let Some(definition) = self.catalog.definition_of(run) {
            self.authorize(definition)?;
        }
        Ok(Arc::clone(run))
    }

    pub(super) fn authorize(&self, definition: &Definition) -> Result<(), Error> {
        self.cx
            .rights
            .authorize(Some(&definition.run_as()))
            .map_err(Error::from)
    }

    /// Checks that the caller may replace a stored version by another.
    pub(super) fn authorize_replacing(&self, stored: &Definition) -> Result<(), Error> {
        let job = self.catalog.jobs.get(&stored.job.id);
        let own_versions = job
            .into_iter()
            .flat_map(|job| job.versions.values().rev())
            .map_while(JobVersion::definition)
            .filter(|it| it.author.as_deref() == self.cx.rights.principal())
            .map(|it| it.run_as());
        self.cx
            .rights
            .authorize(Some(&stored.run_as().for_replacing(own_versions)))
            .map_err(Error::from)
    }

    pub(super) fn authorize_stop(&self, definition: &Definition) -> Result<(), Error> {
        self.cx
            .rights
            .authorize(Some(&definition.run_as().for_stopping()))
            .map_err(Error::from)
    }
}
