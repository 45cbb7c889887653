//! The ports of a Marathon app: `portDefinitions` on the host network, `container.portMappings` on any other, and the
//! assignment of service ports.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use regency_workload::Violations;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::service_ports::ServicePorts;
use super::{App, Labels, NetworkMode};
use crate::Error;
use crate::id::is_dns_label;

/// The range of service ports. They are numbers for load balancers; no agent opens them.
pub const SERVICE_PORTS: RangeInclusive<u16> = 10_000..=20_000;
const DEFAULT_PORT_NAME: &str = "default";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-words" = ["tcp,udp"]))]
enum Protocol {
    #[default]
    Tcp,
    Udp,
    #[serde(rename = "udp,tcp", alias = "tcp,udp")]
    Both,
}

impl Protocol {
    fn names(self) -> &'static [&'static str] {
        match self {
            Self::Tcp => &["tcp"],
            Self::Udp => &["udp"],
            Self::Both => &["udp", "tcp"],
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct PortDefinition {
    /// The service port, and with `requirePorts` the host's; 0 to have one assigned.
    port: u16,
    /// `tcp`, `udp` or both.
    protocol: Protocol,
    /// Its name for checks, and in the variable `PORT_<NAME>`.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// For load balancers and other tools.
    labels: Labels,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct PortMapping {
    /// The port inside the container.
    container_port: u16,
    /// The port of the agent; 0 for a free one.
    #[serde(skip_serializing_if = "Option::is_none")]
    host_port: Option<u16>,
    /// The port for load balancers; 0 to have one assigned.
    service_port: u16,
    /// `tcp`, `udp` or both.
    protocol: Protocol,
    /// Its name for checks, and in the variable `PORT_<NAME>`.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// For load balancers and other tools.
    labels: Labels,
}

/// A port of either kind.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Port<'a> {
    /// The port that it needs on the agent; 0 for any, and `None` if it needs no port there.
    pub(crate) host: Option<u16>,
    /// The port in the container; 0 for the same as on the agent.
    pub(crate) container: u16,
    pub(crate) service: u16,
    pub(crate) protocols: &'static [&'static str],
    pub(crate) name: Option<&'a String>,
    pub(crate) labels: &'a Labels,
}

impl App {
    fn port_mappings(&self) -> impl Iterator<Item = &PortMapping> {
        self.container
            .iter()
            .flat_map(|it| &it.port_mappings)
            .flatten()
    }

    pub(crate) fn ports(&self) -> Vec<Port<'_>> {
        let defined = self.port_definitions.iter().flatten().map(|it| Port {
            host: Some(if self.require_ports { it.port } else { 0 }),
            container: 0,
            service: it.port,
            protocols: it.protocol.names(),
            name: it.name.as_ref(),
            labels: &it.labels,
        });
        let mapped = self.port_mappings().map(|it| Port {
            host: it.host_port,
            container: it.container_port,
            service: it.service_port,
            protocols: it.protocol.names(),
            name: it.name.as_ref(),
            labels: &it.labels,
        });
        defined.chain(mapped).collect()
    }

    pub(crate) fn service_ports(&self) -> Vec<u16> {
        self.ports().iter().map(|port| port.service).collect()
    }

    /// Keeps only the kind of ports that the network mode uses, as `forDeprecated` in Marathon's
    /// `AppNormalization.scala` does. An app that specifies no ports gets one, if the network has host ports.
    pub(super) fn complete_ports(&mut self) {
        match self.network_mode() {
            NetworkMode::Host => self.complete_port_definitions(),
            mode => self.complete_port_mappings(mode),
        }
    }

    fn complete_port_definitions(&mut self) {
        if let Some(container) = &mut self.container {
            // Mappings are dropped on the host network. An empty list stays as it was given.
            container.port_mappings.take_if(|it| !it.is_empty());
        }
        let default = PortDefinition {
            name: Some(DEFAULT_PORT_NAME.to_owned()),
            ..PortDefinition::default()
        };
        self.port_definitions.get_or_insert(vec![default]);
    }

    fn complete_port_mappings(&mut self, mode: NetworkMode) {
        let n_defined = self.port_definitions.take().map_or(0, |it| it.len());
        let Some(container) = &mut self.container else {
            return;
        };
        let any_host_port = PortMapping {
            host_port: Some(0),
            ..PortMapping::default()
        };
        if mode == NetworkMode::Bridge {
            let default = vec![PortMapping {
                name: Some(DEFAULT_PORT_NAME.to_owned()),
                ..any_host_port.clone()
            }];
            for mapping in container.port_mappings.get_or_insert(default) {
                mapping.host_port.get_or_insert(0);
            }
        }
        // The app gets at least as many mappings as it had port definitions.
        if container.port_mappings.iter().flatten().count() < n_defined {
            let mappings = container.port_mappings.get_or_insert_default();
            mappings.resize(n_defined, any_host_port);
        }
    }

    /// Gives a number to each service port that is 0. It gets the one at the same position in `before`, so that
    /// applying a file again changes nothing. Failing that, it gets the lowest that is not `taken`.
    pub(crate) fn assign_service_ports(
        &mut self,
        before: &[u16],
        taken: &mut ServicePorts,
    ) -> Result<(), Error> {
        let given = self.service_ports();
        taken.reserve(&given);
        let defined = self
            .port_definitions
            .iter_mut()
            .flatten()
            .map(|it| &mut it.port);
        let mappings = self
            .container
            .iter_mut()
            .flat_map(|it| &mut it.port_mappings);
        let ports = defined.chain(mappings.flatten().map(|it| &mut it.service_port));
        for (n, port) in ports.enumerate().filter(|(_, port)| **port == 0) {
            let kept = before.get(n).copied().filter(|port| !given.contains(port));
            *port = kept.or_else(|| taken.assign()).ok_or_else(|| {
                let (first, last) = SERVICE_PORTS.into_inner();
                Error::invalid(
                    "/",
                    format!("all service ports from {first} to {last} are taken; name one"),
                )
            })?;
        }
        Ok(())
    }
}

pub(super) fn validate(app: &App, violations: &mut Violations) {
    let on_host = app.network_mode() == NetworkMode::Host;
    let list = if on_host {
        "/portDefinitions"
    } else {
        "/container/portMappings"
    };
    let mut names = BTreeSet::new();
    let mut numbers = BTreeSet::new();
    for (n, port) in app.ports().into_iter().enumerate() {
        let mut add = |field, message: &str| violations.add(format!("{list}({n}){field}"), message);
        if let Some(name) = port.name {
            let is_unique = names.insert(name);
            if !is_unique || !is_dns_label(name) {
                add(
                    "/name",
                    &format!(
                        "'{name}' must be unique, and of lowercase letters, digits and hyphens"
                    ),
                );
            }
        }
        // The number that must be unique is `port` in a definition and `hostPort` in a mapping. 0 is assigned later.
        let number = if on_host {
            port.service
        } else {
            port.host.unwrap_or(0)
        };
        if number == 0 {
            continue;
        }
        for protocol in port.protocols {
            let is_unique = numbers.insert((number, protocol));
            if !is_unique {
                add("", &format!("port {number} is used twice"));
                break;
            }
        }
    }
}
