//! The response of [`ENDPOINTS`](crate::routes::ENDPOINTS): where tasks listen, and the names, ports and routes that
//! lead to them.
//!
//! With `follow=true` the response is one [`EndpointList`] on each line: a complete one, then changes. A line comes at
//! least every [`HEARTBEAT_INTERVAL`]. The master ends the stream when it hears no leader, or the reader falls behind.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The longest silence of a stream.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// All that is published at one log index, or what has changed since the previous line of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndpointList {
    /// The id of the cluster. A restore changes it.
    pub cluster: String,
    /// In a complete list, the ids of the clusters that this one was restored from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ancestors: Option<Vec<String>>,
    /// The log index.
    pub index: u64,
    /// Whether it replaces all that came before.
    pub complete: bool,
    /// The endpoints of one task are adjacent, and replace its earlier ones.
    #[serde(default)]
    pub endpoints: Vec<Endpoint>,
    /// The apps that have a definition, and orphans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apps: Vec<PublishedApp>,
    /// The stable ports in use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stable_ports: Vec<StablePort>,
    /// Masters, agents and schedulers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<ClusterHost>,
    /// What is no longer published.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<ItemKey>,
}

/// The key of a published item.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ItemKey {
    /// All endpoints of a task.
    Task {
        /// The id of its framework.
        framework: String,
        /// Its id.
        task: String,
    },
    /// A [`PublishedApp`].
    App {
        /// Its id.
        id: String,
    },
    /// A [`StablePort`].
    StablePort {
        /// Its number.
        port: u16,
    },
    /// A [`ClusterHost`].
    Host {
        /// Its kind.
        kind: HostKind,
        /// Its id.
        id: String,
    },
    /// An item of a later release.
    #[serde(other)]
    Other,
}

/// One port of a task that has not ended; of an unreachable one only while it gets traffic. A task without ports has one
/// endpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Endpoint {
    /// The id of its app; absent for the tasks of jobs and other frameworks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<String>,
    /// The configuration of its app that the task runs; see [`RouteBackend::configs`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// The name of the port, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port_name: Option<String>,
    /// The position of the port in its app or task, from 0.
    pub port_index: u16,
    /// The agent's address, or the container's if the port is not mapped to the agent.
    pub address: Option<IpAddr>,
    /// The port at that address.
    pub port: Option<u16>,
    /// `tcp` or `udp`; absent if the task does not say. A port with both has two endpoints.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    /// Whether it takes new connections.
    pub serving: bool,
    /// Whether it does so only because too few instances of its app are known to work; see [`pool`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub doubtful: bool,
    /// The labels of the port.
    pub labels: BTreeMap<String, String>,
    /// The id of its task.
    pub task: String,
    /// The name in the task's discovery info, or else the task's.
    pub name: String,
    /// Whether name and ports come from a discovery info. Otherwise the ports are the task's resources.
    pub has_discovery_info: bool,
    /// The role of its task.
    pub role: String,
    /// The id of its framework, which is among the hosts.
    pub framework: String,
    /// The id of its agent, which is among the hosts.
    pub agent: String,
    /// The addresses in the task's newest status.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub container_addresses: Vec<IpAddr>,
}

impl Endpoint {
    /// Whether this is the port with this name or, for a port without a name, with this position.
    #[must_use]
    pub fn is_port(&self, name: &str) -> bool {
        match &self.port_name {
            Some(port_name) => port_name == name,
            None => name.parse() == Ok(self.port_index),
        }
    }
}

/// The servers of a service or VIP that several apps may share, given with whether each is doubtful. The doubtful count only
/// while they outnumber the others, as within one app.
pub fn pool<T>(servers: impl IntoIterator<Item = (T, bool)>) -> Vec<T> {
    let servers = Vec::from_iter(servers);
    let uses_doubtful = 2 * servers.iter().filter(|it| it.1).count() > servers.len();
    let used = servers.into_iter().filter(|it| uses_doubtful || !it.1);
    used.map(|it| it.0).collect()
}

/// The names and routes of an app, without those that are in conflict.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PublishedApp {
    /// Its id.
    pub id: String,
    // A full DNS name consists of one of these names, the framework's name and the domain. The names are derived from
    // the app's id; the examples below are those of the app `/shop/db`.
    /// Its names before that of the framework, such as `db.shop` and `db-shop`.
    pub dns_names: Vec<String>,
    /// Its part of Traefik's configuration.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<RouteObject>,
}

/// A router, service or middleware of Traefik.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RouteObject {
    /// Such as `http.routers`.
    pub section: String,
    /// Its name in that section.
    pub name: String,
    /// Its settings, without servers.
    pub settings: Value,
    /// For a service, the port of the app that its servers have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backend: Option<RouteBackend>,
}

/// The port behind a service of Traefik.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RouteBackend {
    /// See [`Endpoint::is_port`].
    pub port_name: String,
    /// For instances of an earlier version that lack this name.
    pub port_index: u16,
    // The URL scheme, such as `http`, with which Traefik calls the app's instances.
    /// Of its URLs; absent for TCP and UDP.
    pub scheme: Option<String>,
    /// How the instances of other configurations are called instead, by their [`Endpoint::config`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub configs: BTreeMap<String, ConfigBackend>,
}

/// The port behind a service of Traefik at the instances of one configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfigBackend {
    /// The position of the port; absent if they are no servers of this service.
    pub port_index: Option<u16>,
    /// Of their URLs; absent for TCP and UDP.
    pub scheme: Option<String>,
    /// Whether their labels give the service another health check. It then has none while one of them serves.
    pub has_other_health_check: bool,
}

/// A TCP port that each `regency discovery` forwards to serving instances.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StablePort {
    /// Its number.
    pub port: u16,
    /// Only endpoints of this role get its connections.
    pub role: String,
    /// The ports of apps that it leads to.
    pub backends: Vec<AppPort>,
    /// By app and then by [`Endpoint::config`], the port of the instances that have the VIP at another one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub other_ports: BTreeMap<String, BTreeMap<String, String>>,
    /// The virtual address that leads to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vip: Option<Vip>,
}

/// A port of an app.
#[derive(
    Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(default)]
pub struct AppPort {
    /// The id of the app.
    pub app: String,
    /// See [`Endpoint::is_port`].
    pub port_name: String,
}

/// A virtual address, from a port label `VIP_n`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Vip {
    /// `/NAME:PORT`.
    Named {
        /// Its DNS name, before `.marathon.l4lb.thisdcos.directory`.
        name: String,
        /// The offset of its address in the range of VIPs, from 1 to 65,534.
        offset: u16,
        /// The port that clients call.
        port: u16,
    },
    /// `IP:PORT`.
    Numeric {
        /// The address that clients call.
        address: Ipv4Addr,
        /// The port that clients call.
        port: u16,
    },
}

/// A master, an agent or the scheduler of a framework.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterHost {
    /// Its kind.
    pub kind: HostKind,
    /// The id of the node, agent or framework; empty for the leader.
    pub id: String,
    /// Its host name, or the name of the framework.
    pub name: String,
    /// An IP address or a host name; empty if unknown. Built-in frameworks have the leader's.
    pub address: String,
    /// Its HTTP port, if known.
    pub port: Option<u16>,
}

/// The kind of a [`ClusterHost`].
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HostKind {
    /// The leader, which is also listed as a master.
    Leader,
    /// A master.
    Master,
    /// A registered agent.
    Agent,
    /// The framework of apps or of jobs.
    BuiltinFramework,
    /// Any other framework.
    Framework,
    /// A kind of a later release.
    #[serde(other)]
    Other,
}
