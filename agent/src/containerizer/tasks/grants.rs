//! The resources allocated to containers ([`Grant`]), computed from task and executor descriptions.
//!
//! The isolation derives the limits of cgroups from these grants. A *pod* is the tasks of a built-in executor: its
//! cgroup is the `outer` one, with an `inner` one for each task. A task with *members* (init steps and sidecars) has a
//! grant for each member, and one for its own command.

use std::collections::BTreeMap;

use prost::Message;
use regency_agent_core::{DurableState, Executor, Launch, TaskPhase};
use regency_wire::abilities::has_image;
use regency_wire::{resources, v1};

use super::part::{MemberRef, TaskProcess};
use crate::containerizer::isolation::{CgroupName, Grant, ResourceLimits};
use crate::containerizer::launcher::LaunchContext;
use crate::containerizer::launcher::command::SpecError;
use crate::state::model::allocation_role;
use crate::store::work_dir::container_name;

/// The resources of a task whose command this agent runs.
pub(super) fn for_task(launch: &Launch, task: &v1::TaskInfo) -> Result<Grant, SpecError> {
    let name = container_name(launch.container);
    // A Docker container's cgroup is not below its pod's.
    let is_docker = task.container.as_ref().is_some_and(has_image);
    let enclosing_pod = launch.parent.filter(|_| !is_docker);
    let cgroup_name = match enclosing_pod {
        None => CgroupName::top_level(name),
        Some(pod) => CgroupName {
            outer: container_name(pod),
            inner: Some(name),
        },
    };
    let linux = task
        .container
        .as_ref()
        .and_then(|it| it.linux_info.as_ref());
    Ok(Grant {
        cgroup_name,
        resource_limits: resource_limits(&task.resources, &task.limits)?,
        has_own_limits: linux.and_then(|linux| linux.share_cgroups) == Some(false),
        role: allocation_role(&task.resources).map(str::to_owned),
    })
}

/// The resources of an executor, without its tasks.
pub(super) fn for_executor(
    executor: &Executor,
    info: &v1::ExecutorInfo,
) -> Result<Grant, SpecError> {
    Ok(Grant {
        cgroup_name: CgroupName::top_level(container_name(executor.container)),
        resource_limits: resource_limits(&info.resources, &BTreeMap::new())?,
        has_own_limits: false,
        role: allocation_role(&info.resources).map(str::to_owned),
    })
}

/// Registers the resources of a built-in executor with the isolation.
///
/// # Errors
/// When its description cannot be read.
pub(super) fn add_built_in_executor(
    context: &LaunchContext,
    executor: &Executor,
) -> anyhow::Result<()> {
    let info = v1::ExecutorInfo::decode(&executor.info[..]).map_err(SpecError::Unreadable)?;
    context.isolation.add_grant(&for_executor(executor, &info)?)
}

/// The resources that a task adds to its executor's container.
pub(super) fn within_executor(executor: &Executor, launch: &Launch) -> Result<Grant, SpecError> {
    let task = v1::TaskInfo::decode(&launch.task_info[..]).map_err(SpecError::Unreadable)?;
    Ok(Grant {
        cgroup_name: CgroupName {
            outer: container_name(executor.container),
            inner: Some(container_name(launch.container)),
        },
        resource_limits: resource_limits(&task.resources, &task.limits)?,
        has_own_limits: false,
        role: allocation_role(&task.resources).map(str::to_owned),
    })
}

fn resource_limits(
    list: &[v1::Resource],
    limits: &BTreeMap<String, v1::value::Scalar>,
) -> Result<ResourceLimits, SpecError> {
    let allocated = resources::from_wire(list).map_err(SpecError::Resources)?;
    Ok(ResourceLimits::new(&allocated.resources, limits)?)
}

/// The grant of a container that an earlier run of the agent prepared.
struct RecoveredGrant {
    grant: Grant,
    /// Whether Docker owns the container's cgroups, so that the agent only counts its resources.
    is_docker: bool,
}

/// Registers the resources of all containers of an earlier run of the agent with the isolation.
pub(crate) fn adopt(context: &LaunchContext, durable: &DurableState) {
    let executors = durable.executors.values().map(recover_executor);
    // `progress` records how far the members of a task have come, so a task without members has none.
    let tasks_without_members = durable
        .tasks
        .values()
        .filter(|task| task.progress.is_none())
        .map(|task| recover_task(&task.launch, durable));
    let task_processes = started_task_processes(context, durable)
        .into_iter()
        .map(|task_process| recover_task_process(&task_process?));
    for recovered in executors.chain(tasks_without_members).chain(task_processes) {
        match recovered {
            Ok(RecoveredGrant { grant, is_docker }) if is_docker => {
                context.isolation.add_docker_grant(&grant)
            }
            Ok(RecoveredGrant { grant, .. }) => {
                // The earlier run listed the container's cgroups in a file in the directory of its supervisor, the
                // shim.
                let shim_dir = context.paths.shims().join(&grant.cgroup_name.outer);
                context.isolation.adopt(&shim_dir, &grant);
            }
            Err(error) => tracing::warn!(%error, "cannot tell what a container was given"),
        }
    }
}

fn recover_executor(executor: &Executor) -> Result<RecoveredGrant, SpecError> {
    let info = v1::ExecutorInfo::decode(&executor.info[..]).map_err(SpecError::Unreadable)?;
    Ok(RecoveredGrant {
        grant: for_executor(executor, &info)?,
        is_docker: info.container.as_deref().is_some_and(has_image),
    })
}

/// A task counts towards the container of its executor, unless the agent has started it in a Docker container.
fn recover_task(launch: &Launch, durable: &DurableState) -> Result<RecoveredGrant, SpecError> {
    let info = v1::TaskInfo::decode(&launch.task_info[..]).map_err(SpecError::Unreadable)?;
    let is_docker = launch.is_run_by_agent() && info.container.as_ref().is_some_and(has_image);
    let executor_id = launch.executor.as_ref();
    let grant = match executor_id.and_then(|id| durable.executors.get(id)) {
        Some(executor) if !is_docker => within_executor(executor, launch)?,
        _ => for_task(launch, &info)?,
    };
    Ok(RecoveredGrant { grant, is_docker })
}

fn recover_task_process(task_process: &TaskProcess) -> Result<RecoveredGrant, SpecError> {
    Ok(RecoveredGrant {
        grant: for_task(&task_process.launch, &task_process.task)?,
        is_docker: task_process.has_image(),
    })
}

/// The started processes of tasks with members. Their other processes get their cgroups when they are prepared.
fn started_task_processes(
    context: &LaunchContext,
    durable: &DurableState,
) -> Vec<Result<TaskProcess, SpecError>> {
    let mut task_processes = Vec::new();
    let Some(agent) = &durable.agent_id else {
        return task_processes;
    };
    for task in durable.tasks.values().filter(|it| it.progress.is_some()) {
        let task_process = |member: Option<MemberRef>| {
            TaskProcess::new(&context.paths, agent, &task.launch, member)
        };
        for (index, member) in task.members().iter().enumerate() {
            if member.process().is_some() {
                let container = member.container;
                task_processes.push(task_process(Some(MemberRef { index, container })));
            }
        }
        let has_started_own_command = matches!(task.phase, TaskPhase::Started(_));
        if has_started_own_command {
            task_processes.push(task_process(None));
        }
    }
    task_processes
}
