//! The HTTP APIs of jobs: `/regency/jobs`, `/regency/pools`, `/regency/budgets`, and Metronome's `/v1/jobs`.
//!
//! As for services, every master answers reads after a read barrier, and writes are forwarded to the leader.

pub(super) mod metronome;
pub(super) mod native;
pub(super) mod pools;
mod sandbox;
mod write;

use regency_jobs::request::Request;
use regency_jobs::view::View;
use regency_jobs::{JobId, RunId};
use regency_workload::Error;
use serde_json::Value;

pub(super) use self::sandbox::collect_stderr;
use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError};

impl RequestContext {
    pub(super) fn job_id(&self) -> Result<JobId, Error> {
        parse_id("Job", self.path_value("job"))
    }

    pub(super) fn schedule_id(&self) -> Result<JobId, Error> {
        parse_id("Schedule", self.path_value("schedule"))
    }

    pub(super) fn run_id(&self) -> RunId {
        self.path_value("run").into()
    }

    pub(super) fn job_removal(&self) -> Result<Request, Error> {
        Ok(Request::Remove {
            job: self.job_id()?,
            stop_runs: self.parameters.bool_or("stopCurrentJobRuns", false)?,
        })
    }

    /// The job definition in the body. Its id defaults to the one in the path, and must match it.
    pub(super) fn job_definition(&self) -> Result<Value, Error> {
        let job = self.job_id()?;
        let mut members = regency_workload::json::object(&self.json()?)?;
        let body_id = members.entry("id").or_insert_with(|| job.as_str().into());
        if body_id != job.as_str() {
            return Err(Error::invalid(
                "/id",
                format!("is {body_id}, and the path names '{job}'"),
            ));
        }
        Ok(members.into())
    }

    /// Reads a state that has every write that was answered before.
    pub(super) async fn read_jobs<T: Send + 'static>(
        &self,
        read: fn(&Self, &View<'_>) -> Result<T, Error>,
    ) -> Result<T, WorkloadError> {
        self.read_barrier().await?;
        let request = self.clone();
        Ok(spawn_on_read_pool(move || request.view_jobs(|view| read(&request, view))).await??)
    }

    /// Reads this master's state, such as the result of a write that it has just committed.
    fn view_jobs<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> T {
        self.cx.jobs.view(&self.rights, Some(self.caller()), read)
    }
}

/// Parses an id from a path. An invalid id is reported as not found.
fn parse_id(kind: &str, text: &str) -> Result<JobId, Error> {
    JobId::new(text).map_err(|reason| Error::NotFound(format!("{kind} does not exist: {reason}")))
}
