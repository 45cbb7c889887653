//! Construction of the Mesos `TaskInfo` for one instance of an app.

mod checks;
mod command;
mod extension;
mod instance_labels;

use regency_resources::Resources;
use regency_wire::resources::{ResourceFormat, to_wire};
use regency_wire::v1::container_info::docker_info;
use regency_wire::v1::{self, TaskInfo, discovery_info};
use regency_workload::template::{ContainerTemplate, kill_policy, labels, upstream_label};

pub(crate) use self::instance_labels::{
    InstanceLabels, LABEL_PREFIX, UPGRADE_WARM_UP_SECONDS, WITHHELD_LABEL,
};
use crate::Definition;
use crate::app::{App, Container, NetworkMode, ResourceLimit};

/// The placement of one instance: its agent, resources and ports.
#[derive(Debug)]
pub(crate) struct InstanceLaunch<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) task: &'a str,
    pub(crate) agent: &'a str,
    pub(crate) hostname: &'a str,
    pub(crate) resources: &'a Resources,
    /// For each port of the app, its port on the agent, if it has one.
    pub(crate) host_ports: &'a [Option<u16>],
}

/// A task of the app that is placed nowhere, to see what it needs of an agent.
pub(crate) fn sample(app: &App) -> TaskInfo {
    let launch = InstanceLaunch {
        definition: &Definition {
            app: app.clone(),
            ..Definition::default()
        },
        task: "",
        agent: "",
        hostname: "",
        resources: &Resources::new(),
        host_ports: &vec![Some(u16::MAX); app.ports().len()],
    };
    launch.task_info()
}

impl InstanceLaunch<'_> {
    pub(crate) fn task_info(&self) -> TaskInfo {
        let app = &self.definition.app;
        let limits = app.resource_limits.iter().map(|(name, limit)| {
            let value = match limit {
                ResourceLimit::Unlimited => f64::INFINITY,
                ResourceLimit::Amount(amount) => extension::instance_limit(app, name, *amount),
            };
            (name.clone(), v1::value::Scalar { value })
        });
        let mut all_labels = app.labels.clone();
        all_labels.extend(InstanceLabels::labels(self).chain(self.check_options().label()));
        all_labels.extend(upstream_label(&self.definition.upstreams));
        TaskInfo {
            name: app.id.host_name(),
            task_id: v1::TaskId {
                value: self.task.to_owned(),
            },
            agent_id: v1::AgentId {
                value: self.agent.to_owned(),
            },
            resources: to_wire(
                self.resources,
                ResourceFormat::PostReservationRefinement,
                Some(&app.role),
            ),
            limits: limits.collect(),
            command: Some(self.command()),
            container: app.container.as_ref().and_then(|it| self.container(it)),
            health_check: self.first_health_check().map(Box::new),
            check: self.general_check().map(Box::new),
            kill_policy: app.task_kill_grace_period_seconds.map(kill_policy),
            labels: labels(&all_labels),
            discovery: Some(Box::new(self.discovery())),
            regency: extension::extension(app),
            ..TaskInfo::default()
        }
    }

    /// The task's container; `None` if the app's `container` has only persistent volumes.
    fn container(&self, container: &Container) -> Option<v1::ContainerInfo> {
        let secrets = &self.definition.app.secrets;
        let mounts = container.volumes.iter().filter_map(|it| {
            let path = &it.container_path;
            match (&it.secret, &it.external) {
                (Some(key), _) => Some(secrets.mount(key, path)),
                (_, Some(external)) => Some(external.mount(path, it.mode)),
                // A volume without a host path is persistent. It is skipped, because the task gets it as a resource.
                _ => Some(it.mode.mount(it.host_path.as_ref()?, path)),
            }
        });
        let template = ContainerTemplate {
            secrets,
            image: container.docker.as_ref().map(|it| (it, container.r#type)),
            volumes: mounts.collect(),
            networks: &self.definition.app.networks,
            port_mappings: self.port_mappings(),
        };
        template.container_info()
    }

    fn port_mappings(&self) -> Vec<docker_info::PortMapping> {
        let mut mappings = Vec::new();
        for (port, host) in self.definition.app.ports().iter().zip(self.host_ports) {
            let Some(host) = *host else { continue };
            // A container port of 0 means the same port as on the agent.
            let container_port = match port.container {
                0 => host,
                given => given,
            };
            for protocol in port.protocols {
                mappings.push(docker_info::PortMapping {
                    host_port: host.into(),
                    container_port: container_port.into(),
                    protocol: Some((*protocol).to_owned()),
                });
            }
        }
        mappings
    }

    /// Builds the `DiscoveryInfo` that mesos-dns and similar tools read.
    fn discovery(&self) -> v1::DiscoveryInfo {
        let app = &self.definition.app;
        let mut ports = Vec::new();
        for (port, host) in app.ports().iter().zip(self.host_ports) {
            let mut port_labels = port.labels.clone();
            // In a container network, labels tell whether the port is the agent's or the container's, and in the
            // latter case on which network. Marathon's `PortDiscovery` does the same.
            if let Some(network) = app.networks.iter().find(|it| it.mode != NetworkMode::Host) {
                let scope = if host.is_some() { "host" } else { "container" };
                port_labels.insert("network-scope".to_owned(), scope.to_owned());
                if host.is_none()
                    && let Some(name) = &network.name
                {
                    port_labels.insert("network-name".to_owned(), name.clone());
                }
            }
            ports.extend(port.protocols.iter().map(|protocol| v1::Port {
                number: host.unwrap_or(port.container).into(),
                name: port.name.cloned(),
                protocol: Some((*protocol).to_owned()),
                visibility: None,
                labels: labels(&port_labels),
            }));
        }
        v1::DiscoveryInfo {
            visibility: discovery_info::Visibility::Framework as i32,
            name: Some(app.id.host_name()),
            ports: Some(v1::Ports { ports }),
            ..v1::DiscoveryInfo::default()
        }
    }
}

fn comma_separated(numbers: impl Iterator<Item = impl ToString>) -> String {
    numbers
        .map(|it| it.to_string())
        .collect::<Vec<_>>()
        .join(",")
}
