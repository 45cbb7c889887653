//! Requests of workload clients, which go to the masters round-robin until one answers.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use regency_client::{Answer, Http};
use serde_json::Value;
use tokio::time::sleep;

use crate::finding::ensure_or_finding;
use crate::recorder::Recorder;

/// Masters hold a request for 5 s during an election.
const TIMEOUT: Duration = Duration::from_secs(6);
/// The pause between two attempts, and between two polls of a client.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

fn is_retryable(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
}

pub(super) struct RetryingClient {
    record: Arc<Recorder>,
    http: Http,
    idempotency_prefix: String,
    /// Counts attempts, and so selects the next master.
    attempt: usize,
}

impl RetryingClient {
    pub(super) fn new(
        record: &Arc<Recorder>,
        idempotency_prefix: &str,
        first_attempt: usize,
    ) -> Self {
        Self {
            record: Arc::clone(record),
            http: record.http(),
            idempotency_prefix: idempotency_prefix.to_owned(),
            attempt: first_attempt,
        }
    }

    /// Creates or changes a pool; forced, since no guarantee fits while all agents are unreachable.
    pub(super) async fn set_pool(&mut self, pool: &str, settings: &Value) -> anyhow::Result<()> {
        let path = format!("/regency/pools/{pool}?force=true");
        let answer = self.request(Method::PUT, &path, settings.to_string()).await;
        ensure_or_finding(answer.status.is_success(), || {
            format!("PUT {path}: {} {}", answer.status, answer.text())
        })
    }

    /// Repeats a request with one idempotency key until the response is neither a server error nor 429.
    pub(super) async fn request(&mut self, method: Method, path: &str, body: String) -> Answer {
        let key = format!("{}-{}", self.idempotency_prefix, self.attempt);
        let headers = [
            ("content-type", "application/json"),
            ("idempotency-key", &key),
        ];
        loop {
            let masters = self.record.addresses();
            self.attempt += 1;
            let master = &masters[self.attempt % masters.len()];
            let request = self.http.request(
                method.clone(),
                master,
                path,
                &headers,
                body.clone().into(),
                TIMEOUT,
            );
            match request.await {
                Ok(answer) if !is_retryable(answer.status) => return answer,
                _ => sleep(PAUSE).await,
            }
        }
    }
}
