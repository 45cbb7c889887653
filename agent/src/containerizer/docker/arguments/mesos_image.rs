//! Translation of containers of type MESOS that have an image into Docker containers. The rules are those of Mesos'
//! `docker/runtime` isolator (`isolators/docker/runtime.cpp`), which differ from Docker's.

use anyhow::{Context as _, bail};
use bytes::Bytes;
use regency_wire::v1;
use regency_wire::v1::capability_info::Capability;
use regency_wire::v1::container_info::docker_info::{Network, PortMapping};
use regency_wire::v1::container_info::{DockerInfo, Type};

use super::SANDBOX;
use crate::containerizer::docker::image::ImageConfig;
use crate::os::capabilities::CAPABILITY_OFFSET;
use crate::shim::protocol::confinement::Confinement;

/// The name of the bridge network in DC/OS and Marathon.
const BRIDGE: &str = "mesos-bridge";

/// The settings of such a container that a `DockerInfo` cannot express.
#[derive(Debug)]
pub(crate) struct MesosImage {
    /// The uid and gid to run as. The image's own user is ignored.
    user: (u32, u32),
    program: Program,
    no_new_privileges: bool,
    /// A Docker `config.json` with the registry's credentials, for the pull.
    pub(in crate::containerizer::docker) pull_config: Option<Bytes>,
}

#[derive(Debug)]
enum Program {
    /// As Docker would choose it: a shell, or what the image runs without arguments.
    DockerDefault,
    Named(String),
    /// The image's program, with the task's arguments.
    FromImage,
}

impl MesosImage {
    /// Rewrites the container of `task` to the type DOCKER. `owner` is its uid and gid; `None` for the agent's user.
    ///
    /// # Errors
    /// If the image or its credentials are of a kind that Docker cannot use.
    pub(crate) fn translate(
        task: &mut v1::TaskInfo,
        owner: Option<(u32, u32)>,
        confinement: &Confinement,
    ) -> anyhow::Result<Self> {
        let container = task.container.get_or_insert_default();
        let image = container
            .mesos
            .take()
            .and_then(|it| it.image)
            .unwrap_or_default();
        let is_docker = image.r#type == v1::image::Type::Docker as i32;
        let docker_image = image
            .docker
            .filter(|_| is_docker)
            .context("'container.mesos.image' must have the type DOCKER, and 'docker.name'")?;
        let pull_config = pull_config(&docker_image)?;
        let (network, port_mappings) = translate_network(container);
        let mut parameters = confinement_parameters(confinement);
        parameters.extend(shared_namespaces(container));
        container.set_type(Type::Docker);
        container.docker = Some(Box::new(DockerInfo {
            image: docker_image.name,
            force_pull_image: Some(image.cached == Some(false)),
            network: Some(network as i32),
            port_mappings,
            parameters,
            ..DockerInfo::default()
        }));
        let agent_user = (
            nix::unistd::geteuid().as_raw(),
            nix::unistd::getegid().as_raw(),
        );
        Ok(Self {
            user: owner.unwrap_or(agent_user),
            program: task
                .command
                .as_mut()
                .map_or(Program::DockerDefault, take_program),
            no_new_privileges: confinement.no_new_privileges,
            pull_config,
        })
    }

    /// The options of `docker create` that depend on the image.
    pub(in crate::containerizer::docker) fn options(&self, image: &ImageConfig) -> Vec<String> {
        let (user, group) = self.user;
        let mut options = vec![format!("--user={user}:{group}")];
        if image.working_dir.is_empty() {
            options.push(format!("--workdir={SANDBOX}"));
        }
        if self.no_new_privileges {
            options.push("--security-opt=no-new-privileges".to_owned());
        }
        let has_entrypoint = image.entrypoint.as_ref().is_some_and(|it| !it.is_empty());
        let program = match &self.program {
            Program::Named(program) => Some(program),
            Program::FromImage if !has_entrypoint => image.cmd.iter().flatten().next(),
            Program::FromImage | Program::DockerDefault => None,
        };
        options.extend(program.map(|program| format!("--entrypoint={program}")));
        options
    }
}

/// The `config.json` with the credentials for an image, if it has any.
fn pull_config(image: &v1::image::Docker) -> anyhow::Result<Option<Bytes>> {
    const UNSUPPORTED: &str = "'container.mesos.image.docker' must have its credentials in 'config', as a secret of the type VALUE";
    if image.credential.is_some() {
        bail!(UNSUPPORTED);
    }
    let Some(secret) = &image.config else {
        return Ok(None);
    };
    let value = secret.value.as_ref().context(UNSUPPORTED)?;
    Ok(Some(value.data.clone()))
}

/// Removes the program from a command, and leaves its arguments.
fn take_program(command: &mut v1::CommandInfo) -> Program {
    if command.shell.unwrap_or(true) {
        return Program::DockerDefault;
    }
    match command.value.take() {
        Some(program) => {
            // The first argument is `argv[0]`, which Docker cannot set, so it is dropped.
            command.arguments.drain(..command.arguments.len().min(1));
            Program::Named(program)
        }
        None if command.arguments.is_empty() => Program::DockerDefault,
        None => Program::FromImage,
    }
}

fn translate_network(container: &mut v1::ContainerInfo) -> (Network, Vec<PortMapping>) {
    // A network without a name is the host's, and its port mappings are ignored.
    container.network_infos.retain(|it| !it.name().is_empty());
    let network = match &container.network_infos[..] {
        [] => Network::Host,
        [network_info] if network_info.name() == BRIDGE => Network::Bridge,
        _ => Network::User,
    };
    let mappings = container
        .network_infos
        .iter()
        .flat_map(|it| &it.port_mappings);
    let mappings = mappings.map(|mapping| PortMapping {
        host_port: mapping.host_port,
        container_port: mapping.container_port,
        protocol: mapping.protocol.clone(),
    });
    (network, mappings.collect())
}

/// Tasks of a group have no parent Docker container, so a namespace "shared with the parent" is the host's.
fn shared_namespaces(container: &v1::ContainerInfo) -> impl Iterator<Item = v1::Parameter> {
    let linux = container.linux_info.as_ref();
    let pid = linux.is_some_and(|it| it.share_pid_namespace());
    let ipc = linux.is_some_and(|it| it.ipc_mode() == v1::linux_info::IpcMode::ShareParent);
    let shared = [("pid", pid), ("ipc", ipc)]
        .into_iter()
        .filter(|(_, is_shared)| *is_shared);
    shared.map(|(key, _)| v1::Parameter {
        key: key.to_owned(),
        value: "host".to_owned(),
    })
}

/// Returns the Docker parameters for what isolators would apply. As parameters they are subject to the operator's rules
/// for Docker.
fn confinement_parameters(confinement: &Confinement) -> Vec<v1::Parameter> {
    let mut parameters = Vec::new();
    let mut add = |key: &str, value: String| {
        parameters.push(v1::Parameter {
            key: key.to_owned(),
            value,
        })
    };
    for limit in &confinement.rlimits {
        let name = limit.name.trim_start_matches("RLMT_").to_lowercase();
        // For Docker, -1 means unlimited.
        let [soft, hard] = [limit.soft, limit.hard]
            .map(|bound| bound.map_or("-1".to_owned(), |value| value.to_string()));
        add("ulimit", format!("{name}={soft}:{hard}"));
    }
    if let Some(sets) = confinement.capabilities {
        add("cap-drop", "ALL".to_owned());
        // Bit N is the kernel's capability N, which Mesos numbers `CAPABILITY_OFFSET + N`.
        let mask = sets.effective.unwrap_or(sets.bounding);
        let numbers = (0..64).filter(|bit| mask & (1 << bit) != 0);
        for capability in
            numbers.filter_map(|bit| Capability::try_from(CAPABILITY_OFFSET + bit).ok())
        {
            add("cap-add", capability.as_str_name().to_owned());
        }
    }
    if let Some(bytes) = confinement.shm.and_then(|shm| shm.bytes) {
        add("shm-size", bytes.to_string());
    }
    parameters
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The entry point that is set, and the words behind the image.
    fn runs(command: &Value, image: &Value) -> (Option<String>, Vec<String>) {
        let container = json!({"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": "app"}}}});
        let task = json!({"name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"}, "command": command, "container": container});
        let mut task: v1::TaskInfo = serde_json::from_value(task).expect("a task");
        let rules = MesosImage::translate(&mut task, Some((7, 8)), &Confinement::default())
            .expect("an image");
        let options =
            rules.options(&serde_json::from_value(image.clone()).expect("a configuration"));
        assert_eq!(options[0], "--user=7:8");
        let entrypoint = options
            .iter()
            .find_map(|it| it.strip_prefix("--entrypoint="));
        (
            entrypoint.map(str::to_owned),
            task.command.unwrap_or_default().arguments,
        )
    }

    #[test]
    fn namespaces_are_shared_only_on_request() {
        let shared = |linux: Value| {
            let container = json!({"type": "MESOS", "linux_info": linux});
            let container = serde_json::from_value(container).expect("a container");
            let parameters =
                shared_namespaces(&container).map(|it| format!("{}={}", it.key, it.value));
            parameters.collect::<Vec<_>>()
        };
        assert!(shared(json!({"share_pid_namespace": false, "ipc_mode": "PRIVATE"})).is_empty());
        assert_eq!(
            shared(json!({"share_pid_namespace": true, "ipc_mode": "SHARE_PARENT"})),
            ["pid=host", "ipc=host"]
        );
    }

    #[test]
    fn the_command_follows_the_table_of_mesos() {
        let both = json!({"Entrypoint": ["e"], "Cmd": ["c"]});
        let cmd = json!({"Cmd": ["c", "d"]});
        let named = json!({"shell": false, "value": "v", "arguments": ["v", "x"]});
        let arguments = json!({"shell": false, "arguments": ["x"]});
        let x = vec!["x".to_owned()];
        assert_eq!(runs(&named, &both), (Some("v".to_owned()), x.clone()));
        assert_eq!(runs(&arguments, &both), (None, x.clone()));
        assert_eq!(runs(&arguments, &cmd), (Some("c".to_owned()), x));
        assert_eq!(runs(&json!({"shell": false}), &cmd), (None, Vec::new()));
    }
}
