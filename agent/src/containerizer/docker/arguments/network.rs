//! Network, hostname and port options of `docker create`.
//!
//! A task *declares* a network in `DockerInfo.network`. Its container *joins* that network, unless the Docker parameter
//! `net` or `network` names another. The hostname and the port mappings are validated only against the declared
//! network; the value of the parameter is passed on to Docker as it is.

use anyhow::{Context as _, bail};
use regency_wire::v1;
use regency_wire::v1::container_info::DockerInfo;
use regency_wire::v1::container_info::docker_info::Network;

use super::dns;
use super::parameters::Parameters;
use crate::flags::ContainerDns;

const HOST: &str = "host";
const NONE: &str = "none";

/// The options by which others reach a container.
const INBOUND_OPTIONS: [&str; 4] = ["publish", "publish-all", "network-alias", "net-alias"];
/// The other options that describe a network namespace. Docker refuses most of them beside `--network=container:ID`
/// (`validateNetContainerMode` in `runconfig/hostconfig.go` of moby).
const NAMESPACE_OPTIONS: [&str; 15] = [
    "network",
    "net",
    "hostname",
    "domainname",
    "expose",
    "dns",
    "dns-search",
    "dns-opt",
    "dns-option",
    "add-host",
    "link",
    "mac-address",
    "ip",
    "ip6",
    "link-local-ip",
];

/// The part that a container has in the network of its task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum NetworkRole {
    /// It has the network as the task describes it: the first sidecar, or the command of a task without sidecars.
    #[default]
    Owner,
    /// An init step, which is on that network alone and must get no requests.
    Step,
    /// It joins the namespace of the owner, whose container has this name.
    Joiner(String),
}

impl NetworkRole {
    pub(super) fn owner(&self) -> Option<&String> {
        match self {
            Self::Joiner(owner) => Some(owner),
            Self::Owner | Self::Step => None,
        }
    }

    /// Whether the container gets this option of its task, which has the form `--key=value`.
    pub(super) fn allows(&self, option: &str) -> bool {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        let key = key.trim_start_matches('-');
        let is_inbound = INBOUND_OPTIONS.contains(&key);
        let is_of_namespace =
            NAMESPACE_OPTIONS.contains(&key) || (key == "sysctl" && value.starts_with("net."));
        match self {
            Self::Owner => true,
            Self::Step => !is_inbound,
            Self::Joiner(_) => !is_inbound && !is_of_namespace,
        }
    }
}

pub(super) fn options(
    container: &v1::ContainerInfo,
    docker: &DockerInfo,
    resources: &[v1::Resource],
    parameters: &Parameters,
    dns: Option<&ContainerDns>,
) -> anyhow::Result<Vec<String>> {
    let declared_name = declared_network(container, docker)?;
    let mut options = Vec::new();
    let joined_name = name(container, docker, parameters)?;
    options.push(format!("--network={joined_name}"));
    options.extend(dns::options(dns, docker.network(), joined_name, parameters));
    if let Some(hostname) = &container.hostname {
        if declared_name == HOST {
            bail!("Unable to set hostname with host network mode");
        }
        options.push(format!("--hostname={hostname}"));
    }
    if docker.port_mappings.is_empty() {
        return Ok(options);
    }
    if declared_name == HOST || declared_name == NONE {
        bail!("Port mappings are only supported for bridge and user-defined networks");
    }
    for mapping in &docker.port_mappings {
        let host_port = mapping.host_port;
        let container_port = mapping.container_port;
        if !is_allocated(resources, host_port) {
            bail!("Port [{host_port}] not included in resources");
        }
        let protocol = mapping.protocol.as_ref();
        let protocol = protocol.map(|name| format!("/{}", name.to_lowercase()));
        let protocol = protocol.unwrap_or_default();
        options.push(format!("--publish={host_port}:{container_port}{protocol}"));
    }
    Ok(options)
}

/// The network that a container joins: the one in the task's Docker parameters, or else the declared one.
pub(super) fn name<'a>(
    container: &'a v1::ContainerInfo,
    docker: &DockerInfo,
    parameters: &'a Parameters,
) -> anyhow::Result<&'a str> {
    Ok(parameters
        .network
        .as_deref()
        .unwrap_or(declared_network(container, docker)?))
}

/// The network that the field `DockerInfo.network` selects.
fn declared_network<'a>(
    container: &'a v1::ContainerInfo,
    docker: &DockerInfo,
) -> anyhow::Result<&'a str> {
    Ok(match docker.network() {
        Network::Host => HOST,
        Network::Bridge => "bridge",
        Network::None => NONE,
        Network::User => user_network(container)?,
    })
}

/// The name of the container's user-defined network.
fn user_network(container: &v1::ContainerInfo) -> anyhow::Result<&str> {
    match &container.network_infos[..] {
        [] => bail!("No network info found in container info"),
        [network_info] => {
            let name = network_info.name.as_deref().filter(|name| !name.is_empty());
            name.context("No network name found in network info")
        }
        _ => bail!("Only a single network can be defined in Docker run"),
    }
}

/// Whether a host port is among the task's resources.
fn is_allocated(resources: &[v1::Resource], port: u32) -> bool {
    let ports = resources.iter().filter(|resource| resource.name == "ports");
    let mut ranges = ports
        .filter_map(|resource| resource.ranges.as_ref())
        .flat_map(|ports| &ports.range);
    ranges.any(|range| (range.begin..=range.end).contains(&u64::from(port)))
}
