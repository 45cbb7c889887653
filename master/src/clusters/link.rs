//! Requests to the masters of one peer cluster, and the polls of its summary, which find a master that answers.
//!
//! A *peer* is another cluster, and its *summary* is a short status with its name, leader and feature level. `home` is
//! this cluster's name. A master of the peer is identified by its index in the peer's entry of `--peer-clusters`. It is
//! found *silent* when a poll or another call to it times out, which also ends the requests that are forwarded to it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{anyhow, bail};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use regency_api::clusters::{ClusterEntry, ClusterSummary};
use regency_api::routes;
use regency_auth::peer::CLUSTER_HEADER;
use regency_http::{Http, RequestError};
use regency_state::FEATURE_LEVEL_CLUSTERS;
use regency_telemetry::printable;
use regency_tls::{Files, KeyFiles, Mode, Tls};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::file::PeerEntry;
use crate::flags::PeerClusterFlags;
use crate::slots::SlotLimit;

const POLL_INTERVAL: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const SUMMARY_BYTES_MAX: usize = 16 << 10;
/// Very long, because a forwarded request may wait for a command that runs in a task. A request to a silent master ends
/// earlier, when a poll times out.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// The connections to one peer.
#[derive(Debug)]
pub(crate) struct PeerLink {
    pub(super) entry: PeerEntry,
    /// Limits the concurrent requests that are forwarded to the peer.
    pub(crate) slots: SlotLimit,
    home: HeaderValue,
    http: Http,
    timeout: Duration,
    health: watch::Sender<PeerHealth>,
}

#[derive(Debug, Default)]
struct PeerHealth {
    /// The master that is tried first.
    preferred_master: usize,
    /// The requests that each master has left unanswered. An increase wakes `wait_until_silent`.
    n_timeouts: Vec<u64>,
    last_success: Option<PollSuccess>,
    /// `None` unless the last poll failed.
    failure: Option<PollFailure>,
}

#[derive(Debug)]
struct PollSuccess {
    at: Instant,
    summary: ClusterSummary,
}

#[derive(Debug)]
struct PollFailure {
    since: Instant,
    last_error: String,
}

/// The failure to forward a request to one master.
struct ForwardFailure {
    /// Whether the master certainly did not get the request, so that it may go to another one.
    was_not_sent: bool,
    error: String,
}

impl PeerLink {
    /// Creates a link, which polls the peer's summary until it is dropped.
    pub(super) fn open(
        entry: &PeerEntry,
        home: &str,
        flags: &PeerClusterFlags,
    ) -> anyhow::Result<Arc<Self>> {
        let key_files = match (entry.cert.clone(), entry.key.clone()) {
            (Some(cert), Some(key)) => Some(KeyFiles { cert, key }),
            _ => None,
        };
        let tls = entry
            .ca
            .clone()
            .map(|ca| Tls::client(Mode::Require, Files { ca, own: key_files }))
            .transpose()?;
        let link = Arc::new(Self {
            entry: entry.clone(),
            slots: SlotLimit::new(flags.peer_requests_max.into()),
            home: home.parse()?,
            http: Http::new(&tls.unwrap_or_default()),
            timeout: flags.peer_timeout,
            health: watch::Sender::new(PeerHealth {
                n_timeouts: vec![0; entry.masters.len()],
                ..PeerHealth::default()
            }),
        });
        regency_runtime::spawn(poll_while_used(Arc::downgrade(&link)));
        Ok(link)
    }

    pub(crate) fn name(&self) -> &str {
        &self.entry.name
    }

    /// The peer's entry in the list of clusters.
    pub(crate) fn describe(&self) -> ClusterEntry {
        let health = self.health.borrow();
        let scheme = if self.http.uses_tls() {
            "https"
        } else {
            "http"
        };
        let error = health.failure.as_ref().map(|it| it.last_error.clone());
        // If all three masters of a peer hang, a poll fails only after three timeouts. To report the peer sooner, its
        // summary counts as overdue once the poll has had one timeout for a master that hangs, and half of a timeout
        // for the answer of the next master.
        let time_to_skip_one_master = self.timeout * 3 / 2;
        let age_max = POLL_INTERVAL + time_to_skip_one_master;
        let last_success = health.last_success.as_ref();
        let is_overdue = last_success.is_none_or(|it| it.at.elapsed() > age_max);
        ClusterEntry {
            name: self.name().to_owned(),
            is_home: false,
            url: Some(format!(
                "{scheme}://{}/",
                self.entry.masters[health.preferred_master]
            )),
            error: error.or_else(|| is_overdue.then(|| "no answer yet".to_owned())),
            age_ms: last_success.map(|it| it.at.elapsed().as_millis() as u64),
            summary: last_success.map(|it| it.summary.clone()),
        }
    }

    /// For how long the polls of the peer have failed, and why.
    pub(crate) fn poll_failure(&self) -> Option<(Duration, String)> {
        self.health
            .borrow()
            .failure
            .as_ref()
            .map(|it| (it.since.elapsed(), it.last_error.clone()))
    }

    /// The notices of the link's client certificate and CA, each with the name of its runbook.
    pub(crate) fn tls_notices(&self, wall_ms: u64) -> impl Iterator<Item = (&'static str, String)> {
        self.http
            .tls()
            .status()
            .notices(wall_ms)
            .into_iter()
            .map(|(kind, text)| {
                (
                    kind,
                    format!("for the peer cluster {}: {text}", self.name()),
                )
            })
    }

    /// Checks that the last poll succeeded: the peer has the expected name and feature level. Nothing may be forwarded
    /// to a peer below that level, which would give the user the rights of this cluster's certificate.
    pub(crate) async fn check_usable(&self) -> anyhow::Result<()> {
        let mut changes = self.health.subscribe();
        // A recent failure may be only a failover, so wait for it to end or to persist.
        let is_health_known = |health: &PeerHealth| match &health.failure {
            Some(failure) => failure.since.elapsed() >= self.timeout,
            None => health.last_success.is_some(),
        };
        drop(timeout(self.timeout, changes.wait_for(is_health_known)).await);
        // Whether or not the wait timed out, the current health decides. `describe` reports an error if the last poll
        // failed, or if the summary is missing or overdue.
        match self.describe().error {
            Some(error) => Err(anyhow!(error)),
            None => Ok(()),
        }
    }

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
    pub(super) async fn call<T: DeserializeOwned>(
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

    /// Fetches the peer's summary, updates its health, and returns the time until the next poll.
    async fn poll(&self) -> Duration {
        let start = Instant::now();
        let result = self
            .call(
                Method::GET,
                routes::CLUSTER_SUMMARY,
                Bytes::new(),
                SUMMARY_BYTES_MAX,
            )
            .await
            .and_then(|it| self.check_summary(it))
            .map_err(|error| error.to_string());
        let pause = if result.is_ok() {
            POLL_INTERVAL
        } else {
            RETRY_INTERVAL
        };
        self.health.send_modify(|health| match result {
            Ok(summary) => health.record_summary(&self.entry, summary),
            Err(error) => health.record_failure(&self.entry, start, error),
        });
        pause
    }

    fn check_summary(&self, summary: ClusterSummary) -> anyhow::Result<ClusterSummary> {
        if summary.name != self.name() {
            return Err(anyhow!(
                "its masters have the --cluster '{:.60}'; check --peer-clusters",
                printable(&summary.name)
            ));
        }
        regency_workload::Error::require_level(
            "a peer",
            FEATURE_LEVEL_CLUSTERS,
            summary.feature_level,
        )?;
        Ok(summary)
    }
}

impl PeerHealth {
    fn record_summary(&mut self, peer: &PeerEntry, summary: ClusterSummary) {
        if self.failure.is_some() {
            tracing::info!(cluster = peer.name, "peer cluster reachable");
        }
        self.failure = None;
        // Calling the peer's leader saves a hop. Switch only to a new leader, since the known leader may have proved
        // unreachable from here.
        let has_new_leader = self
            .last_success
            .as_ref()
            .is_none_or(|previous| previous.summary.leader != summary.leader);
        if has_new_leader
            && let Some(leader) = peer.masters.iter().position(|it| *it == summary.leader)
        {
            self.preferred_master = leader;
        }
        self.last_success = Some(PollSuccess {
            at: Instant::now(),
            summary,
        });
    }

    fn record_failure(&mut self, peer: &PeerEntry, poll_start: Instant, error: String) {
        let failing_since = match &self.failure {
            Some(failure) => failure.since,
            None => {
                tracing::warn!(cluster = peer.name, error, "peer cluster unreachable");
                poll_start
            }
        };
        self.failure = Some(PollFailure {
            since: failing_since,
            last_error: error,
        });
    }
}

async fn poll_while_used(link: Weak<PeerLink>) {
    while let Some(link) = link.upgrade() {
        let pause = link.poll().await;
        drop(link);
        sleep(pause).await;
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
