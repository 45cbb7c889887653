//! Proxies between agents and masters, for scenarios that partition agents.
//!
//! A *slot* is the set of ports of one present or future master. Agents reach each slot through its own proxy, at which
//! the run can cut their connections.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use regency_chaos::driver::ANY_MASTER;
use regency_chaos::links::Links;
use regency_chaos::run::RunPlan;
use regency_local::Cluster;
use tokio::net::TcpListener;

/// Flags with which a partitioned agent is unreachable after seconds.
const PING_FLAGS: [(&str, &str); 2] = [
    ("--agent-ping-timeout", "2s"),
    ("--max-agent-ping-timeouts", "3"),
];

/// A listener with its port for each slot of a master; none if the scenario needs none.
#[derive(Debug)]
pub(super) struct AgentProxies(Vec<(TcpListener, u16)>);

impl AgentProxies {
    pub(super) async fn for_plan(plan: &RunPlan, n_slots: u16) -> anyhow::Result<Self> {
        let mut listeners = Vec::new();
        if plan.scenario.partitions_agents() {
            for _ in 0..n_slots {
                listeners.push(Links::listen().await?);
            }
        }
        Ok(Self(listeners))
    }

    pub(super) fn ports(&self) -> Vec<u16> {
        self.0.iter().map(|(_, port)| *port).collect()
    }

    /// The flags that masters need beside `user_flags`.
    pub(super) fn master_flags(&self, user_flags: &[String]) -> Vec<String> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let is_given = |name: &str| {
            user_flags
                .iter()
                .any(|flag| flag.replace('_', "-").starts_with(name))
        };
        let missing = PING_FLAGS.into_iter().filter(|(name, _)| !is_given(name));
        missing
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }

    /// Starts to forward from each proxy to the agent port of its slot. These ports are consecutive, beginning with
    /// that of the first master.
    pub(super) fn start_forwarding(self, cluster: &Cluster) -> anyhow::Result<Option<Arc<Links>>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let first = cluster.masters[0].grpc.as_deref();
        let first: SocketAddr = first.context("master without an agent port")?.parse()?;
        let links = Arc::new(Links::default());
        for ((listener, _), port) in self.0.into_iter().zip(first.port()..) {
            links.forward(listener, ANY_MASTER, SocketAddr::new(first.ip(), port));
        }
        Ok(Some(links))
    }
}
