//! Client for `/regency/jobs`. A request keeps its idempotency key when it is sent again, so retries are safe.
//!
//! A *run* is one execution of a job. Its *workflow* is the runs of all jobs that were started together with it.

use anyhow::{Context as _, anyhow};
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_api::clusters::validate_name;
use regency_api::jobs::{
    Applied, AppliedJob, Backfill, Backfilled, JobList, JobStatus, Run, RunList, Stopped,
    Submission, Workflow,
};
use regency_api::routes;
use regency_operator::OperatorClient;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::commands::ClusterFlags;
use crate::commands::definitions::readable_error;

/// The number of runs in one page of a history.
const RUNS_PER_PAGE: usize = 1_000;

#[derive(Debug)]
pub(super) struct JobClient(pub(super) OperatorClient);

impl JobClient {
    pub(super) async fn connect(masters: &ClusterFlags) -> anyhow::Result<Self> {
        Ok(Self(masters.client()?.with_all_members().await?))
    }

    /// The client for the cluster that has the tasks of a run.
    pub(super) fn client_for_tasks(&self, run: &Run) -> anyhow::Result<OperatorClient> {
        let Some(name) = &run.cluster else {
            return Ok(self.0.clone());
        };
        // The name becomes part of a URL path, and another cluster may have supplied it.
        validate_name(name).map_err(|error| anyhow!("the cluster of the run: {error}"))?;
        Ok(self.0.for_cluster(name))
    }

    /// Sends a request to the path that has the segments `parts` below `/regency/jobs`.
    async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        parts: &[&str],
        query: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<T> {
        anyhow::ensure!(!parts.contains(&""), "the id of a job or run is empty");
        let parts: String = parts
            .iter()
            .map(|it| format!("/{}", utf8_percent_encode(it, NON_ALPHANUMERIC)))
            .collect();
        let path = format!("{}{parts}?{query}", routes::JOBS);
        let response = self.0.request(&method, &path, body).await;
        let response =
            response.map_err(|failure| readable_error(failure, body.unwrap_or_default()))?;
        T::deserialize(response).with_context(|| format!("unexpected response to {path}"))
    }

    pub(super) async fn apply(&self, jobs: &Value, query: &str) -> anyhow::Result<Applied> {
        self.send(Method::PUT, &[], query, Some(jobs)).await
    }

    /// All jobs, or those of an application.
    pub(super) async fn list(&self, application: Option<&str>) -> anyhow::Result<JobList> {
        let query = application
            .map(|it| format!("application={}", utf8_percent_encode(it, NON_ALPHANUMERIC)));
        self.send(Method::GET, &[], &query.unwrap_or_default(), None)
            .await
    }

    pub(super) async fn prune(
        &self,
        job: &str,
        application: &str,
        query: &str,
    ) -> anyhow::Result<Stopped> {
        let body = json!({"application": application});
        self.send(Method::POST, &[job, "prune"], query, Some(&body))
            .await
    }

    pub(super) async fn status(&self, job: &str) -> anyhow::Result<JobStatus> {
        self.send(Method::GET, &[job], "progress=true", None).await
    }

    pub(super) async fn history(&self, job: &str, limit: usize) -> anyhow::Result<RunList> {
        let mut all = RunList::default();
        loop {
            let query = format!(
                "offset={}&limit={}",
                all.runs.len(),
                RUNS_PER_PAGE.min(limit - all.runs.len())
            );
            let page: RunList = self.send(Method::GET, &[job, "runs"], &query, None).await?;
            let is_last = page.runs.len() < RUNS_PER_PAGE;
            all.runs.extend(page.runs);
            all.total = page.total;
            if is_last {
                return Ok(all);
            }
        }
    }

    pub(super) async fn run(&self, job: &str, run: &str) -> anyhow::Result<Run> {
        self.send(Method::GET, &[job, "runs", run], "progress=true", None)
            .await
    }

    pub(super) async fn workflow(&self, job: &str, run: &str) -> anyhow::Result<Workflow> {
        self.send(
            Method::GET,
            &[job, "runs", run, "workflow"],
            "progress=true",
            None,
        )
        .await
    }

    pub(super) async fn submit(
        &self,
        job: &str,
        submission: &Submission,
    ) -> anyhow::Result<Workflow> {
        self.send(Method::POST, &[job, "runs"], "", Some(&json!(submission)))
            .await
    }

    pub(super) async fn backfill(
        &self,
        job: &str,
        request: &Backfill,
        dry_run: bool,
    ) -> anyhow::Result<Backfilled> {
        let query = format!("dryRun={dry_run}");
        self.send(
            Method::POST,
            &[job, "backfill"],
            &query,
            Some(&json!(request)),
        )
        .await
    }

    /// Pauses or resumes the schedules of a job.
    pub(super) async fn switch_schedules(
        &self,
        job: &str,
        action: &str,
    ) -> anyhow::Result<AppliedJob> {
        self.send(Method::POST, &[job, action], "", None).await
    }

    /// Stops, retries or releases a run.
    pub(super) async fn post_run_action(
        &self,
        job: &str,
        run: &str,
        action: &str,
    ) -> anyhow::Result<Workflow> {
        self.send(Method::POST, &[job, "runs", run, action], "", None)
            .await
    }

    pub(super) async fn stop_all(&self, job: &str) -> anyhow::Result<Stopped> {
        self.send_until_complete(job, "stop", "").await
    }

    /// Takes back one or all runs whose state in a peer cluster is unknown, so that they can start elsewhere.
    pub(super) async fn give_up(&self, job: &str, run: Option<&str>) -> anyhow::Result<Stopped> {
        let query = run.map(|it| format!("run={}", utf8_percent_encode(it, NON_ALPHANUMERIC)));
        self.send_until_complete(job, "give-up", &query.unwrap_or_default())
            .await
    }

    /// Repeats an action until the masters report no remaining runs, and adds up the stopped ones.
    async fn send_until_complete(
        &self,
        job: &str,
        action: &str,
        query: &str,
    ) -> anyhow::Result<Stopped> {
        let mut all = Stopped::default();
        loop {
            let part: Stopped = self.send(Method::POST, &[job, action], query, None).await?;
            all.stopped += part.stopped;
            if part.remaining == 0 {
                return Ok(all);
            }
        }
    }

    pub(super) async fn remove(&self, job: &str, stop_runs: bool) -> anyhow::Result<Stopped> {
        let removed = self
            .send(
                Method::DELETE,
                &[job],
                &format!("stopCurrentJobRuns={stop_runs}"),
                None,
            )
            .await;
        removed.map_err(|error| {
            // The masters refuse with "There are active job runs. Override with stopCurrentJobRuns=true". A user of
            // this command needs the name of its flag instead.
            let has_unfinished_runs = error.to_string().contains("stopCurrentJobRuns");
            if has_unfinished_runs {
                anyhow!("{job} has unfinished runs; wait for them, or add --stop-runs")
            } else {
                error
            }
        })
    }
}
