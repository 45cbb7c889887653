//! The task specification of `regency run`, and its conversion to a `TaskInfo`.

use regency_client::v1::{
    CommandInfo, ContainerInfo, Environment, Offer, Resource, TaskId, TaskInfo, command_info,
    environment,
};

use regency_client::v1::container_info::docker_info::PortMapping;

use super::ports::PublishedPort;

/// The command, container and resources of each instance.
#[derive(Debug, Clone)]
pub(super) struct TaskSpec {
    pub(super) name: String,
    /// Empty only if the image's default command runs.
    pub(super) command: Vec<String>,
    pub(super) container: Option<ContainerInfo>,
    pub(super) env: Vec<(String, String)>,
    pub(super) uris: Vec<String>,
    pub(super) cpus: f64,
    pub(super) mem_mb: f64,
    pub(super) disk_mb: f64,
    pub(super) one_per_host: bool,
    pub(super) ports: Vec<PublishedPort>,
    /// Whether its ports are mapped into a network of its own.
    pub(super) maps_ports: bool,
}

impl TaskSpec {
    /// Amounts of resources, without those that are 0.
    pub(super) fn needs(&self) -> Vec<(&'static str, f64)> {
        let all = [
            ("cpus", self.cpus),
            ("mem", self.mem_mb),
            ("disk", self.disk_mb),
        ];
        all.into_iter()
            .filter(|(_, amount)| *amount > 0.0)
            .collect()
    }

    /// The required resources, for messages.
    pub(super) fn needs_text(&self) -> String {
        let mut text = format!("{} cpus and {} MB of memory", self.cpus, self.mem_mb);
        if self.disk_mb > 0.0 {
            text.push_str(&format!(" and {} MB of disk", self.disk_mb));
        }
        text
    }

    /// The task that is launched with an offer.
    pub(super) fn task(
        &self,
        id: &str,
        offer: &Offer,
        resources: Vec<Resource>,
        host_ports: &[u16],
    ) -> TaskInfo {
        TaskInfo {
            name: self.name.clone(),
            task_id: TaskId {
                value: id.to_owned(),
            },
            agent_id: offer.agent_id.clone(),
            resources,
            command: Some(self.command_info(host_ports)),
            container: self.container_info(host_ports),
            ..TaskInfo::default()
        }
    }

    fn command_info(&self, host_ports: &[u16]) -> CommandInfo {
        let ports = host_ports
            .iter()
            .enumerate()
            .map(|(n, port)| (format!("PORT{n}"), port.to_string()));
        let variables = ports
            .chain(self.env.clone())
            .map(|(name, value)| environment::Variable {
                name,
                value: Some(value),
                ..environment::Variable::default()
            });
        let uris = self.uris.iter().map(|uri| command_info::Uri {
            value: uri.clone(),
            ..command_info::Uri::default()
        });
        let in_docker = self
            .container
            .as_ref()
            .is_some_and(|it| it.docker.is_some());
        // The arguments begin with argv[0], except for Docker, which adds it.
        let arguments = match self.command.split_first() {
            Some((_program, rest)) if in_docker => rest.to_vec(),
            _ => self.command.clone(),
        };
        // The words themselves, without a shell between them and the program.
        CommandInfo {
            shell: Some(false),
            value: self.command.first().cloned(),
            arguments,
            uris: uris.collect(),
            environment: Some(Environment {
                variables: variables.collect(),
            }),
            ..CommandInfo::default()
        }
    }

    fn container_info(&self, host_ports: &[u16]) -> Option<ContainerInfo> {
        let mappings = self
            .ports
            .iter()
            .zip(host_ports)
            .map(|(it, host)| PortMapping {
                host_port: (*host).into(),
                container_port: it.container.unwrap_or(*host).into(),
                protocol: Some(it.protocol.to_owned()),
            });
        let mut container = self.container.clone();
        if self.maps_ports
            && let Some(docker) = container.as_mut().and_then(|it| it.docker.as_mut())
        {
            docker.port_mappings = mappings.collect();
        }
        container
    }
}

/// The default task name: that of the program or image, reduced to the characters allowed in an id.
pub(super) fn default_name(command: &[String], image: Option<&str>) -> String {
    let program = match command.first() {
        Some(path) => path.rsplit('/').next(),
        // Of `registry/team/nginx:1.27`, this is `nginx`.
        None => image.and_then(|image| image.rsplit('/').next()?.split([':', '@']).next()),
    };
    let program = program.unwrap_or_default();
    let plain = |c: &char| c.is_ascii_alphanumeric() || ['-', '_'].contains(c);
    let name: String = program.chars().filter(plain).take(32).collect();
    if name.is_empty() {
        "task".to_owned()
    } else {
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_has_a_name_that_an_id_may_hold() {
        let name = |first: &str| default_name(&[first.to_owned()], Some("busybox"));
        assert_eq!(name("/usr/bin/python3.11"), "python311");
        assert_eq!(name("../.."), "task");
        assert_eq!(default_name(&[], None), "task");
        assert_eq!(
            default_name(&[], Some("a.example:5000/web/nginx:1.27")),
            "nginx"
        );
    }
}
