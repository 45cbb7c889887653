//! The main loop of port forwarding in a discovery process: it owns listeners, gateways and VIPs. It also answers
//! agents that ask whether a task's ports are ready, so they notice when it stalls.
//!
//! A *stable port* forwards connections to the instances of an app, and a *VIP* is a virtual address that leads to one.
//! A *gateway* is this machine's address on a bridge of containers. The *link* is the Unix socket for agents: while
//! another discovery process holds it, this one is a *standby* and opens no ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use regency_api::endpoints::Vip;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use uuid::Uuid;

use crate::gateways::Gateways;
use crate::link::{LinkServer, Request, Response, UNBOUND_PORTS_MAX};
use crate::listeners::Listeners;
use crate::vips::Vips;

/// Between attempts to bind a port, or to take over from another discovery.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Further problems are only counted.
const PROBLEMS_MAX: usize = 50;

/// The destination of a stable port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortTarget {
    /// The serving instances.
    pub backends: Vec<SocketAddr>,
    /// The virtual address that leads to the port.
    pub vip: Option<Vip>,
}

/// The input of the supervisor.
#[derive(Debug, Clone, Default)]
pub(crate) struct DesiredState {
    /// The id of the cluster; `None` before the first list of ports has arrived.
    pub(crate) cluster: Option<String>,
    pub(crate) ports: Arc<BTreeMap<u16, PortTarget>>,
    /// The reason why `ports` may be outdated.
    pub(crate) staleness: Option<String>,
    pub(crate) is_stopped: bool,
}

pub(crate) struct Supervisor {
    /// Identifies this start of the process to agents.
    instance: Uuid,
    desired: DesiredState,
    listeners: Listeners,
    gateways: Gateways,
    vips: Vips,
    link: LinkServer,
    problems: watch::Sender<Vec<String>>,
}

impl Supervisor {
    pub(crate) fn new(listeners: Listeners, gateways: Gateways, vips: Vips) -> Self {
        Self {
            instance: Uuid::new_v4(),
            desired: DesiredState::default(),
            listeners,
            gateways,
            vips,
            link: LinkServer::default(),
            problems: watch::Sender::default(),
        }
    }

    pub(crate) fn problems(&self) -> watch::Receiver<Vec<String>> {
        self.problems.subscribe()
    }

    /// Runs until it is stopped. It drops `updates` last, so the sender can tell when all sockets are closed.
    pub(crate) async fn run(mut self, mut updates: watch::Receiver<DesiredState>) {
        let mut retries = tokio::time::interval(RETRY_INTERVAL);
        retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                changed = updates.changed() => {
                    self.desired = updates.borrow_and_update().clone();
                    if changed.is_err() || self.desired.is_stopped {
                        break;
                    }
                    self.reconcile().await;
                }
                (request, responder) = self.link.next_request() => {
                    responder.send(self.respond(&request).await);
                }
                _ = retries.tick() => self.retry().await,
            }
        }
        // A standby takes over as soon as the link is free, and must find the ports free too.
        self.listeners.stop().await;
        self.vips.stop().await;
        drop(self);
    }

    async fn retry(&mut self) {
        let has_expired = self.gateways.remove_expired();
        self.gateways.save().await;
        if has_expired || !self.link.is_listening() || self.listeners.has_bind_errors() {
            self.reconcile().await;
        } else {
            self.publish_problems();
        }
    }

    /// Brings listeners and VIPs to the desired state, or stops them on a standby.
    async fn reconcile(&mut self) {
        let Some(cluster) = &self.desired.cluster else {
            return;
        };
        self.link.claim_socket(cluster).await;
        if self.link.is_standby() {
            self.listeners.update(&BTreeMap::new(), &[]).await;
            self.vips.stop().await;
        } else {
            let gateways = self.gateways.list();
            self.listeners.update(&self.desired.ports, &gateways).await;
            let unbound = self.listeners.unbound_ports();
            self.vips.update(&self.desired.ports, &unbound, gateways);
        }
        self.publish_problems();
    }

    fn publish_problems(&self) {
        let mut problems = Vec::from_iter(self.link.problem());
        problems.extend(self.gateways.problem());
        problems.extend(self.listeners.problems());
        problems.extend(self.vips.problems());
        if problems.len() > PROBLEMS_MAX {
            let omitted = problems.split_off(PROBLEMS_MAX).len();
            problems.push(format!("{omitted} more problems of stable ports and VIPs"));
        }
        let previous = BTreeSet::from_iter(self.problems.send_replace(problems.clone()));
        for problem in problems.iter().filter(|it| !previous.contains(*it)) {
            tracing::warn!(problem, "forwarding impaired");
        }
        if problems.is_empty() && !previous.is_empty() {
            tracing::info!("forwarding recovered");
        }
    }

    async fn respond(&mut self, request: &Request) -> Response {
        let refusal = self.prepare_for_task(request).await.err();
        let unbound = self.listeners.unbound_ports().into_iter();
        Response {
            instance: self.instance,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            refusal,
            staleness: self.desired.staleness.clone(),
            // One more than the limit shows the agent that the limit is exceeded.
            unbound_ports: unbound.take(UNBOUND_PORTS_MAX + 1).collect(),
            problems: self.problems.borrow().clone(),
            has_vips: self.vips.is_enabled(),
            metrics: request.wants_metrics.then(render_metrics).flatten(),
        }
    }

    /// Adds the gateway that an agent's request names. The error is the reason why the agent's task cannot start yet.
    async fn prepare_for_task(&mut self, request: &Request) -> Result<(), String> {
        if let Some(gateway) = request.gateway {
            let is_new = self
                .gateways
                .insert(gateway)
                .map_err(|error| error.to_string())?;
            if is_new {
                self.gateways.save().await;
                self.reconcile().await;
            }
            if self.vips.has_pending_rules(gateway) {
                return Err(format!(
                    "the rules of VIPs for {gateway} are not installed yet"
                ));
            }
        }
        // In an outdated list of ports, a port that the task will call may still lead to another app.
        if let Some(reason) = &self.desired.staleness
            && !request.ports.is_empty()
        {
            return Err(format!("its list is stale: {reason}"));
        }
        let host = request
            .gateway
            .map_or(Ipv4Addr::LOCALHOST, |it| it.address());
        for &port in &request.ports {
            if let Some(reason) = self.listeners.unbound_reason((host, port).into()) {
                return Err(reason);
            }
        }
        Ok(())
    }
}

fn render_metrics() -> Option<String> {
    let recorder = regency_telemetry::install_metrics()
        .inspect_err(|error| tracing::warn!(%error, "cannot give an agent the metrics"));
    Some(recorder.ok()?.render())
}
