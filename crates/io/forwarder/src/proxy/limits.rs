//! The budgets that all stable ports share: file descriptors, connections and buffered bytes. A *stable port* is a
//! fixed port whose connections are forwarded to the instances of an app.
//!
//! With a limit of 65,536 open files, 4,096 are left to the rest of the process. Of the other 61,440, listeners may
//! take half. With 40 listeners there is room for 30,700 connections, at two descriptors each. One port may have at
//! most half of them. The last fifth (6,140) is the *reserve*, which admits connections only to ports that have at most
//! a 64th of it (95). Flags may lower the limits of connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ::metrics::{Counter, Gauge, counter, gauge};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::time::Instant;

use super::ResetReason;
use crate::flags::ForwarderFlags;
use crate::metrics;

/// Descriptors that are left to the rest of the process: a quarter of the limit, but at most this.
const FILE_RESERVE_MAX: usize = 4096;
/// The number of ports that it takes to fill the reserve of connections.
const RESERVE_SHARES: usize = 64;
const DRAIN_INTERVAL: Duration = Duration::from_millis(10);

/// The used part of a budget.
#[derive(Debug)]
pub(super) struct Usage {
    amount: AtomicUsize,
    gauge: Gauge,
}

/// A part of a [`Usage`], which is returned when this is dropped.
#[derive(Debug)]
pub(super) struct Lease {
    usage: Arc<Usage>,
    amount: usize,
}

impl Usage {
    pub(super) fn new(gauge: Gauge) -> Arc<Self> {
        Arc::new(Self {
            amount: AtomicUsize::new(0),
            gauge,
        })
    }

    pub(super) fn get(&self) -> usize {
        self.amount.load(Ordering::Relaxed)
    }

    pub(super) fn lease(self: &Arc<Self>, amount: usize) -> Lease {
        self.amount.fetch_add(amount, Ordering::Relaxed);
        self.gauge.increment(amount as f64);
        Lease {
            usage: Arc::clone(self),
            amount,
        }
    }

    /// Leases one unit, unless the usage would then exceed `limit`.
    fn try_lease_one(self: &Arc<Self>, limit: usize) -> Option<Lease> {
        let lease = self.lease(1);
        if self.get() > limit {
            return None;
        }
        Some(lease)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.usage.amount.fetch_sub(self.amount, Ordering::Relaxed);
        self.usage.gauge.decrement(self.amount as f64);
    }
}

#[derive(Debug)]
pub(crate) struct Limits {
    pub(crate) flags: ForwarderFlags,
    /// The number of file descriptors for listeners and connections.
    descriptors_max: usize,
    connections_max: AtomicUsize,
    connections: Arc<Usage>,
    admitted: Counter,
    pub(super) buffered_bytes: Arc<Usage>,
    pub(super) forwarded_bytes: Counter,
}

impl Limits {
    /// Also raises the process's soft limit of open files to the hard one.
    pub(crate) fn new(flags: ForwarderFlags) -> Self {
        let file_limit = raise_file_limit();
        let limits = Self {
            flags,
            descriptors_max: file_limit - (file_limit / 4).min(FILE_RESERVE_MAX),
            connections_max: AtomicUsize::new(0),
            connections: Usage::new(gauge!(metrics::CONNECTIONS)),
            admitted: counter!(metrics::ADMITTED),
            buffered_bytes: Usage::new(gauge!(metrics::BUFFERED_BYTES)),
            forwarded_bytes: counter!(metrics::FORWARDED_BYTES),
        };
        limits.set_listener_count(0);
        limits
    }

    pub(crate) fn listeners_max(&self) -> usize {
        self.descriptors_max / 2
    }

    /// Records the number of listeners. The other descriptors are left to connections, which need two each.
    pub(crate) fn set_listener_count(&self, count: usize) {
        let possible = self.descriptors_max.saturating_sub(count) / 2;
        let allowed = possible.min(self.flags.forward_max_connections.get());
        self.connections_max.store(allowed, Ordering::Relaxed);
        gauge!(metrics::CONNECTIONS_MAX).set(allowed as f64);
    }

    /// Counts a connection against its port and the total.
    pub(super) fn admit(&self, port_connections: &Arc<Usage>) -> Result<[Lease; 2], ResetReason> {
        let total_max = self.connections_max.load(Ordering::Relaxed);
        let port_max = self
            .flags
            .forward_max_connections_per_port
            .get()
            .min(total_max.div_ceil(2));
        // The last fifth is for ports with few connections, so that some leaking apps do not close all others.
        let reserve = total_max / 5;
        let may_use_reserve = port_connections.get() <= reserve / RESERVE_SHARES;
        let usable_total = if may_use_reserve {
            total_max
        } else {
            total_max - reserve
        };
        let leases = [
            port_connections
                .try_lease_one(port_max)
                .ok_or(ResetReason::PortLimit)?,
            self.connections
                .try_lease_one(usable_total)
                .ok_or(ResetReason::TotalLimit)?,
        ];
        self.admitted.increment(1);
        Ok(leases)
    }

    /// Waits up to `--forward-shutdown-timeout` for all connections to end.
    pub(crate) async fn drain(&self) {
        let start = Instant::now();
        loop {
            let connections = self.connections.get();
            if connections == 0 {
                return;
            }
            if start.elapsed() >= self.flags.forward_shutdown_timeout {
                return tracing::info!(connections, "resetting connections through stable ports");
            }
            tokio::time::sleep(DRAIN_INTERVAL).await;
        }
    }
}

fn raise_file_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    ) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let limit = getrlimit(Resource::Nofile).current;
    limit
        .and_then(|it| it.try_into().ok())
        .unwrap_or(usize::MAX)
}
