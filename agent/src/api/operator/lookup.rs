//! Lookup of a running task or executor by the container id in a call.
//!
//! The id is `CONTAINER` for an executor or a single task, and `PARENT.CONTAINER` for a task of a group. A *member*
//! (an init step or a sidecar) is nested in its task's container, under an id derived from its name.

use regency_agent_core::{ContainerId, ExecutorPhase, LaunchId, ProcessRef, TaskPhase};
use regency_wire::members::nested_container_id;

use crate::containerizer::operator_containers::name::ContainerName;
use crate::state::view::View;
use crate::store::work_dir::container_name;

/// A task or an executor whose process lives.
#[derive(Debug, Clone)]
pub(super) struct RunningContainer {
    pub(super) id: LaunchId,
    pub(super) container: ContainerId,
    pub(super) process: ProcessRef,
}

/// The container of a running task, member or executor.
pub(super) fn find_task_or_executor(
    view: &View,
    target: &ContainerName,
) -> Option<RunningContainer> {
    for (id, task) in &view.durable.tasks {
        if let TaskPhase::Started(process) = task.phase
            && is_name_of(target, task.launch.parent, task.launch.container)
        {
            return Some(RunningContainer {
                id: id.clone(),
                container: task.launch.container,
                process,
            });
        }
    }
    for (id, executor) in &view.durable.executors {
        if let ExecutorPhase::Started(process) = executor.phase
            && is_name_of(target, None, executor.container)
        {
            return Some(RunningContainer {
                id: id.clone(),
                container: executor.container,
                process,
            });
        }
    }
    find_member(view, target)
}

fn is_name_of(name: &ContainerName, parent: Option<ContainerId>, container: ContainerId) -> bool {
    match parent {
        Some(parent) => name
            .parts()
            .eq([container_name(parent), container_name(container)]),
        None => name.parts().eq([container_name(container)]),
    }
}

fn find_member(view: &View, name: &ContainerName) -> Option<RunningContainer> {
    let parent = name.parent().filter(|parent| !parent.is_nested())?;
    let task = view
        .durable
        .tasks
        .values()
        .find(|task| container_name(task.launch.container) == parent.root())?;
    let member = task
        .members()
        .iter()
        .find(|member| nested_container_id(&member.spec.name) == name.leaf_id())?;
    Some(RunningContainer {
        id: member.id.clone(),
        container: member.container,
        process: member.process()?,
    })
}
