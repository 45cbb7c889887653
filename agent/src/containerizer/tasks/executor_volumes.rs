//! Persistent volumes of the tasks of custom executors, which appear in the executor's sandbox (Mesos,
//! `PosixFilesystemIsolatorProcess::update`).

use anyhow::{bail, ensure};
use prost::Message;
use regency_agent_core::{DurableState, Executor, Launch, TaskPhase};
use regency_wire::abilities::has_image;
use regency_wire::{resources, v1};

use super::sandbox::{self, SandboxPlan};
use super::spec::owner_for;
use crate::containerizer::docker;
use crate::containerizer::launcher::{LaunchContext, ShimFolder};
use crate::containerizer::volumes::{VolumeConsumer, VolumePlan};

/// Makes the volumes of a task available to its executor. Returns those that Docker must mount when it creates the
/// executor's container, which is possible only if `is_executor_new`.
///
/// # Errors
/// When the task would run without one of its volumes.
pub(super) fn provide(
    context: &LaunchContext,
    durable: &DurableState,
    executor: &Executor,
    launch: &Launch,
    is_executor_new: bool,
) -> anyhow::Result<Vec<v1::Resource>> {
    let (volume_resources, plan) = plan_task_volumes(context, launch)?;
    if plan.volumes.is_empty() {
        return Ok(Vec::new());
    }
    check_path_conflicts(context, durable, launch, &plan)?;
    let info = v1::ExecutorInfo::decode(&executor.info[..])?;
    if info.container.as_deref().is_some_and(has_image) {
        let folder = ShimFolder::for_task(context, executor.container);
        ensure!(
            is_executor_new || docker::has_mounted(folder.path(), &plan.volumes),
            "Docker cannot add a persistent volume to the running container of the executor; launch the task with a new \
             executor"
        );
        return Ok(if is_executor_new {
            volume_resources
        } else {
            Vec::new()
        });
    }
    link_into_sandbox(context, durable, executor, &info, launch, &plan)?;
    Ok(Vec::new())
}

/// Gives the volumes to an executor without an image, as links in its sandbox.
fn link_into_sandbox(
    context: &LaunchContext,
    durable: &DurableState,
    executor: &Executor,
    info: &v1::ExecutorInfo,
    launch: &Launch,
    plan: &VolumePlan,
) -> anyhow::Result<()> {
    let (Some(agent_id), Some(id)) = (&durable.agent_id, &launch.executor) else {
        bail!("the task has no executor");
    };
    let framework = durable.frameworks.get(&id.key.framework);
    let framework = v1::FrameworkInfo::decode(framework.cloned().unwrap_or_default())?;
    let user = info.command.as_ref().and_then(|it| it.user.as_deref());
    let owner = owner_for(context, user, &framework)?;
    let path = context.paths.sandbox(agent_id, id, executor.container);
    // The executor may not be prepared yet; its sandbox is then created here, without volumes.
    if !path.try_exists()? {
        let empty = SandboxPlan {
            link: sandbox::latest_link(&path),
            path: path.clone(),
            owner,
            user: owner,
            volumes: VolumePlan {
                volumes: Vec::new(),
                ..plan.clone()
            },
        };
        empty.make(context.paths.root())?;
    }
    plan.link_into_executor_sandbox(&path, owner)?;
    Ok(())
}

/// Fails if another active task of the same executor has a different volume at a container path of `plan`.
fn check_path_conflicts(
    context: &LaunchContext,
    durable: &DurableState,
    launch: &Launch,
    plan: &VolumePlan,
) -> anyhow::Result<()> {
    let others = durable.tasks.values().filter(|task| {
        task.phase != TaskPhase::Ended
            && task.launch.executor == launch.executor
            && task.launch.id != launch.id
    });
    for other in others {
        let (_, other_plan) = plan_task_volumes(context, &other.launch)?;
        for theirs in other_plan.volumes {
            let has_conflict = plan
                .volumes
                .iter()
                .any(|ours| ours.container_path == theirs.container_path && *ours != theirs);
            ensure!(
                !has_conflict,
                "the task {} of the same executor has another persistent volume at '{}'",
                other.launch.id.key.task,
                theirs.container_path.display()
            );
        }
    }
    Ok(())
}

/// Returns the persistent volumes among the resources of a task, and the plan that provides them.
fn plan_task_volumes(
    context: &LaunchContext,
    launch: &Launch,
) -> anyhow::Result<(Vec<v1::Resource>, VolumePlan)> {
    let mut list = v1::TaskInfo::decode(&launch.task_info[..])?.resources;
    list.retain(|resource| {
        let disk = resource.disk.as_ref();
        disk.is_some_and(|disk| disk.persistence.is_some())
    });
    let allocated = resources::from_wire(&list)?.resources;
    Ok((
        list,
        VolumePlan::new(context, None, &allocated, VolumeConsumer::Ungrouped)?,
    ))
}
