//! Read models: pure functions from one consistent [`View`] of the state to the responses for clients.
//!
//! Nothing here uses a socket, a clock or consensus. So a follower answers exactly as the leader does, and a slow
//! reader holds an O(1) snapshot that blocks no other.
//!
//! [`status`], [`offer`], [`maintenance`], [`operation`] and [`reconcile`] are the conversions shared with the
//! scheduler API. The operator API has two families of responses: [`legacy`] JSON, which has no schema, and the
//! messages of [`v1`]; [`master`] and [`metrics`] serve both. `explain` gives the reasons why a framework or task
//! waits.

pub mod maintenance;
pub mod offer;
pub mod operation;
pub mod reconcile;
pub mod status;

pub(crate) mod executor;
pub(crate) mod explain;
mod resource;
pub(crate) mod role;
pub(crate) mod task;
pub(crate) mod url;
pub(crate) mod usage;

pub mod legacy;
pub mod master;
pub mod metrics;
pub mod v1;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use regency_state::State;
use regency_state::model::{Agent, Framework};
use regency_types::{AgentId, FrameworkId, WallTime};

/// The Mesos version whose APIs are implemented. Dotted integers only, because clients parse it to select features.
pub const MESOS_VERSION: &str = "1.11.0";

/// The input of a read: the state, and this master's local knowledge and identity.
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    /// The replicated state at one index.
    pub state: &'a State,
    /// The current local, non-replicated state of this process.
    pub local: &'a LocalState,
    /// The identity of the responding master.
    pub identity: &'a MasterIdentity,
}

/// A master's knowledge outside the replicated state.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LocalState {
    /// Whether this master leads. The two sets below mean nothing while it does not.
    pub is_leader: bool,
    /// Agents whose stream to this leader is open.
    pub attached_agents: Arc<BTreeSet<AgentId>>,
    /// Frameworks whose stream to this leader is open.
    pub connected_frameworks: BTreeSet<FrameworkId>,
    /// Wall clock when the view was taken; for display.
    pub now: WallTime,
    /// The logging level of this process; 0 unless an operator raised it.
    pub log_level: u32,
    /// The measurements of this process, by Mesos metric key; filled only for metrics requests.
    pub process_metrics: BTreeMap<String, f64>,
    /// Roles that the reader may not see.
    pub hidden_roles: BTreeSet<String>,
}

/// The identity and settings of a master, constant for the life of its process.
#[derive(Debug, Clone, PartialEq)]
pub struct MasterIdentity {
    /// Identity of this run of the process: a uuid as text, shown as the master's id.
    pub process: String,
    /// Advertised host name.
    pub hostname: String,
    /// Advertised address.
    pub ip: IpAddr,
    /// Advertised port for clients.
    pub port: u16,
    /// Version of this program.
    pub version: String,
    /// Start time of the process.
    pub started: WallTime,
    /// Name of the cluster for people, when it was given one.
    pub cluster: Option<String>,
    /// The flags in force, by name.
    pub flags: BTreeMap<String, String>,
    /// The master's fault domain, if configured.
    pub domain: Option<regency_wire::v1::DomainInfo>,
}

impl View<'_> {
    /// Returns whether an agent counts as connected. A follower does not see connections, so there every registered
    /// agent counts.
    #[must_use]
    pub fn is_attached(&self, agent: &Agent) -> bool {
        agent.is_registered()
            && (!self.local.is_leader || self.local.attached_agents.contains(&agent.id))
    }

    /// Whether an agent counts as active: it is connected, and no operator took it out of use.
    #[must_use]
    pub fn is_active(&self, agent: &Agent) -> bool {
        self.is_attached(agent) && !agent.deactivated && !agent.is_going_down
    }

    /// Returns whether a framework counts as connected. On a follower, every subscribed framework counts.
    #[must_use]
    pub fn is_connected(&self, framework: &Framework) -> bool {
        framework.is_subscribed()
            && (!self.local.is_leader || self.local.connected_frameworks.contains(&framework.id))
    }
}

/// The name of an agent as a libprocess actor, by which older clients know it.
pub(crate) fn agent_pid(agent: &Agent) -> String {
    format!("slave(1)@{}", agent.spec.address)
}

pub(crate) mod event_position;
#[cfg(test)]
pub(crate) mod fixture;
