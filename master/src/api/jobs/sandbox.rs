//! Reads of the sandboxes of attempts: their progress when a client asks, and the end of stderr after a failure.
//!
//! An *attempt* is one task of a job's run. It may report its progress in the file `progress` of its sandbox.

use std::time::Duration;

use axum::body::to_bytes;
use axum::http::Request;
use futures::StreamExt as _;
use futures::future::join_all;
use regency_api::jobs::{Attempt, Run};
use regency_auth::Caller;
use regency_jobs::engine::{STDERR_BYTES, StderrRequest};
use regency_workload::Error;
use regency_workload::framework::JOBS;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::RequestContext;
use crate::api::agent_file;
use crate::context::MasterContext;
use crate::metrics::jobs::STDERR_LOST;

/// The most attempts whose progress is read for one response, and the bytes read of each.
const PROGRESS_ATTEMPTS_MAX: usize = 10;
const PROGRESS_BYTES: usize = 512;
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// The most stderr files that are fetched at a time, the tries for each file, and the timeout of each try.
const STDERR_FETCHES_MAX: usize = 4;
const STDERR_TRIES: u32 = 3;
const STDERR_TIMEOUT: Duration = Duration::from_secs(5);
const STDERR_BACKOFF_STEP: Duration = Duration::from_millis(200);

/// A file in the sandbox of an attempt, and its reader.
struct SandboxFile<'a> {
    cx: &'a MasterContext,
    caller: &'a Caller,
    agent: &'a str,
    path: String,
}

/// The body of `/files/read`.
#[derive(Debug, Deserialize)]
struct FilePart {
    offset: usize,
    data: String,
}

impl<'a> SandboxFile<'a> {
    fn new(
        cx: &'a MasterContext,
        caller: &'a Caller,
        agent: &'a str,
        task: &str,
        name: &str,
    ) -> Self {
        let framework = JOBS.id(&cx.consensus.state().get().state);
        Self {
            cx,
            caller,
            agent,
            path: format!("/frameworks/{framework}/executors/{task}/runs/latest/{name}"),
        }
    }

    /// The last bytes; `None` if the file does not exist, may not be read, or its agent does not answer.
    async fn tail(&self, bytes: usize) -> Option<String> {
        // A read without a range returns the size of the file as its offset.
        let size = self.read("", bytes).await?.offset;
        let range_query = format!("&offset={}&length={bytes}", size.saturating_sub(bytes));
        Some(self.read(&range_query, bytes).await?.data)
    }

    async fn read(&self, range_query: &str, bytes: usize) -> Option<FilePart> {
        let (mut head, ()) = Request::get(format!("/?path={}{range_query}", self.path))
            .body(())
            .ok()?
            .into_parts();
        head.extensions.insert(self.caller.clone());
        let response = agent_file(self.cx, self.agent, "read", &mut head).await;
        if !response.status().is_success() {
            return None;
        }
        // JSON escaping turns one byte into at most six.
        let body_bytes_max = 6 * bytes + 1024;
        let body = to_bytes(response.into_body(), body_bytes_max).await.ok()?;
        serde_json::from_slice(&body).ok()
    }
}

impl RequestContext {
    /// With the parameter `progress`, gives running attempts the last line of their file `progress`, and tells downloads
    /// from other preparations by the last line of `stderr`, to which the fetcher of every release logs.
    pub(super) async fn add_progress(&self, runs: &mut [Run]) -> Result<(), Error> {
        if !self.parameters.bool_or("progress", false)? {
            return Ok(());
        }
        let attempts = runs.iter_mut().flat_map(|run| &mut run.attempts);
        let active = attempts.filter(|attempt| !attempt.state.has_ended());
        let reads = active.take(PROGRESS_ATTEMPTS_MAX).map(|attempt| async {
            if attempt.started_ms.is_some() {
                attempt.progress = self.last_line(attempt, "progress").await;
            } else if attempt.step.as_deref() == Some("prepare") {
                let line = self.last_line(attempt, "stderr").await;
                if line.is_some_and(|it| it.starts_with("Fetching ")) {
                    attempt.step = Some("fetch".to_owned());
                }
            }
        });
        join_all(reads.collect::<Vec<_>>()).await;
        Ok(())
    }

    async fn last_line(&self, attempt: &Attempt, name: &str) -> Option<String> {
        let agent = attempt.agent_id.as_deref().unwrap_or_default();
        let file = SandboxFile::new(&self.cx, self.caller(), agent, &attempt.task_id, name);
        let text = timeout(PROGRESS_TIMEOUT, file.tail(PROGRESS_BYTES))
            .await
            .ok()??;
        let mut lines = text.split(['\n', '\r']).map(str::trim);
        lines.rfind(|line| !line.is_empty()).map(str::to_owned)
    }
}

/// Fetches the stderr files that the job engine requests, for as long as the master runs.
pub(in crate::api) async fn collect_stderr(cx: MasterContext) {
    let mut requests = cx.jobs.stderr_requests.lock().await;
    let requests = futures::stream::poll_fn(|context| requests.poll_recv(context));
    requests
        .for_each_concurrent(STDERR_FETCHES_MAX, |request| fetch_stderr(&cx, request))
        .await;
}

async fn fetch_stderr(cx: &MasterContext, request: StderrRequest) {
    let caller = cx.access.caller(request.principal.as_deref());
    let file = SandboxFile::new(cx, &caller, &request.agent, &request.task, "stderr");
    for n_failures in 0..STDERR_TRIES {
        sleep(STDERR_BACKOFF_STEP * n_failures).await;
        if let Ok(Some(text)) = timeout(STDERR_TIMEOUT, file.tail(STDERR_BYTES)).await {
            cx.jobs.engine.lock().await.add_stderr(&request.task, &text);
            cx.jobs.changed.notify_one();
            return;
        }
    }
    tracing::debug!(
        task_id = request.task,
        agent_id = request.agent,
        "cannot fetch stderr of failed attempt"
    );
    ::metrics::counter!(STDERR_LOST).increment(1);
}
