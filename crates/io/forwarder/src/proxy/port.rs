//! One stable port, whose listeners share its backends and its limit of connections.
//!
//! A *stable port* forwards TCP connections to the instances of an app, its *backends*. It has one listener on each of
//! its local addresses. A listener on a *gateway*, this machine's address on a bridge of containers, serves only those
//! containers.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use regency_runtime::Backoff;
use tokio::net::{TcpListener, TcpStream};

use super::ResetReason;
use super::balancer::Balancer;
use super::limits::{Limits, Usage};
use super::relay::relay;
use crate::link::Gateway;

/// How long a limit is still reported after it was last reached.
const LIMIT_RETENTION: Duration = Duration::from_secs(60);
/// Pauses after a failed `accept`, as for want of memory.
const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(10);
const ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(1);

pub(crate) struct StablePort {
    limits: Arc<Limits>,
    balancer: Balancer,
    connections: Arc<Usage>,
    /// The limit that last made this port reset a connection, and the time of that.
    last_reached_limit: Mutex<Option<(ResetReason, Instant)>>,
}

impl StablePort {
    pub(crate) fn new(limits: Arc<Limits>) -> Self {
        Self {
            limits,
            balancer: Balancer::default(),
            connections: Usage::new(::metrics::Gauge::noop()),
            last_reached_limit: Mutex::default(),
        }
    }

    pub(crate) fn set_backends(&self, backends: &[SocketAddr]) {
        self.balancer.set_backends(backends);
    }

    /// The limit at which a connection was reset recently.
    pub(crate) fn recently_reached_limit(&self) -> Option<ResetReason> {
        let (limit, time) = (*self
            .last_reached_limit
            .lock()
            .unwrap_or_else(PoisonError::into_inner))?;
        (time.elapsed() < LIMIT_RETENTION).then_some(limit)
    }

    /// Accepts connections until it is cancelled. Each is forwarded in its own task, which outlives this one.
    pub(crate) async fn accept(
        self: Arc<Self>,
        socket: Arc<TcpListener>,
        gateway: Option<Gateway>,
    ) {
        let mut backoff = Backoff::new(ACCEPT_PAUSE_MIN, ACCEPT_PAUSE_MAX);
        loop {
            match socket.accept().await {
                // Linux takes packets for any of its addresses on any interface (RFC 1122, 3.3.4.2, "Weak ES").
                // So another machine can reach a gateway, and is turned away here.
                Ok((_, peer)) if gateway.is_some_and(|gateway| !gateway.contains(peer.ip())) => {
                    ResetReason::ForeignClient.record();
                }
                Ok((client, _)) => {
                    backoff.reset();
                    self.admit(client);
                }
                Err(error) => {
                    if backoff.attempts() == 0 {
                        tracing::warn!(%error, "cannot accept connections on a stable port");
                    }
                    backoff.wait().await;
                }
            }
        }
    }

    /// Forwards a connection if the limits allow it. Otherwise it is dropped, which resets it: its linger time is 0.
    fn admit(self: &Arc<Self>, client: TcpStream) {
        match self.limits.admit(&self.connections) {
            Ok(leases) => {
                let port = Arc::clone(self);
                tokio::spawn(async move {
                    if let Err(reason) = port.forward(client).await {
                        reason.record();
                    }
                    drop(leases);
                });
            }
            Err(limit) => {
                limit.record();
                let mut last = self
                    .last_reached_limit
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner);
                *last = Some((limit, Instant::now()));
            }
        }
    }

    async fn forward(&self, client: TcpStream) -> Result<(), ResetReason> {
        let flags = &self.limits.flags;
        let connecting = self.balancer.connect(flags.forward_connect_timeout);
        let backend = tokio::time::timeout(flags.forward_backend_timeout, connecting).await;
        relay(
            client,
            backend.map_err(|_| ResetReason::NoBackend)?,
            &self.limits,
        )
        .await
    }
}
