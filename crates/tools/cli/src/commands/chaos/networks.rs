//! Network namespaces for masters, for scenarios with packet loss.
//!
//! A *slot* is the place of one present or future master, counted from 1. Each slot has its own namespace.

use regency_chaos::links::Links;
use regency_chaos::namespaces::Namespaces;
use regency_chaos::run::RunPlan;
use regency_local::{Namespace, Netns};
use tokio::net::TcpListener;

/// One network namespace per master, or the reason why they are unavailable.
#[derive(Debug, Default)]
pub(super) struct Networks {
    /// One for each slot, from the first on.
    pub(super) namespaces: Option<Namespaces>,
    /// The reason why namespaces are unavailable although the scenario needs them.
    pub(super) unavailable_reason: Option<String>,
}

impl Networks {
    /// Creates the namespaces if the scenario needs them.
    pub(super) fn for_plan(plan: &RunPlan, n_slots: u16) -> Self {
        if !plan.scenario.needs_namespaces() {
            return Self::default();
        }
        match Namespaces::create(n_slots) {
            Ok(namespaces) => Self {
                namespaces: Some(namespaces),
                unavailable_reason: None,
            },
            Err(error) => Self {
                namespaces: None,
                unavailable_reason: Some(format!("{error:#}")),
            },
        }
    }

    /// The namespace and address of each slot, for the configuration of the cluster.
    pub(super) fn netns(&self) -> Netns {
        let Some(namespaces) = &self.namespaces else {
            return Netns::default();
        };
        let slots = (1..=namespaces.count()).map(|slot| Namespace {
            host: namespaces.address(slot).to_string(),
            namespace: namespaces.path(slot),
        });
        Netns(slots.collect())
    }

    /// Binds the listener for the Raft proxy of a master. Returns it with its port.
    pub(super) async fn listen(&self, slot: u16) -> anyhow::Result<(TcpListener, u16)> {
        let Some(namespaces) = &self.namespaces else {
            return Links::listen().await;
        };
        let listener = namespaces.listen(slot)?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        Ok((TcpListener::from_std(listener)?, port))
    }
}
