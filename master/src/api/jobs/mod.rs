//! The HTTP APIs of jobs: `/regency/jobs`, `/regency/pools`, `/regency/budgets`, and Metronome's `/v1/jobs`.
//!
//! As for services, every master answers reads after a read barrier, and writes are forwarded to the leader.

mod metronome;
mod native;
mod pools;
mod sandbox;
mod write;

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::any;
use percent_encoding::percent_decode_str;
use regency_api::routes;
use regency_auth::Caller;
use regency_jobs::JobId;
use regency_jobs::view::View;
use regency_workload::Error;
use serde_json::Value;

pub(super) use self::sandbox::collect_stderr;
use super::spawn_on_read_pool;
use super::workload::{Parameters, RequestContext, WorkloadError, json_body};
use crate::context::MasterContext;
use crate::workload::WorkloadRights;

pub(super) fn routes() -> Router<MasterContext> {
    let mut router = Router::new().route("/v1/queue", any(handle));
    for prefix in [
        routes::JOBS,
        routes::POOLS,
        routes::BUDGETS,
        "/v1/jobs",
        "/v0/scheduled-jobs",
    ] {
        for rest in ["", "/", "/{*path}"] {
            router = router.route(&format!("{prefix}{rest}"), any(handle));
        }
    }
    router
}

async fn handle(
    State(cx): State<MasterContext>,
    caller: Caller,
    head: Parts,
    body: Bytes,
) -> Result<Response, WorkloadError> {
    let path = percent_decode_str(head.uri.path())
        .decode_utf8_lossy()
        .into_owned();
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let method = head.method.as_str().replace("HEAD", "GET");
    let request = JobRequest {
        asked: Arc::new(RequestContext {
            cx,
            rights: WorkloadRights(caller),
            parameters: Parameters::from_uri(&head.uri)?,
            head,
        }),
        body,
    };
    match parts[..] {
        ["regency", "pools", ref rest @ ..] => pools::answer_pools(&request, &method, rest).await,
        ["regency", "budgets", ref rest @ ..] => {
            pools::answer_budgets(&request, &method, rest).await
        }
        ["regency", _, ref rest @ ..] => native::answer(&request, &method, rest).await,
        _ => metronome::answer(&request, &method, &parts).await,
    }
}

/// A request to either API.
struct JobRequest {
    asked: Arc<RequestContext>,
    body: Bytes,
}

impl JobRequest {
    fn json(&self) -> Result<Value, Error> {
        json_body(&self.body)
    }

    /// Reads a state that has every write that was answered before.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View<'_>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, WorkloadError> {
        self.asked.read_barrier().await?;
        let asked = Arc::clone(&self.asked);
        Ok(spawn_on_read_pool(move || {
            asked
                .cx
                .jobs
                .view(&asked.rights, Some(&asked.rights.0), read)
        })
        .await??)
    }

    /// Reads the result of a write that this master has just committed.
    fn read_own<T>(
        &self,
        read: impl FnOnce(&View<'_>) -> Result<T, Error>,
    ) -> Result<T, WorkloadError> {
        let RequestContext { cx, rights, .. } = &*self.asked;
        Ok(cx.jobs.view(rights, Some(&rights.0), read)?)
    }

    /// The error for a request that matches no route. `methods` are those of its path.
    fn no_route(&self, methods: &str) -> WorkloadError {
        let (method, path) = (&self.asked.head.method, self.asked.head.uri.path());
        match methods {
            "" => WorkloadError::Status(StatusCode::NOT_FOUND, format!("{path} does not exist")),
            _ => WorkloadError::Status(
                StatusCode::METHOD_NOT_ALLOWED,
                format!("{path} takes {methods}, not {method}"),
            ),
        }
    }
}

/// An id in a path. No job or schedule has an invalid one.
fn id(kind: &str, text: &str) -> Result<JobId, Error> {
    JobId::new(text).map_err(|why| Error::NotFound(format!("{kind} does not exist: {why}")))
}
