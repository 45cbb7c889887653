//! The jobs that run the `beforeDeploy` of apps.
//!
//! A `beforeDeploy` is a command, such as a migration, that must succeed before a new version of an
//! app is deployed. It runs as a job with a reserved id, which the engine of apps starts, watches
//! and removes through [`AppJobs`].
//!
//! These calls reuse the `RequestPlanner` that serves clients, which collects the writes of one log entry in its
//! `draft`.

use regency_api::jobs::Submission;
use regency_state::DocumentWrite;
use regency_workload::before_deploy::{
    self, APP_LABEL, JOB_PREFIX, JobOrder, JobRunner, RunStatus,
};
use regency_workload::{Denial, Error, Rights, RunAs};

use super::{Context, RequestPlanner};
use crate::job::JobVersion;
use crate::run::Outcome;
use crate::{Catalog, JobId, spec};

/// The digest by which a client's repeated request is recognized. Calls from the engine of apps have none.
const NO_REQUEST_DIGEST: Option<String> = None;

/// The jobs of a catalog, as apps use them.
pub struct AppJobs<'a> {
    /// The newest jobs.
    pub catalog: &'a Catalog,
    /// The time and the masters' settings. Its rights are not used.
    pub cx: Context<'a>,
}

/// The rights of an app's author. They allow everything, since they were checked with the app.
struct Author<'a>(Option<&'a str>);

impl Rights for Author<'_> {
    fn principal(&self) -> Option<&str> {
        self.0
    }

    fn may_view(&self, _: Option<&RunAs>) -> bool {
        true
    }

    fn authorize(&self, _: Option<&RunAs>) -> Result<(), Denial> {
        Ok(())
    }
}

fn job_id(text: &str) -> JobId {
    JobId::new(text).expect("the parts of an app's id are valid in a job's")
}

impl JobRunner for AppJobs<'_> {
    /// The ids of the apps that have such a job.
    fn apps(&self) -> Vec<&str> {
        // Jobs are sorted by id, so the search begins at the prefix `before-deploy.`, less the dot that no id may end
        // with. That also finds ordinary jobs such as `before-deploy-x`, which the filter drops.
        let stem = JOB_PREFIX.trim_end_matches('.');
        let jobs = self.catalog.jobs.range(job_id(stem)..);
        jobs.take_while(|(id, _)| id.as_str().starts_with(stem))
            .filter(|(id, _)| before_deploy::is_job(id.as_str()))
            .filter_map(|(_, job)| Some(job.definition()?.job.labels.get(APP_LABEL)?.as_str()))
            .collect()
    }

    fn status(&self, job: &str, run: &str) -> RunStatus {
        let Some(run) = self.catalog.run_of(&job_id(job), &run.into()) else {
            return RunStatus::Failed("its run was removed, so its result is unknown".to_owned());
        };
        let cause = match run.end.map(|end| end.outcome) {
            None if run.active.is_empty() => return RunStatus::Waiting,
            None => return RunStatus::Running,
            Some(Outcome::Succeeded) => return RunStatus::Succeeded,
            Some(Outcome::TimedOut) => Some("it took longer than its timeoutSeconds".to_owned()),
            Some(Outcome::Stopped) => run
                .stop_request
                .as_ref()
                .map(|stop| format!("it was stopped, because {}", stop.reason)),
            Some(_) => run
                .reported_failure()
                .map(|attempt| attempt.message.clone()),
        };
        RunStatus::Failed(
            cause
                .filter(|text| !text.is_empty())
                .unwrap_or_else(|| "its task did not succeed".to_owned()),
        )
    }

    fn is_busy(&self, job: &str) -> bool {
        let id = job_id(job);
        let mut tasks = self
            .catalog
            .tasks
            .iter()
            .filter(|(run, _)| run.job == id)
            .flat_map(|(_, tasks)| tasks.values());
        self.catalog.unfinished_runs(&id).next().is_some() || tasks.any(|task| !task.is_terminal())
    }

    /// Returns the id of a new run, and the writes that store the job and create that run.
    fn start(&self, order: &JobOrder<'_>) -> Result<(String, Vec<DocumentWrite>), Error> {
        let cx = Context {
            rights: &Author(order.author),
            ..self.cx
        };
        // `spec::read` is bypassed: the body has no defaults to fill in, and may have fields that
        // only apps accept.
        let job: spec::JobSpec = regency_workload::json::deserialize_with_path(&order.body)?;
        spec::validate(&job, None, cx.wall)?;
        spec::validate_pools(&job, cx.state)?;
        let mut planner = RequestPlanner::new(self.catalog, cx, NO_REQUEST_DIGEST);
        // Store the job. The planner keeps each resulting definition for later steps, and here there is exactly one.
        planner.write_version(&job, order.upstreams.clone(), order.author);
        let definition = planner.definitions.remove(0);
        // Create the run. A client's request can start several numbered workflows, each with the jobs that it names and
        // those that depend on them. This call is the simplest case: one workflow with one named job.
        let workflow_number = 0;
        let is_named_by_request = |_: &JobId| true;
        let run = planner.start(
            vec![&definition],
            is_named_by_request,
            &Submission::default(),
            workflow_number,
        )?;
        planner.check_fits()?;
        Ok((run.to_string(), planner.draft.into_writes()))
    }

    fn stop_unstarted(&self, job: &str) -> Vec<DocumentWrite> {
        let id = job_id(job);
        let mut draft = RequestPlanner::new(self.catalog, self.cx, NO_REQUEST_DIGEST).draft;
        let runs = self
            .catalog
            .unfinished_runs(&id)
            .filter(|run| run.active.is_empty() && run.stop_request.is_none())
            // After a restore, `active` lacks the tasks that were launched since the backup. The catalog has them.
            .filter(|run| !self.catalog.tasks.contains_key(&run.key));
        draft.stop_runs(runs, "its app no longer waits for it");
        draft.into_writes()
    }

    fn remove(&self, job: &str) -> Vec<DocumentWrite> {
        let id = job_id(job);
        let mut draft = RequestPlanner::new(self.catalog, self.cx, NO_REQUEST_DIGEST).draft;
        if let Some(definition) = self.catalog.definition(&id) {
            let removal = JobVersion::Removed {
                at: self.cx.now,
                request: None,
            };
            draft.remove_job(&id, &removal, definition.author.as_deref());
        }
        draft.into_writes()
    }
}
