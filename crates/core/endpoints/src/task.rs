//! The endpoints of one task, of any framework.
//!
//! An *endpoint* is one port of a task, with the address at which it is reached. It is *serving* if it should
//! get traffic. An *instance* is a task of an app of the built-in services framework.

use std::net::IpAddr;

use prost::Message as _;
use regency_api::endpoints::Endpoint;
use regency_resources::Value;
use regency_services::Catalog;
use regency_state::model::Task;
use regency_types::TaskState;
use regency_wire::labels::label_map;
use regency_wire::v1::{self, TaskInfo, TaskStatus};
use regency_workload::framework::SERVICES;
use regency_workload::offers::ip_address;

/// Most ports that are listed of a task without discovery info. Some frameworks take all ports of an offer.
const RESOURCE_PORTS_MAX: usize = 100;

/// One endpoint for each port, or a single one without a port if the task has none. A task that has ended has
/// none, nor has an unreachable one unless it is an instance that gets traffic.
pub(crate) fn endpoints(catalog: &Catalog, task: &Task) -> Vec<Endpoint> {
    if task.is_terminal() {
        return Vec::new();
    }
    let Some(agent) = catalog.newest_state().agent(&task.agent) else {
        return Vec::new();
    };
    let info = task_info(task);
    let without_port = endpoint_without_port(catalog, task, &info);
    if task.state == TaskState::Unreachable && !without_port.serving {
        return Vec::new();
    }
    let agent_address: Option<IpAddr> = ip_address(agent).parse().ok();
    let container_address = without_port.container_addresses.first().copied();
    let mut endpoints = Vec::new();
    for (port_index, port) in indexed_ports(task, &info) {
        let labels = label_map(port.labels.as_ref());
        // Marathon marks a port of the container's own network with this label (`PortDiscovery.scala`).
        let is_in_container = labels
            .get("network-scope")
            .is_some_and(|scope| scope == "container");
        // A port that is neither marked nor found on the agent is taken to be the container's, if that has an address.
        let (address, number) = if is_in_container {
            (container_address, port.number)
        } else if let Some(number) = host_port(task, &info, port.number) {
            (agent_address, number)
        } else {
            (container_address.or(agent_address), port.number)
        };
        endpoints.push(Endpoint {
            port_name: port.name,
            port_index,
            address,
            port: number.try_into().ok(),
            protocol: port.protocol.map(|protocol| protocol.to_ascii_lowercase()),
            labels,
            ..without_port.clone()
        });
    }
    if endpoints.is_empty() {
        endpoints.push(Endpoint {
            address: container_address.or(agent_address),
            ..without_port
        });
    }
    endpoints
}

/// Decodes the stored `TaskInfo`. No error is expected, since the masters decoded it when the task was
/// launched.
pub(crate) fn task_info(task: &Task) -> TaskInfo {
    TaskInfo::decode(task.info.to_bytes()).unwrap_or_default()
}

/// The fields that all endpoints of a task share.
fn endpoint_without_port(catalog: &Catalog, task: &Task, info: &TaskInfo) -> Endpoint {
    let status = TaskStatus::decode(task.status.clone()).unwrap_or_default();
    let is_instance = SERVICES.has_id(task.key.framework.as_str());
    let instance = if is_instance {
        catalog.instance(&task.key.task)
    } else {
        None
    };
    let serving = match &instance {
        Some(instance) => catalog
            .service(instance.app())
            .is_some_and(|service| service.takes_traffic(instance)),
        None => {
            // A task with a health check is not healthy until its status says so.
            let is_healthy = status.healthy.unwrap_or(info.health_check.is_none());
            task.state == TaskState::Running && task.kill.is_none() && is_healthy
        }
    };
    let networks = status
        .container_status
        .iter()
        .flat_map(|container| &container.network_infos);
    let addresses = networks.flat_map(|network| &network.ip_addresses);
    let discovery_name = info
        .discovery
        .as_ref()
        .and_then(|discovery| discovery.name.clone())
        .filter(|name| !name.is_empty());
    Endpoint {
        doubtful: instance.as_ref().is_some_and(|it| {
            catalog
                .service(it.app())
                .is_some_and(|service| service.is_doubtful_in_use(it))
        }),
        config: instance
            .as_ref()
            .map(|instance| instance.config().to_string()),
        app: instance.map(|instance| instance.app().to_string()),
        serving,
        task: task.key.task.to_string(),
        has_discovery_info: discovery_name.is_some(),
        name: discovery_name.unwrap_or_else(|| task.name.clone()),
        role: task.role.clone(),
        framework: task.key.framework.to_string(),
        agent: task.agent.to_string(),
        container_addresses: addresses
            .filter_map(|address| address.ip_address().parse().ok())
            .collect(),
        ..Endpoint::default()
    }
}

/// The ports in the task's discovery info, or else those in its resources, each with its index. A port that
/// is declared for two protocols appears twice, with the same index.
fn indexed_ports(task: &Task, info: &TaskInfo) -> Vec<(u16, v1::Port)> {
    let Some(declared) = info
        .discovery
        .as_ref()
        .and_then(|discovery| discovery.ports.as_ref())
    else {
        let numbers = resource_ports(task).take(RESOURCE_PORTS_MAX);
        return (0..)
            .zip(numbers.map(|number| v1::Port {
                number,
                ..v1::Port::default()
            }))
            .collect();
    };
    let groups = declared
        .ports
        .chunk_by(|a, b| a.number == b.number && a.name == b.name);
    (0..=u16::MAX)
        .zip(groups)
        .flat_map(|(index, ports)| ports.iter().map(move |port| (index, port.clone())))
        .collect()
}

fn resource_ports(task: &Task) -> impl Iterator<Item = u32> {
    let resources = task
        .resources
        .iter()
        .filter_map(|(key, value)| match value {
            Value::Ranges(ranges) if key.name == "ports" => Some(ranges),
            _ => None,
        });
    let ranges = resources.flat_map(|ranges| ranges.iter());
    ranges
        .flat_map(|range| range.begin..=range.end.min(u16::MAX.into()))
        .map(|port| port as u32)
}

/// The port on the agent for a declared port: the same number if it is among the task's resources, or else
/// the host port that Docker maps to it.
fn host_port(task: &Task, info: &TaskInfo, declared: u32) -> Option<u32> {
    if resource_ports(task).any(|port| port == declared) {
        return Some(declared);
    }
    let docker = info.container.as_ref()?.docker.as_ref()?;
    docker
        .port_mappings
        .iter()
        .find(|mapping| mapping.container_port == declared)
        .map(|mapping| mapping.host_port)
}
