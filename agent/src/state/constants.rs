//! Values that are fixed when the agent starts, and that go into its messages and responses.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use regency_types::{AgentEpoch, BootId, DurationMs};
use regency_wire::abilities::Ability;
use regency_wire::v1;

use super::discovery::DiscoveryStatus;
use super::faults::Faults;
use super::steps::StepsInProgress;
use crate::security::Security;

/// The identity, address, abilities and limits of this run of the agent.
#[derive(Debug, Clone)]
pub(crate) struct AgentConstants {
    pub(crate) epoch: AgentEpoch,
    pub(crate) boot: BootId,
    pub(crate) info: v1::AgentInfo,
    /// "ip:port" of the agent's HTTP listener.
    pub(crate) address: SocketAddr,
    pub(crate) support: ContainerSupport,
    /// The current faults.
    pub(crate) faults: Arc<Faults>,
    pub(crate) steps: Arc<StepsInProgress>,
    pub(crate) discovery: Arc<DiscoveryStatus>,
    /// The source of security notices; `None` in simulations.
    pub(crate) security: Option<Security>,
    /// Grace of Docker containers that are killed, unless the task or the kill names one.
    pub(crate) docker_stop_timeout: Option<DurationMs>,
    /// The limit on the total size of unacknowledged status updates.
    pub(crate) waiting_status_bytes_max: u64,
}

/// The container features that this agent supports.
#[derive(Debug, Clone, Default)]
pub(crate) struct ContainerSupport {
    /// The abilities that the agent advertises to the masters.
    pub(crate) abilities: BTreeSet<Ability>,
    pub(crate) assigns_gpus: bool,
    /// The names of Docker's networks; empty while they are unknown.
    pub(crate) docker_networks: tokio::sync::watch::Sender<Vec<String>>,
}
