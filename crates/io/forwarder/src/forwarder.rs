//! The handle by which `regency discovery` starts, updates and stops the forwarder.
//!
//! A *stable port* has the same number on every machine, and leads to the serving instances of an app. A *VIP* is a
//! virtual address that leads to a stable port. This handle publishes the desired ports; a supervisor task opens them.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;

use regency_api::endpoints::Vip;
use tokio::sync::watch;

use crate::flags::ForwarderFlags;
use crate::gateways::Gateways;
use crate::listeners::Listeners;
use crate::metrics;
use crate::proxy::Limits;
use crate::socket_store::InheritedSockets;
use crate::supervisor::{DesiredState, PortTarget, Supervisor};
use crate::vips::Vips;

/// The reason that the forwarder cannot start.
#[derive(Debug, thiserror::Error)]
pub enum ForwarderError {
    /// A wildcard would collide with the listeners on loopback and gateways.
    #[error("--expose-stable-ports needs one address of this machine as --ip, not {0}")]
    WildcardAddress(IpAddr),
    /// Redirecting the VIP range would cut off a real network.
    #[error("--vip-range contains {0}, an address of this machine; choose an unused range")]
    RangeInUse(Ipv4Addr),
    /// The ranges could not be checked.
    #[error("cannot list the addresses of this machine to check --vip-range")]
    Interfaces(#[source] io::Error),
}

/// The stable ports and VIPs of this machine. It stops listening when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Forwarder {
    limits: Arc<Limits>,
    desired: watch::Sender<DesiredState>,
    problems: watch::Receiver<Vec<String>>,
}

impl Forwarder {
    /// Starts in the current tokio runtime. Ports and VIP redirections stay as they are until the first [`Self::update`].
    ///
    /// # Errors
    /// When the flags do not suit this machine.
    pub fn start(
        flags: &ForwarderFlags,
        ip: IpAddr,
        work_dir: &Path,
        inherited: InheritedSockets,
    ) -> Result<Self, ForwarderError> {
        if flags.expose_stable_ports && ip.is_unspecified() {
            return Err(ForwarderError::WildcardAddress(ip));
        }
        if let Some(ranges) = &flags.vip_range
            && let Some(address) = ranges
                .find_local_address()
                .map_err(ForwarderError::Interfaces)?
        {
            return Err(ForwarderError::RangeInUse(address));
        }
        regency_telemetry::catalogue::register(metrics::METRICS);
        let limits = Arc::new(Limits::new(flags.clone()));
        let exposed = flags.expose_stable_ports.then_some(ip);
        let supervisor = Supervisor::new(
            Listeners::new(Arc::clone(&limits), exposed, inherited),
            Gateways::load(work_dir, flags.forward_max_gateways),
            Vips::new(flags.vip_range.clone()),
        );
        let (desired, updates) = watch::channel(DesiredState::default());
        let problems = supervisor.problems();
        tokio::spawn(supervisor.run(updates));
        Ok(Self {
            limits,
            desired,
            problems,
        })
    }

    /// Replaces all ports. Established connections stay. Never blocks.
    pub fn update(&self, cluster: &str, ports: BTreeMap<u16, PortTarget>) {
        self.desired.send_modify(|desired| {
            desired.cluster = Some(cluster.to_owned());
            desired.ports = Arc::new(ports);
        });
    }

    /// Sets why the ports of the last [`Self::update`] may be outdated. They keep working, but agents start no tasks
    /// that depend on stable ports (`upstreams`).
    pub fn set_staleness(&self, reason: Option<String>) {
        self.desired.send_if_modified(|desired| {
            let is_modified = desired.staleness != reason;
            desired.staleness = reason;
            is_modified
        });
    }

    /// The address of a VIP; `None` outside of `--vip-range`, and without that flag.
    #[must_use]
    pub fn vip_address(&self, vip: &Vip) -> Option<Ipv4Addr> {
        let address = self.limits.flags.vip_range.as_ref()?.address(vip)?;
        Some(*address.ip())
    }

    /// The ports and VIPs that do not work, each with its cause.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.problems.borrow().clone()
    }

    /// Stops accepting, and waits up to `--forward-shutdown-timeout` for connections. The others are reset when the
    /// runtime ends. The rules of VIPs and the sockets at systemd stay for the next process.
    pub async fn shutdown(&self) {
        self.desired
            .send_modify(|desired| desired.is_stopped = true);
        // The supervisor drops its receiver when it has stopped.
        self.desired.closed().await;
        self.limits.drain().await;
    }
}
