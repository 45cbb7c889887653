//! The interface through which the `beforeDeploy` of apps runs as a job.
//!
//! `beforeDeploy` is a command, such as a database migration, that must succeed before a new version
//! of an app is rolled out. Deployments start and watch it through [`JobRunner`].

use regency_state::DocumentWrite;
use regency_wire::upstreams::BoundUpstreams;
use serde_json::Value;

use crate::Error;

/// The beginning of the ids of `beforeDeploy` jobs. The name of the app and eight hexadecimal digits follow.
pub const JOB_PREFIX: &str = "before-deploy.";
/// The label whose value is the id of the job's app.
pub const APP_LABEL: &str = "REGENCY_APP";

/// Whether an id is that of a `beforeDeploy` job, which only its app may define and start.
#[must_use]
pub fn is_job(id: &str) -> bool {
    let parts = id
        .strip_prefix(JOB_PREFIX)
        .and_then(|rest| rest.rsplit_once('.'));
    parts.is_some_and(|(_, digest)| {
        digest.len() == 8 && digest.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

/// The progress of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunStatus {
    /// It has no task.
    Waiting,
    /// Its task was launched.
    Running,
    /// Its command exited with 0.
    Succeeded,
    /// The run ended in any other way, or is no longer known; with the cause.
    Failed(String),
}

/// A job to store and start.
#[derive(Debug)]
pub struct JobOrder<'a> {
    /// Its definition, as in a request.
    pub body: Value,
    /// The stable ports of its app.
    pub upstreams: &'a BoundUpstreams,
    /// The author of its app, whose rights each launch checks.
    pub author: Option<&'a str>,
}

/// The jobs of one replicated state.
///
/// No method changes anything: the caller commits the returned writes. That commit is refused if other writes of jobs
/// come first.
pub trait JobRunner {
    /// The ids of the apps that have a `beforeDeploy` job.
    fn apps(&self) -> Vec<&str>;

    /// The progress of a run of a job.
    fn status(&self, job: &str, run: &str) -> RunStatus;

    /// Whether a job has an unfinished run, or a task that may still run.
    fn is_busy(&self, job: &str) -> bool;

    /// Returns the id of a new run, and the writes that start it.
    ///
    /// # Errors
    /// Why the job is refused.
    fn start(&self, order: &JobOrder<'_>) -> Result<(String, Vec<DocumentWrite>), Error>;

    /// The writes that stop the runs of a job that have no task yet.
    fn stop_unstarted(&self, job: &str) -> Vec<DocumentWrite>;

    /// The writes that remove a job.
    fn remove(&self, job: &str) -> Vec<DocumentWrite>;
}
