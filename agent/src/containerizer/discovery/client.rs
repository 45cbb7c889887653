//! Queries of the discovery, and the wait of a launch for its stable ports.
//!
//! The *discovery* is the `regency discovery` process on the agent's machine. It forwards connections to apps from
//! fixed local ports (*stable ports*) and virtual IP addresses (*VIPs*). The *upstreams* of a task are the apps that it
//! calls through stable ports. A *gateway* is this machine's address on a Docker bridge, which containers call instead
//! of loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use regency_forwarder::link::{self, Gateway, LinkError, Request, Response};
use regency_runtime::Backoff;
use regency_wire::upstreams::BoundUpstreams;
use tokio::time::Instant;

use crate::state::discovery::DiscoveryStatus;

/// Pauses between the queries of a launch.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The timeout for adding a gateway. It is short, because a container without upstreams may never call a VIP.
const ADD_GATEWAY_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason that the discovery did not confirm a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpstreamError {
    #[error("upstreams need `regency discovery` beside the agent: {0}. Start or restart it there")]
    Unreachable(LinkError),
    #[error(
        "`regency discovery` beside the agent cannot serve the upstreams: {0}. See `regency status`"
    )]
    Refused(String),
}

#[derive(Debug, Default)]
pub(crate) struct DiscoveryClient {
    pub(crate) status: Arc<DiscoveryStatus>,
    /// `--upstreams-timeout`.
    timeout: Duration,
    has_vips: AtomicBool,
    /// Whether no task has upstreams. The `watcher` module caches the result of its search through the tasks here, and
    /// each launch with upstreams clears it.
    pub(super) is_known_unneeded: AtomicBool,
}

impl DiscoveryClient {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            ..Self::default()
        }
    }

    /// Whether the discovery had a range of VIPs when it last responded.
    pub(crate) fn has_vips(&self) -> bool {
        self.has_vips.load(Ordering::SeqCst)
    }

    pub(super) async fn query(&self, request: &Request) -> Result<Response, LinkError> {
        let cluster = self.status.attachment().cluster.ok_or(LinkError::Absent)?;
        let response = link::query(&cluster.to_string(), request).await?;
        self.has_vips.store(response.has_vips, Ordering::SeqCst);
        Ok(response)
    }

    /// The metrics of the discovery; none on a machine that runs no discovery.
    pub(crate) async fn metrics(&self) -> Result<String, String> {
        let request = Request {
            wants_metrics: true,
            ..Request::default()
        };
        match self.query(&request).await {
            Ok(response) => response.metrics.ok_or_else(|| {
                "it gives no metrics; if its release is older than the agent's, restart it"
                    .to_owned()
            }),
            Err(LinkError::Absent) => Ok(String::new()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Waits until the discovery listens on the ports of `upstreams`, at `gateway` or else on loopback. Before that,
    /// any process could listen there and receive the task's passwords.
    pub(crate) async fn confirm_ports(
        &self,
        upstreams: &BoundUpstreams,
        gateway: Option<Gateway>,
    ) -> Result<(), UpstreamError> {
        if upstreams.is_empty() {
            return Ok(());
        }
        self.is_known_unneeded.store(false, Ordering::SeqCst);
        let ports = upstreams.values().map(|upstream| upstream.port).collect();
        let request = Request {
            ports,
            gateway,
            ..Request::default()
        };
        self.repeat_until_accepted(&request, self.timeout).await
    }

    /// Asks the discovery to listen at a gateway. Fails immediately if none is running: the `watcher` module sends the
    /// gateways when one starts.
    pub(crate) async fn add_gateway(&self, gateway: Gateway) -> Result<(), UpstreamError> {
        let request = Request {
            gateway: Some(gateway),
            ..Request::default()
        };
        // This first query only finds out whether a discovery is running.
        self.query(&request)
            .await
            .map_err(UpstreamError::Unreachable)?;
        self.repeat_until_accepted(&request, ADD_GATEWAY_TIMEOUT)
            .await
    }

    /// Repeats `request` until the discovery accepts it. Returns the last error after `timeout`.
    async fn repeat_until_accepted(
        &self,
        request: &Request,
        timeout: Duration,
    ) -> Result<(), UpstreamError> {
        let start = Instant::now();
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let error = match self.query(request).await.map(|response| response.refusal) {
                Ok(None) => return Ok(()),
                Ok(Some(reason)) => UpstreamError::Refused(reason),
                Err(error) => UpstreamError::Unreachable(error),
            };
            if start.elapsed() >= timeout {
                return Err(error);
            }
            backoff.wait().await;
        }
    }
}
