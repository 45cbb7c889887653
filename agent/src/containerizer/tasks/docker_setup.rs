//! Launch setup for tasks and executors that run in Docker, and the `docker exec` command of their checks.
//!
//! Before it launches a container, the agent calls `task_setup` or `executor_setup` to plan the sandbox and the
//! arguments of `docker create`. Nothing is created yet. A container of type MESOS that has an image also runs in
//! Docker, so its description is first rewritten as that of a Docker container.

use std::path::{Path, PathBuf};

use prost::Message;
use regency_agent_core::{ContainerId, Executor, InstanceId, Launch};
use regency_types::AgentId;
use regency_wire::{resources, upstreams, v1};

use super::part::TaskProcess;
use super::sandbox::{self, SandboxLink, SandboxPlan};
use super::spec::{Runnable, TaskSetup, confinement, owner_for};
use super::{environment, grants, output_file};
use crate::containerizer::docker::arguments::{
    self, ContainerSettings, EnvOptions, MesosImage, NetworkRole, is_docker,
};
use crate::containerizer::docker::{self, Docker, DockerLaunch, PullPolicy};
use crate::containerizer::isolation::Grant;
use crate::containerizer::launcher::LaunchContext;
use crate::containerizer::launcher::command::SpecError;
use crate::containerizer::launcher::environment::{plain_variables, secret_variables};
use crate::containerizer::volumes::{Source, VolumeConsumer, VolumePlan};
use crate::shim::protocol::confinement::Confinement;
use crate::shim::protocol::spec::{CommandSpec, Program};
use crate::store::format_version::Version;
use crate::store::work_dir::container_name;

/// The inputs that differ between the container of a task and that of an executor.
struct Workload {
    container: ContainerId,
    sandbox: PathBuf,
    /// The symbolic link that will point to the sandbox, such as `latest`.
    link: SandboxLink,
    /// The kind of container, which decides the sources of volumes that it may use.
    consumer: VolumeConsumer,
    /// The resources and the cgroup that the container gets.
    grant: Grant,
    variables: Vec<(String, String)>,
    secrets: Vec<(String, String)>,
    output_directory: Option<PathBuf>,
    kill_after: Option<std::time::Duration>,
    /// The name and value of the variable that tells a task the path of its output file, if it has one.
    output_variable: Option<(String, String)>,
    network_role: NetworkRole,
}

fn docker_of(context: &LaunchContext) -> Result<&Docker, SpecError> {
    context.docker.as_deref().ok_or(SpecError::NoDocker)
}

/// Returns the setup of a task that runs in Docker.
pub(super) fn task_setup(
    context: &LaunchContext,
    agent_id: &AgentId,
    task_process: &TaskProcess,
    framework_info: &[u8],
) -> Result<TaskSetup, SpecError> {
    let launch = &task_process.launch;
    let task = task_process.task.clone();
    let framework = v1::FrameworkInfo::decode(framework_info).map_err(SpecError::Unreadable)?;
    let sandbox = task_process.sandbox.clone();
    let workload = Workload {
        container: launch.container,
        link: sandbox::task_link(launch, &sandbox),
        sandbox,
        consumer: VolumeConsumer::for_task(task.container.as_ref(), launch.parent.is_some()),
        grant: grants::for_task(launch, &task)?,
        variables: environment::for_docker_task(context, agent_id, launch, &framework, &task),
        secrets: Vec::new(),
        output_directory: task_process.output_directory.clone(),
        kill_after: task_process.kill_after(),
        output_variable: output_file::variable(&task, Path::new(arguments::SANDBOX))?,
        network_role: task_process.network_role.clone(),
    };
    setup(context, workload, &framework, task)
}

/// Returns the setup of an executor that runs in Docker.
pub(super) fn executor_setup(
    context: &LaunchContext,
    agent_id: &AgentId,
    id: &InstanceId,
    executor: &Executor,
    framework: &v1::FrameworkInfo,
    info: v1::ExecutorInfo,
) -> Result<TaskSetup, SpecError> {
    let sandbox = context.paths.sandbox(agent_id, id, executor.container);
    let workload = Workload {
        container: executor.container,
        link: sandbox::latest_link(&sandbox),
        sandbox,
        consumer: VolumeConsumer::Docker,
        output_directory: None,
        kill_after: None,
        output_variable: None,
        network_role: NetworkRole::Owner,
        grant: grants::for_executor(executor, &info)?,
        variables: environment::for_docker_executor(context, agent_id, id, executor),
        secrets: environment::token(context, id, executor)
            .into_iter()
            .collect(),
    };
    let as_task = v1::TaskInfo {
        command: info.command,
        container: info.container.map(|it| *it),
        resources: info.resources,
        ..v1::TaskInfo::default()
    };
    setup(context, workload, framework, as_task)
}

/// Plans the sandbox and the `docker create` call. For an executor, `task` holds its command, container and resources,
/// and has an empty task id.
fn setup(
    context: &LaunchContext,
    workload: Workload,
    framework: &v1::FrameworkInfo,
    mut task: v1::TaskInfo,
) -> Result<TaskSetup, SpecError> {
    let docker = docker_of(context)?;
    let allocated = resources::from_wire(&task.resources).map_err(SpecError::Resources)?;
    let user = task.command.as_ref().and_then(|it| it.user.as_deref());
    let owner = owner_for(context, user, framework)?;
    let mut mesos_image = None;
    if !is_docker(task.container.as_ref()) {
        let confinement = confinement(context, task.container.as_ref())?;
        let translated = MesosImage::translate(&mut task, owner, &confinement);
        mesos_image = Some(translated.map_err(SpecError::Docker)?);
    }
    let volumes = VolumePlan::new(
        context,
        task.container.as_ref(),
        &allocated.resources,
        workload.consumer,
    )?;

    let settings = container_settings(context, docker, &workload, &task, &volumes);
    let arguments = arguments::for_task(&task, &settings).map_err(SpecError::Docker)?;
    let upstreams = upstreams::from_task(&task).map_err(SpecError::Upstreams)?;

    let info = task.container.and_then(|it| it.docker).unwrap_or_default();
    let default_pull = if info.force_pull_image() {
        PullPolicy::Always
    } else {
        PullPolicy::Missing
    };
    let docker_launch = DockerLaunch {
        pull: arguments.pull.unwrap_or(default_pull),
        image: info.image,
        mesos_image,
        name: settings.name,
        arguments,
        sandbox: workload.sandbox.clone(),
        output_directory: workload.output_directory,
        kill_after: workload.kill_after,
        volumes: volumes.clone(),
        owner,
    };
    let plan = SandboxPlan {
        link: workload.link,
        path: workload.sandbox,
        owner,
        // The volumes are prepared for the same user who owns the sandbox.
        user: owner,
        volumes,
    };
    Ok(TaskSetup {
        runnable: Runnable::Docker(Box::new(docker_launch), workload.grant),
        plan,
        creates_output_file: workload.output_variable.is_some(),
        upstreams,
        extension: None,
        uris: task.command.map(|command| command.uris).unwrap_or_default(),
    })
}

/// The agent's part of the arguments of `docker create`.
fn container_settings(
    context: &LaunchContext,
    docker: &Docker,
    workload: &Workload,
    task: &v1::TaskInfo,
    volumes: &VolumePlan,
) -> ContainerSettings {
    let persistent = volumes.volumes.iter();
    let persistent = persistent.filter(|volume| matches!(volume.source, Source::Persistent(_)));
    // An executor's container also needs room for the tasks that it has been given so far. Their resources are recorded
    // under the name of the top-level container. Without such a record, the limits come from `task` alone.
    let top_level_container = &workload.grant.cgroup_name.outer;
    let task_limits = context.isolation.total_limits(top_level_container);
    let limits_with_tasks =
        task_limits.map(|tasks| [tasks, workload.grant.resource_limits].into_iter().sum());
    let mut labels = docker::labels(context, container_name(workload.container));
    let is_executor = task.task_id.value.is_empty();
    // Marathon's `TaskBuilder` sets this label, and log shippers filter by it.
    if !is_executor {
        labels.push(("MESOS_TASK_ID", task.task_id.value.clone()));
    }
    ContainerSettings {
        overrides: Vec::from_iter(workload.output_variable.clone()),
        name: docker::docker_name(workload.container),
        sandbox: workload.sandbox.clone(),
        is_in_group: workload.consumer == VolumeConsumer::DockerInGroup,
        variables: workload.variables.clone(),
        secrets: workload.secrets.clone(),
        labels,
        persistent: persistent.cloned().collect(),
        resource_limits: limits_with_tasks,
        // The agent's rules for enforcing limits, such as whether swap counts as memory.
        limits: docker.limits,
        gpus: context.visible_gpus(workload.container),
        dns: docker.dns.clone(),
        policy: docker.policy.clone(),
        network_role: workload.network_role.clone(),
    }
}

fn check_variables(check: &v1::CommandInfo, mark: &str) -> EnvOptions {
    const SECRET: bool = true;
    const PLAIN: bool = false;
    let mut variables = EnvOptions::default();
    for (name, value) in secret_variables(check) {
        variables.add(name, value, SECRET);
    }
    for (name, value) in plain_variables(check) {
        variables.add(name, value, PLAIN);
    }
    variables.add(docker::checks::MARK.to_owned(), mark.to_owned(), PLAIN);
    variables
}

/// Returns the spec for a check of a Docker task: the Docker client, which runs the check's command inside the
/// container. `mark` goes into a variable, by which the check's processes are found after a timeout. Blocks on file
/// I/O.
pub(super) fn check_spec(
    context: &LaunchContext,
    agent_id: &AgentId,
    launch: &Launch,
    check: &v1::CommandInfo,
    mark: &str,
) -> anyhow::Result<CommandSpec> {
    let client = &docker_of(context)?.client;
    let mut argv = vec![
        client.program.to_string_lossy().into_owned(),
        format!("--host=unix://{}", client.socket.display()),
        "exec".to_owned(),
    ];
    let variables = check_variables(check, mark);
    let secrets_file = context.paths.shim(launch.container).join(mark);
    argv.extend(variables.secrets.write(&secrets_file)?);
    argv.extend(variables.options);
    argv.push(docker::docker_name(launch.container));
    let (entrypoint, words) = arguments::command_line(check).map_err(SpecError::Docker)?;
    argv.extend(entrypoint.map(str::to_owned));
    argv.extend(words);
    Ok(CommandSpec {
        version: Version::default(),
        program: Program { argv, arg0: None },
        environment: client
            .variables()
            .chain(variables.secrets.environment)
            .collect(),
        sandbox: context.paths.sandbox_of(agent_id, launch),
        owner: None,
        confinement: Confinement::default(),
        output: context.output_limits,
        output_directory: None,
        kill_after: None,
    })
}
