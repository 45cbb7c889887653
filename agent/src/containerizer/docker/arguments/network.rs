//! Network, hostname and port options of `docker create`.

use regency_wire::v1;
use regency_wire::v1::container_info::DockerInfo;
use regency_wire::v1::container_info::docker_info::Network;

use super::dns;
use super::parameters::Parameters;
use crate::flags::ContainerDns;

const HOST: &str = "host";
const NONE: &str = "none";

pub(super) fn options(
    container: &v1::ContainerInfo,
    docker: &DockerInfo,
    resources: &[v1::Resource],
    parameters: &Parameters,
    dns: Option<&ContainerDns>,
) -> Result<Vec<String>, String> {
    let named = declared(container, docker)?;
    let mut options = Vec::new();
    let name = name(container, docker, parameters)?;
    options.push(format!("--network={name}"));
    options.extend(dns::options(dns, docker.network(), name, parameters));
    if let Some(name) = &container.hostname {
        if named == HOST {
            return Err("Unable to set hostname with host network mode".to_owned());
        }
        options.push(format!("--hostname={name}"));
    }
    if docker.port_mappings.is_empty() {
        return Ok(options);
    }
    if named == HOST || named == NONE {
        let words = "Port mappings are only supported for bridge and user-defined networks";
        return Err(words.to_owned());
    }
    for mapping in &docker.port_mappings {
        let (host, inner) = (mapping.host_port, mapping.container_port);
        if !is_allocated(resources, host) {
            return Err(format!("Port [{host}] not included in resources"));
        }
        let protocol = mapping.protocol.as_ref();
        let protocol = protocol.map(|name| format!("/{}", name.to_lowercase()));
        let protocol = protocol.unwrap_or_default();
        options.push(format!("--publish={host}:{inner}{protocol}"));
    }
    Ok(options)
}

/// The network that a container joins. A parameter wins over the field.
pub(super) fn name<'a>(
    container: &'a v1::ContainerInfo,
    docker: &DockerInfo,
    parameters: &'a Parameters,
) -> Result<&'a str, String> {
    Ok(parameters
        .network
        .as_deref()
        .unwrap_or(declared(container, docker)?))
}

fn declared<'a>(container: &'a v1::ContainerInfo, docker: &DockerInfo) -> Result<&'a str, String> {
    Ok(match docker.network() {
        Network::Host => HOST,
        Network::Bridge => "bridge",
        Network::None => NONE,
        Network::User => user(container)?,
    })
}

/// The name of a network that users made.
fn user(container: &v1::ContainerInfo) -> Result<&str, String> {
    match &container.network_infos[..] {
        [] => Err("No network info found in container info".to_owned()),
        [one] => {
            let name = one.name.as_deref().filter(|name| !name.is_empty());
            name.ok_or_else(|| "No network name found in network info".to_owned())
        }
        _ => Err("Only a single network can be defined in Docker run".to_owned()),
    }
}

/// Whether a port of the machine is the task's.
fn is_allocated(resources: &[v1::Resource], port: u32) -> bool {
    let ports = resources.iter().filter(|one| one.name == "ports");
    let mut ranges = ports
        .filter_map(|one| one.ranges.as_ref())
        .flat_map(|all| &all.range);
    ranges.any(|range| (range.begin..=range.end).contains(&u64::from(port)))
}
