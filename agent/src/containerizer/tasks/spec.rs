//! Translation of task and executor descriptions into shim specs and sandbox plans.
//!
//! A *shim* is the process that supervises one command and outlives the agent. Its *spec* says what to run. A *member*
//! is an init step or a sidecar of a task. A *grant* is the resources and cgroup that a container gets.

use std::path::PathBuf;

use prost::Message;
use regency_agent_core::{DurableState, Executor, InstanceId, Launch, LaunchId};
use regency_types::AgentId;
use regency_wire::abilities::has_image;
use regency_wire::upstreams::{self, BoundUpstreams};
use regency_wire::{members, resources, v1};

use super::config_files::ConfigFiles;
use super::part::{MemberRef, TaskPart, TaskProcess};
use super::sandbox::{self, SandboxPlan};
use super::{docker_setup, environment, grants, output_file};
use crate::containerizer::docker;
use crate::containerizer::isolation::{Grant, features};
use crate::containerizer::launcher::command::{SpecError, owner, program};
use crate::containerizer::launcher::environment::command_variables;
use crate::containerizer::launcher::{EnvMarkers, LaunchContext, ShimFolder};
use crate::containerizer::volumes::{VolumeConsumer, VolumePlan};
use crate::security::tokens;
use crate::shim::protocol::confinement::Confinement;
use crate::shim::protocol::spec::CommandSpec;
use crate::store::format_version::Version;

/// Everything that is prepared for one launch.
pub(super) struct TaskSetup {
    /// The workload to run.
    pub(super) runnable: Runnable,
    /// The sandbox to run it in.
    pub(super) plan: SandboxPlan,
    /// The URIs to fetch into the sandbox.
    pub(super) uris: Vec<v1::command_info::Uri>,
    /// Whether the agent creates the output file, which a command otherwise does itself.
    pub(super) creates_output_file: bool,
    /// The addresses of other apps, which the task gets as `NAME_HOST` and `NAME_PORT`.
    pub(super) upstreams: BoundUpstreams,
    /// Set for a task with config files or members.
    pub(super) extension: Option<ExtensionSetup>,
}

/// The additional setup of a task that uses Regency's extension of `TaskInfo`, which holds config files and members.
pub(super) struct ExtensionSetup {
    /// Whether this is the task's first process, for which the sandbox is made.
    pub(super) creates_sandbox: bool,
    pub(super) files: ConfigFiles,
    pub(super) output_directories: Vec<PathBuf>,
}

/// The thing that a shim runs: a command or a Docker container.
pub(super) enum Runnable {
    /// A command without an image, and its resources.
    Command(CommandSpec, Grant),
    /// A Docker container, which is created first.
    Docker(Box<docker::DockerLaunch>, Grant),
}

/// Returns the setup of `launch`, or of one of its members.
pub(super) fn task_setup(
    context: &LaunchContext,
    agent_id: &AgentId,
    launch: &Launch,
    part: TaskPart,
    framework_info: &[u8],
) -> Result<TaskSetup, SpecError> {
    let member = part.member;
    // Its network matters only if it is the process to prepare.
    let main = TaskProcess::new(&context.paths, agent_id, launch, None)?.placed_as(part);
    let mut setup = process_setup(context, agent_id, &main, framework_info)?;
    let members = main.task.members();
    // A member shares the sandbox plan and the URIs of its task; only the thing to run differs.
    if member.is_some() {
        let task_process =
            TaskProcess::new(&context.paths, agent_id, launch, member)?.placed_as(part);
        setup.runnable = process_setup(context, agent_id, &task_process, framework_info)?.runnable;
    }
    // Members start in the order of the list, and the task's own command starts last.
    let start_position = member.map_or(members.len(), |member| member.index);
    let earlier_members = &members[..start_position];
    if let Runnable::Docker(docker_launch, _) = &setup.runnable
        && earlier_members.iter().any(|it| it.sidecar())
    {
        // A sidecar already runs, and could replace the source of a volume by a link before Docker mounts it.
        docker_launch.volumes.check_beside_sidecars()?;
    }
    // `regency` is Regency's extension of `TaskInfo`, with the config files and members.
    setup.extension = main.task.regency.is_some().then(|| ExtensionSetup {
        creates_sandbox: earlier_members.is_empty(),
        files: main.files,
        output_directories: members
            .iter()
            .map(|it| members::output_directory(&it.name).into())
            .collect(),
    });
    Ok(setup)
}

/// Returns the setup of one process of a task, which is its own command or a member, as if it ran alone.
fn process_setup(
    context: &LaunchContext,
    agent_id: &AgentId,
    task_process: &TaskProcess,
    framework_info: &[u8],
) -> Result<TaskSetup, SpecError> {
    if task_process.has_image() {
        return docker_setup::task_setup(context, agent_id, task_process, framework_info);
    }
    let TaskProcess { launch, task, .. } = task_process;
    let mut spec = command_spec(context, agent_id, task_process, framework_info)?;
    let allocated = resources::from_wire(&task.resources).map_err(SpecError::Resources)?;
    let grant = grants::for_task(launch, task)?;
    let container = task.container.as_ref();
    let consumer = VolumeConsumer::for_task(container, launch.parent.is_some());
    let volumes = VolumePlan::new(context, container, &allocated.resources, consumer)?;
    spec.confinement.mounts = volumes.mounts(&spec.sandbox);
    let link = sandbox::task_link(launch, &spec.sandbox);
    let plan = SandboxPlan {
        path: spec.sandbox.clone(),
        // The sandbox belongs to the user who runs the command. Compare `built_in_sandbox`, where the two differ.
        owner: spec.owner,
        user: spec.owner,
        link,
        volumes,
    };
    let upstreams = upstreams::from_task(task).map_err(SpecError::Upstreams)?;
    let uris = task
        .command
        .as_ref()
        .ok_or(SpecError::NoCommand)?
        .uris
        .clone();
    let runnable = Runnable::Command(spec, grant);
    Ok(TaskSetup {
        runnable,
        plan,
        uris,
        upstreams,
        creates_output_file: false,
        extension: None,
    })
}

/// Returns the command spec of `task_process`.
fn command_spec(
    context: &LaunchContext,
    agent_id: &AgentId,
    task_process: &TaskProcess,
    framework_info: &[u8],
) -> Result<CommandSpec, SpecError> {
    let TaskProcess { launch, task, .. } = task_process;
    let framework = v1::FrameworkInfo::decode(framework_info).map_err(SpecError::Unreadable)?;
    let sandbox = task_process.sandbox.clone();
    let mut environment =
        environment::for_command(context, agent_id, launch, &framework, task, &sandbox);
    environment.extend(output_file::variable(task, &sandbox)?);
    let confinement = confinement(context, task.container.as_ref())?;
    let command = task.command.clone().ok_or(SpecError::NoCommand)?;
    let owner = owner_for(context, command.user.as_deref(), &framework)?;
    Ok(CommandSpec {
        version: Version::default(),
        program: program(command).ok_or(SpecError::NoCommand)?,
        environment,
        sandbox,
        owner,
        confinement,
        output: context.output_limits,
        output_directory: task_process.output_directory.clone(),
        kill_after: task_process.kill_after(),
    })
}

/// Returns the spec for a check of `launch`. It runs as the task's user, in the task's sandbox and environment, plus
/// the variables of the check's own command. In Docker its processes are found by `mark`.
///
/// # Errors
/// When the task or the check cannot be run.
pub(crate) fn for_check(
    context: &LaunchContext,
    agent_id: &AgentId,
    launch: &Launch,
    framework_info: &[u8],
    check: &v1::CommandInfo,
    mark: &str,
) -> anyhow::Result<CommandSpec> {
    let task_process = TaskProcess::new(&context.paths, agent_id, launch, None)?;
    if task_process.has_image() {
        return docker_setup::check_spec(context, agent_id, launch, check, mark);
    }
    let task_spec = command_spec(context, agent_id, &task_process, framework_info)?;
    let mut environment = task_spec.environment;
    environment.extend(command_variables(check));
    environment.extend(EnvMarkers::for_task(context, launch.container).variables());
    Ok(CommandSpec {
        program: program(check.clone()).ok_or(SpecError::NoCommand)?,
        environment,
        confinement: ShimFolder::for_task(context, launch.container).confinement_to_join()?,
        ..task_spec
    })
}

/// Returns the user, sandbox and environment of a task or executor, for its nested containers; `None` if the agent has
/// no such launch.
///
/// # Errors
/// When its description can no longer be decoded.
pub(crate) fn running_spec(
    context: &LaunchContext,
    durable: &DurableState,
    id: &LaunchId,
) -> Result<Option<CommandSpec>, SpecError> {
    let Some(agent_id) = &durable.agent_id else {
        return Ok(None);
    };
    let info = durable.frameworks.get(&id.key.framework);
    let info = info.map_or(&[][..], |info| &info[..]);
    if let Some((task, member)) = MemberRef::resolve(durable, id) {
        let task_process = TaskProcess::new(&context.paths, agent_id, &task.launch, member)?;
        if task_process.has_image() {
            return Err(SpecError::InDocker);
        }
        return command_spec(context, agent_id, &task_process, info).map(Some);
    }
    let Some(executor) = durable.executors.get(id) else {
        return Ok(None);
    };
    let task_volumes = Vec::new();
    match executor_setup(context, agent_id, id, executor, info, task_volumes)?.runnable {
        Runnable::Command(mut spec, _) => {
            // A nested container must not inherit the executor's token.
            spec.environment
                .retain(|(name, _)| name != tokens::VARIABLE);
            Ok(Some(spec))
        }
        Runnable::Docker(..) => Err(SpecError::InDocker),
    }
}

/// Returns the setup of an executor, with its resources. Docker mounts the volumes `task_volumes` for it.
pub(super) fn executor_setup(
    context: &LaunchContext,
    agent_id: &AgentId,
    id: &InstanceId,
    executor: &Executor,
    framework_info: &[u8],
    task_volumes: Vec<v1::Resource>,
) -> Result<TaskSetup, SpecError> {
    let mut info = v1::ExecutorInfo::decode(&executor.info[..]).map_err(SpecError::Unreadable)?;
    let framework = v1::FrameworkInfo::decode(framework_info).map_err(SpecError::Unreadable)?;
    if info.container.as_deref().is_some_and(has_image) {
        info.resources.extend(task_volumes);
        return docker_setup::executor_setup(context, agent_id, id, executor, &framework, info);
    }
    let confinement = confinement(context, info.container.as_deref())?;
    let grant = grants::for_executor(executor, &info)?;
    let command = info.command.ok_or(SpecError::NoCommand)?;
    let sandbox: PathBuf = context.paths.sandbox(agent_id, id, executor.container);
    let owner = owner_for(context, command.user.as_deref(), &framework)?;
    let environment =
        environment::for_executor(context, agent_id, id, executor, &sandbox, &command);
    let allocated = resources::from_wire(&info.resources).map_err(SpecError::Resources)?;
    let uris = command.uris.clone();
    let container = info.container.as_deref();
    let volumes = VolumePlan::new(
        context,
        container,
        &allocated.resources,
        VolumeConsumer::Ungrouped,
    )?;
    let confinement = Confinement {
        mounts: volumes.mounts(&sandbox),
        ..confinement
    };
    let plan = SandboxPlan {
        path: sandbox.clone(),
        owner,
        user: owner,
        link: sandbox::latest_link(&sandbox),
        volumes,
    };
    let spec = CommandSpec {
        version: Version::default(),
        program: program(command).ok_or(SpecError::NoCommand)?,
        environment,
        sandbox,
        owner,
        confinement,
        output: context.output_limits,
        output_directory: None,
        kill_after: None,
    };
    let runnable = Runnable::Command(spec, grant);
    Ok(TaskSetup {
        runnable,
        plan,
        uris,
        upstreams: BoundUpstreams::new(),
        creates_output_file: false,
        extension: None,
    })
}

/// Plans the sandbox of a built-in executor, which contains the sandboxes of its tasks. The agent owns it, so that no
/// task can replace its entries.
pub(super) fn built_in_sandbox(
    context: &LaunchContext,
    agent_id: &AgentId,
    id: &InstanceId,
    executor: &Executor,
    framework_info: &[u8],
) -> Result<SandboxPlan, SpecError> {
    let info = v1::ExecutorInfo::decode(&executor.info[..]).map_err(SpecError::Unreadable)?;
    let framework = v1::FrameworkInfo::decode(framework_info).map_err(SpecError::Unreadable)?;
    let allocated = resources::from_wire(&info.resources).map_err(SpecError::Resources)?;
    let container = info.container.as_deref();
    let volumes = VolumePlan::new(
        context,
        container,
        &allocated.resources,
        VolumeConsumer::Ungrouped,
    )?
    .for_built_in_executor()?;
    let path = context.paths.sandbox(agent_id, id, executor.container);
    Ok(SandboxPlan {
        owner: None,
        user: owner_for(context, None, &framework)?,
        link: sandbox::latest_link(&path),
        path,
        volumes,
    })
}

/// Returns the restrictions on a container's command, such as its resource limits, given the isolators that this
/// agent has enabled. Cgroups and volumes are not included.
pub(super) fn confinement(
    context: &LaunchContext,
    container: Option<&v1::ContainerInfo>,
) -> Result<Confinement, SpecError> {
    let is_isolator_enabled = |isolator| context.isolation.has(isolator);
    features(is_isolator_enabled, container).map_err(SpecError::Container)
}

/// Returns the user and group that a command runs as; `None` for the agent's user.
pub(super) fn owner_for(
    context: &LaunchContext,
    user: Option<&str>,
    framework: &v1::FrameworkInfo,
) -> Result<Option<(u32, u32)>, SpecError> {
    if !context.switch_user {
        return Ok(None);
    }
    if let Some(user) = user
        && !user.is_empty()
    {
        return owner(user);
    }
    // Every framework must name a user. An agent that is not root ignores that user instead of refusing all tasks.
    if framework.user.is_empty() || !nix::unistd::geteuid().is_root() {
        return Ok(None);
    }
    owner(&framework.user)
}
