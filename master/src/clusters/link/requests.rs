//! Requests to a peer cluster, which try its masters in turn.
//!
//! A master is identified by its index in the peer's entry of `--peer-clusters`. It is found *silent* when a poll or
//! another call to it times out, which also ends the requests that are forwarded to it.

use std::time::Duration;

use anyhow::{anyhow, bail};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use regency_auth::peer::CLUSTER_HEADER;
use regency_http::RequestError;
use regency_telemetry::printable;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::PeerLink;

/// Very long, because a forwarded request may wait for a command that runs in a task. A request to a silent master ends
/// earlier, when a poll times out.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// The failure to forward a request to one master.
struct ForwardFailure {
    /// Whether the master certainly did not get the request, so that it may go to another one.
    was_not_sent: bool,
    error: String,
}

impl PeerLink {
    /// Sends a request to the first master that takes it. Also returns a future that completes when that master is
    /// found silent, so that the caller can stop waiting for the rest of the response body.
    pub(crate) async fn forward(
        &self,
        mut head: Parts,
        body: Bytes,
    ) -> anyhow::Result<(Response<Incoming>, impl Future<Output = ()> + use<>)> {
        let mut last_error = String::new();
        for master in self.masters_in_order() {
            let mut found_silent = Box::pin(self.wait_until_silent(master));
            let result = tokio::select! {
                result = self.send(master, &mut head, body.clone()) => {
                    result.map_err(|error| ForwardFailure {
                        was_not_sent: error.was_not_sent(),
                        error: error.to_string(),
                    })
                }
                () = &mut found_silent => Err(ForwardFailure {
                    was_not_sent: false,
                    error: self.timeout_message(master),
                }),
            };
            match result {
                Ok(response) => return Ok((response, found_silent)),
                Err(failure) if failure.was_not_sent || head.method.is_safe() => {
                    last_error = failure.error;
                }
                Err(ForwardFailure { error, .. }) => {
                    bail!("{error}; the request may have been carried out");
                }
            }
            self.prefer_master_after(master);
        }
        Err(anyhow!(last_error))
    }

    /// Sends an idempotent request of this cluster's masters, trying each master of the peer in turn.
    pub(in crate::clusters) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        bytes_max: usize,
    ) -> anyhow::Result<T> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(CONTENT_TYPE, "application/json")
            .body(());
        let (mut head, ()) = request.expect("the routes are valid paths").into_parts();
        let mut last_error = String::new();
        for master in self.masters_in_order() {
            let attempt = async {
                let response = self.send(master, &mut head, body.clone()).await?;
                read_json(response, bytes_max).await
            };
            last_error = match timeout(self.timeout, attempt).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) => format!("{:.300}", printable(&error.to_string())),
                Err(_) => {
                    self.health.send_modify(|it| it.n_timeouts[master] += 1);
                    self.timeout_message(master)
                }
            };
            self.prefer_master_after(master);
        }
        Err(anyhow!(last_error))
    }

    async fn send(
        &self,
        master: usize,
        head: &mut Parts,
        body: Bytes,
    ) -> Result<Response<Incoming>, RequestError> {
        head.headers.insert(CLUSTER_HEADER, self.home.clone());
        let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
        self.http
            .forward(
                &self.entry.masters[master],
                target,
                head,
                body,
                RESPONSE_TIMEOUT,
            )
            .await
    }

    fn masters_in_order(&self) -> impl Iterator<Item = usize> + use<> {
        let first = self.health.borrow().preferred_master;
        (first..self.entry.masters.len()).chain(0..first)
    }

    /// Moves the preference on from a master that failed.
    fn prefer_master_after(&self, master: usize) {
        self.health.send_modify(|health| {
            if health.preferred_master == master {
                health.preferred_master = (master + 1) % self.entry.masters.len();
            }
        });
    }

    /// Completes when a request to this master times out, or when this link is dropped because the peer's entry has
    /// changed.
    fn wait_until_silent(&self, master: usize) -> impl Future<Output = ()> + use<> {
        let mut health = self.health.subscribe();
        let n_before = health.borrow().n_timeouts[master];
        async move { drop(health.wait_for(|it| it.n_timeouts[master] > n_before).await) }
    }

    fn timeout_message(&self, master: usize) -> String {
        format!(
            "no response from {} within {} (--peer-timeout)",
            self.entry.masters[master],
            humantime::format_duration(self.timeout)
        )
    }
}

async fn read_json<T: DeserializeOwned>(
    response: Response<Incoming>,
    bytes_max: usize,
) -> anyhow::Result<T> {
    let status = response.status();
    let body = Limited::new(response.into_body(), bytes_max)
        .collect()
        .await;
    let body = body
        .map_err(|error| anyhow!("cannot read its response: {error}"))?
        .to_bytes();
    match status {
        StatusCode::OK => serde_json::from_slice(&body)
            .map_err(|error| anyhow!("its response is invalid: {error}")),
        StatusCode::NOT_FOUND => Err(anyhow!(
            "its release is too old for peers, or it is no Regency master"
        )),
        _ => Err(anyhow!(
            "it responds with {status}: {}",
            String::from_utf8_lossy(&body).trim()
        )),
    }
}
