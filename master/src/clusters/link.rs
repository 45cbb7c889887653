//! The link to one peer cluster, and the polls of its summary, which find a master that answers.
//!
//! A *peer* is another cluster, and its *summary* is a short status with its name, leader and feature level. `home` is
//! this cluster's name. A master of the peer is identified by its index in the peer's entry of `--peer-clusters`.

mod requests;

use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use http::{HeaderValue, Method};
use regency_api::clusters::{ClusterEntry, ClusterSummary};
use regency_api::routes;
use regency_http::Http;
use regency_runtime::sockets::SocketShare;
use regency_state::FEATURE_LEVEL_FLOOR;
use regency_telemetry::printable;
use regency_tls::{Files, KeyFiles, Mode, Tls};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::file::PeerEntry;
use crate::flags::PeerClusterFlags;
use crate::slots::SlotLimit;

const POLL_INTERVAL: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const SUMMARY_BYTES_MAX: usize = 16 << 10;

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

impl PeerLink {
    /// Creates a link, which polls the peer's summary until it is dropped.
    pub(super) fn open(
        entry: &PeerEntry,
        home: &str,
        flags: &PeerClusterFlags,
        sockets: SocketShare,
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
            http: Http::with_sockets(&tls.unwrap_or_default(), sockets),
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
    /// to a peer below the floor, which might give the user the rights of this cluster's certificate.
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
            FEATURE_LEVEL_FLOOR,
            summary.feature_level,
        )?;
        Ok(summary)
    }
}

async fn poll_while_used(link: Weak<PeerLink>) {
    while let Some(link) = link.upgrade() {
        let pause = link.poll().await;
        drop(link);
        sleep(pause).await;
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
