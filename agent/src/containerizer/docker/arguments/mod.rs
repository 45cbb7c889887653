//! Translation of a `TaskInfo` into the arguments of `docker create`, in the order and by the rules of Mesos
//! (docker/docker.cpp, `RunOptions::create` and `run`).
//!
//! * [`limits`]: CPU, memory and GPUs. [`volumes`]: mounts. [`variables`]: the environment.
//! * [`network`]: network, ports and hostname, with [`dns`]. [`parameters`]: the task's own client options.
//! * [`mesos_image`]: containers of type MESOS that have an image.

mod dns;
pub(super) mod limits;
mod mesos_image;
mod network;
mod parameters;
#[cfg(test)]
mod tests;
mod variables;
mod volumes;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, anyhow, bail};
use regency_wire::v1;

use self::limits::LimitRules;
pub(crate) use self::mesos_image::MesosImage;
pub(crate) use self::network::NetworkRole;
pub(crate) use self::variables::{EnvOptions, Secrets};
use super::PullPolicy;
use super::policy::DockerPolicy;
use crate::containerizer::gpus::VisibleGpus;
use crate::containerizer::isolation::ResourceLimits;
use crate::containerizer::launcher::environment::{plain_variables, secret_variables};
use crate::containerizer::volumes::{DockerVolume, Volume};
use crate::flags::ContainerDns;
use crate::shim::protocol::confinement::Confinement;

/// The path of the sandbox inside containers (Mesos).
pub(crate) const SANDBOX: &str = regency_wire::config_files::IMAGE_SANDBOX;

/// The settings of a container that come from the agent, not from its task.
#[derive(Debug, Default)]
pub(crate) struct ContainerSettings {
    /// The container's name.
    pub(crate) name: String,
    pub(crate) sandbox: PathBuf,
    /// Whether it runs a task of a group.
    pub(crate) is_in_group: bool,
    /// Secret variables.
    pub(crate) secrets: Vec<(String, String)>,
    /// The limits that replace those of its own resources, as for an executor, which also needs room for its tasks.
    pub(crate) resource_limits: Option<ResourceLimits>,
    /// Variables; those of the command replace them.
    pub(crate) variables: Vec<(String, String)>,
    /// Variables that replace those of the command.
    pub(crate) overrides: Vec<(String, String)>,
    /// Labels by which the agent finds its containers.
    pub(crate) labels: Vec<(&'static str, String)>,
    /// Persistent volumes among its resources.
    pub(crate) persistent: Vec<Volume>,
    pub(crate) limits: LimitRules,
    /// `None` if the agent assigns no GPUs.
    pub(crate) gpus: Option<VisibleGpus>,
    /// Name servers of containers that bring none.
    pub(crate) dns: Option<ContainerDns>,
    pub(crate) policy: DockerPolicy,
    pub(crate) network_role: NetworkRole,
}

/// The arguments and secrets for `docker create`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Arguments {
    /// The arguments after `docker create`.
    pub(crate) list: Vec<String>,
    pub(crate) secrets: Secrets,
    /// The Docker network that the container is on, by itself or through `network_owner`.
    pub(crate) network: String,
    /// The name of the container whose network namespace it joins.
    pub(crate) network_owner: Option<String>,
    /// The volumes that must be created before it.
    pub(crate) driver_volumes: Vec<DockerVolume>,
    /// The pull policy that the parameters set.
    pub(crate) pull: Option<PullPolicy>,
    pub(crate) platform: Option<String>,
    /// Whether it reads a standard input that is no terminal.
    pub(crate) is_interactive: bool,
    /// The log driver that the list names.
    pub(crate) log_driver: Option<String>,
}

/// Whether a container has the type DOCKER.
pub(crate) fn is_docker(container: Option<&v1::ContainerInfo>) -> bool {
    container.is_some_and(|container| container.r#type == v1::container_info::Type::Docker as i32)
}

/// Whether a container is privileged. The parameter `privileged` overrides the field of that name, because it comes
/// later on Docker's command line.
pub(crate) fn is_privileged(docker: &v1::container_info::DockerInfo) -> bool {
    match parameters::parse(docker) {
        Ok(parameters) if parameters.value("privileged").is_some() => {
            parameters.is_on("privileged")
        }
        _ => docker.privileged(),
    }
}

/// Returns the reason why Docker cannot run a task, if any. It is found by building the arguments and discarding them.
pub(crate) fn why_unrunnable(
    task: &v1::TaskInfo,
    is_in_group: bool,
    assigns_gpus: bool,
) -> Option<String> {
    let mut task = task.clone();
    if let Err(error) = convert_to_docker_type(&mut task) {
        return Some(error.to_string());
    }
    for_task(
        &task,
        &ContainerSettings {
            is_in_group,
            gpus: assigns_gpus.then(VisibleGpus::default),
            ..ContainerSettings::default()
        },
    )
    .err()
    .map(|error| error.to_string())
}

/// Rewrites a container of type MESOS with an image to the type DOCKER, as its launch would. The result is only for
/// inspection, since it lacks the task's user and confinement.
fn convert_to_docker_type(task: &mut v1::TaskInfo) -> anyhow::Result<()> {
    if !is_docker(task.container.as_ref()) {
        MesosImage::translate(task, None, &Confinement::default())?;
    }
    Ok(())
}

/// The Docker network of a task; `None` for one that Docker does not run.
pub(crate) fn network_name(mut task: v1::TaskInfo) -> Option<String> {
    convert_to_docker_type(&mut task).ok()?;
    let container = task.container?;
    let docker = container.docker.as_ref()?;
    let parameters = parameters::parse(docker).ok()?;
    Some(
        network::name(&container, docker, &parameters)
            .ok()?
            .to_owned(),
    )
}

/// The arguments for a task.
///
/// # Errors
/// If the task's description is invalid, or the agent's policy refuses it.
pub(crate) fn for_task(
    task: &v1::TaskInfo,
    settings: &ContainerSettings,
) -> anyhow::Result<Arguments> {
    let missing = |field: &str| anyhow!("'{field}' is missing in the description of the task");
    let container = task.container.as_ref();
    let container = container.ok_or_else(|| missing("container"))?;
    let docker = container.docker.as_ref();
    let docker = docker.ok_or_else(|| missing("container.docker"))?;
    let command = task.command.as_ref().ok_or_else(|| missing("command"))?;
    let image = validated_image(docker)?;
    let parameters = parameters::parse(docker)?;
    settings.policy.check(docker)?;
    let mut networks = container.network_infos.iter();
    networks.try_for_each(|it| settings.policy.check_network_name(it.name()))?;

    let mut list = Vec::new();
    if docker.privileged() {
        list.push("--privileged".to_owned());
    }
    list.extend(limits::task_options(task, settings, &parameters)?);
    let EnvOptions { options, secrets } = merge_variables(command, settings);
    list.extend(options);
    let volumes = volumes::options(container, docker, settings)?;
    list.extend(volumes.options);
    let role = &settings.network_role;
    let dns = settings.dns.as_ref();
    let network_options = network::options(container, docker, &task.resources, &parameters, dns)?;
    list.extend(network_options.into_iter().filter(|it| role.allows(it)));
    list.extend(role.owner().map(|it| format!("--network=container:{it}")));
    let (entrypoint, arguments) = command_line(command)?;
    list.extend(entrypoint.map(|program| format!("--entrypoint={program}")));
    list.push(format!("--name={}", settings.name));
    list.extend(
        parameters
            .options
            .iter()
            .filter(|it| role.allows(it))
            .cloned(),
    );
    // Last, so that no parameter can replace them.
    let labels = settings.labels.iter();
    list.extend(labels.map(|(name, value)| format!("--label={name}={value}")));
    list.push(image.to_owned());
    list.extend(arguments);
    Ok(Arguments {
        list,
        secrets,
        network: network::name(container, docker, &parameters)?.to_owned(),
        network_owner: role.owner().cloned(),
        driver_volumes: volumes.driver_volumes,
        pull: parameters.pull,
        platform: parameters.value("platform").map(str::to_owned),
        is_interactive: parameters.is_on("interactive") && !parameters.is_on("tty"),
        log_driver: parameters.log_driver,
    })
}

/// Returns the image of a container.
///
/// # Errors
/// When the name is empty, or would be parsed as an option.
fn validated_image(docker: &v1::container_info::DockerInfo) -> anyhow::Result<&str> {
    match docker.image.as_str() {
        "" => bail!("'container.docker.image' is empty; name an image"),
        image if image.starts_with('-') || image.contains(char::is_whitespace) => Err(anyhow!(
            "'container.docker.image': '{image}' is no name of an image"
        )),
        image => Ok(image),
    }
}

/// Merges the container's variables; later sources replace earlier ones.
fn merge_variables(command: &v1::CommandInfo, settings: &ContainerSettings) -> EnvOptions {
    struct Variable {
        value: String,
        is_secret: bool,
    }
    let as_plain = |(name, value): (String, String)| {
        let is_secret = false;
        (name, Variable { value, is_secret })
    };
    let as_secret = |(name, value): (String, String)| {
        let is_secret = true;
        (name, Variable { value, is_secret })
    };

    let mut by_name: BTreeMap<String, Variable> = BTreeMap::new();
    by_name.extend(settings.variables.iter().cloned().map(as_plain));
    by_name.extend(secret_variables(command).map(as_secret));
    by_name.extend(plain_variables(command).map(as_plain));
    by_name.extend(
        settings
            .gpus
            .iter()
            .flat_map(VisibleGpus::variables)
            .map(as_plain),
    );
    by_name.extend(settings.overrides.iter().cloned().map(as_plain));
    by_name.extend(settings.secrets.iter().cloned().map(as_secret));
    let mesos_variables = [
        ("MESOS_SANDBOX".to_owned(), SANDBOX.to_owned()),
        ("MESOS_CONTAINER_NAME".to_owned(), settings.name.clone()),
    ];
    by_name.extend(mesos_variables.map(as_plain));
    let mut variables = EnvOptions::default();
    for (name, Variable { value, is_secret }) in by_name {
        variables.add(name, value, is_secret);
    }
    variables
}

/// The entrypoint that replaces the image's, if any, and its arguments.
///
/// # Errors
/// When there is no script for a shell.
pub(crate) fn command_line(
    command: &v1::CommandInfo,
) -> anyhow::Result<(Option<&'static str>, Vec<String>)> {
    if command.shell.unwrap_or(true) {
        let script = command.value.clone();
        let script =
            script.context("'command.value' is missing, which 'command.shell' asks for")?;
        return Ok((Some("/bin/sh"), vec!["-c".to_owned(), script]));
    }
    let words = command.value.iter().chain(&command.arguments);
    Ok((None, words.cloned().collect()))
}
