//! The messages between an agent and the `regency discovery` process on its machine.
//!
//! Before it starts a task, the agent requests the *stable ports* that the task needs: local ports that discovery
//! forwards to the instances of an app.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// If a discovery fails to bind more ports than this, its agent reports it as unusable. A response lists at most one
/// more, which shows that the limit is exceeded.
pub const UNBOUND_PORTS_MAX: usize = 256;

/// The needs of a task. An empty one only gets the status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Request {
    /// The stable ports that must be bound.
    pub ports: BTreeSet<u16>,
    /// Their address, if not loopback. All stable ports listen there from now on.
    pub gateway: Option<Gateway>,
    /// Whether the response is to have the metrics.
    pub wants_metrics: bool,
}

/// The answer to a [`Request`], with the status of the discovery.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Response {
    /// Changes with each start.
    pub instance: Uuid,
    /// The release of its program; empty before 0.5.0.
    pub version: String,
    /// The reason that the request is not met yet.
    pub refusal: Option<String>,
    /// The reason that the discovery's list of stable ports may be outdated.
    pub staleness: Option<String>,
    /// The stable ports that it cannot bind; see [`UNBOUND_PORTS_MAX`].
    pub unbound_ports: Vec<u16>,
    /// The ports and VIPs that do not work.
    pub problems: Vec<String>,
    /// Whether it has a range of virtual IPs (VIPs). Then even a container that requests no ports needs its gateway.
    pub has_vips: bool,
    /// If they were asked for, its metrics in Prometheus' text format; `None` before 0.5.0.
    pub metrics: Option<String>,
}

/// This machine's address on a bridge of containers, with their subnet: `172.17.0.1/16`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Gateway(pub Ipv4Net);

impl Gateway {
    /// The address that containers call.
    #[must_use]
    pub fn address(self) -> Ipv4Addr {
        self.0.addr()
    }

    pub(crate) fn contains(self, client: IpAddr) -> bool {
        matches!(client, IpAddr::V4(client) if self.0.contains(&client))
    }

    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.0.contains(&other.0) || other.0.contains(&self.0)
    }
}

impl fmt::Display for Gateway {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl TryFrom<String> for Gateway {
    type Error = ipnet::AddrParseError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse().map(Self)
    }
}

impl From<Gateway> for String {
    fn from(gateway: Gateway) -> Self {
        gateway.to_string()
    }
}
