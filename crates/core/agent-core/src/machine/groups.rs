//! Task groups, and the agent's built-in replacement for the default executor of Mesos.
//!
//! The tasks of a group are checkpointed in one step. In a built-in executor the process of each is prepared and waits;
//! only when all wait are they recorded as started, again in one step, and ordered to run. So no crash leaves a group
//! half started.
//!
//! If a task of a built-in executor ends in a state other than TASK_FINISHED, the rest of its group is killed (the
//! default restart policy of Mesos). Those kills are recorded in the same step as its end.

use bytes::Bytes;
use regency_types::TaskState;

use super::state::Core;
use super::update_draft::{self, UpdateDraft};
use super::{executors, kills, subscriptions};
use crate::check::KillCause;
use crate::durable::Record;
use crate::executor::{ExecutorPhase, InstanceId};
use crate::launch::{KILL_GRACE_DEFAULT, Launch, LaunchId};
use crate::message::GroupMember;
use crate::process::ProcessRef;
use crate::reason::Reason;
use crate::step::{Action, Cx};

/// Checkpoints a task group, and starts it if its executor is ready; otherwise the group waits for the executor.
pub(super) fn launch(
    core: &mut Core,
    executor: &InstanceId,
    framework_info: &Bytes,
    framework_accepts_task_killing: bool,
    members: Vec<GroupMember>,
    cx: &mut Cx<'_>,
) {
    // A group is named by the generation (launch number) of its first task.
    let Some(group) = members.first().map(|first| first.id.generation) else {
        return;
    };
    let is_known = |id: &LaunchId| core.durable.tasks.contains_key(id);
    let (duplicates, new_members): (Vec<_>, Vec<_>) =
        members.iter().partition(|member| is_known(&member.id));
    if !duplicates.is_empty() {
        // The group was launched before, or a kill left a tombstone for one of its tasks: an ended entry that blocks
        // its launch. The group is not started now, and its other tasks get tombstones too.
        for member in new_members {
            kills::add_tombstone(
                core,
                member.id.clone(),
                update_draft::executor_terminated(),
                cx,
            );
        }
        return;
    }

    let instance = core.durable.executors.get(executor);
    // The containers of a built-in executor's tasks are nested in the executor's container.
    let parent = instance
        .filter(|instance| instance.built_in)
        .map(|instance| instance.container);
    let defect = first_defect(&members);

    // Even a group that cannot run is recorded, so that its tasks can be ended with status updates below.
    let mut ids = Vec::new();
    for member in members {
        ids.push(member.id.clone());
        let launch = Launch {
            id: member.id,
            container: cx.id_source.container_id(),
            task_info: member.task_info,
            kill_grace: member.kill_grace.unwrap_or(KILL_GRACE_DEFAULT),
            framework_accepts_task_killing,
            executor: Some(executor.clone()),
            group: Some(group),
            parent,
            health: member.health,
            check: member.check,
            max_completion: member.max_completion,
        };
        let framework_info = framework_info.clone();
        core.record(
            Record::Launched {
                launch,
                framework_info,
            },
            cx,
        );
    }

    if let Some(defect) = defect {
        for id in &ids {
            let reason = Reason::TaskGroupInvalid;
            core.queue_status_update(
                id,
                UpdateDraft::from_agent(TaskState::Error, reason, defect.clone()),
                cx,
            );
        }
        executors::end_if_idle(core, executor, cx);
    } else {
        start_or_queue(core, executor, ids, cx);
    }
}

/// The reason why this agent cannot run the group, if there is one.
fn first_defect(members: &[GroupMember]) -> Option<String> {
    members.iter().find_map(|member| {
        let defect = member.defect.as_ref()?;
        let task = &member.id.key.task;
        Some(format!("Task '{task}' of the group is invalid: {defect}"))
    })
}

/// Prepares the tasks of a valid group in a built-in executor, or hands them over to a framework's own. They wait if the
/// executor is still starting, and end if it is ending.
fn start_or_queue(core: &mut Core, executor: &InstanceId, ids: Vec<LaunchId>, cx: &mut Cx<'_>) {
    let instance = core.durable.executors.get(executor);
    // Only a built-in executor is ever `Ready`. A framework's own executor subscribes instead.
    let is_built_in_and_ready = instance.is_some_and(|it| it.phase == ExecutorPhase::Ready);
    if !executors::takes_tasks(core, executor) {
        for id in &ids {
            core.queue_status_update(id, update_draft::executor_terminated(), cx);
        }
    } else if is_built_in_and_ready {
        for id in ids {
            cx.act(Action::Prepare(id));
        }
    } else if core.subscribed_executors.contains(executor) {
        subscriptions::hand_over(core, &ids, executor, cx);
    }
}

/// Notes that a task's process is prepared, and starts the group once all of its processes are.
pub(super) fn on_prepared(core: &mut Core, id: &LaunchId, process: ProcessRef, cx: &mut Cx<'_>) {
    core.prepared_group_tasks.insert(id.clone(), process);
    let members = live_tasks_in_group(core, id);
    let processes = members
        .iter()
        .map(|id| Some((id.clone(), *core.prepared_group_tasks.get(id)?)));
    let Some(processes) = processes.collect::<Option<Vec<_>>>() else {
        return;
    };
    for (id, process) in &processes {
        core.prepared_group_tasks.remove(id);
        core.record(Record::Started(id.clone(), *process), cx);
        core.queue_status_update(id, UpdateDraft::from_executor(TaskState::Starting), cx);
    }
    for (id, _) in processes {
        cx.act(Action::Run(id));
    }
}

/// Kills a task of a group that has not started, and with it the whole group, as Mesos does.
pub(super) fn kill_before_start(core: &mut Core, id: &LaunchId, cx: &mut Cx<'_>) {
    let executor = core.durable.tasks.get(id);
    let executor = executor.and_then(|task| task.launch.executor.clone());
    for member in live_tasks_in_group(core, id) {
        kills::abort_unstarted(core, &member, update_draft::killed_during_launch(), cx);
    }
    if let Some(executor) = executor {
        executors::end_if_idle(core, &executor, cx);
    }
}

/// For each ended task of a built-in executor: kills the rest of its group unless it finished, and ends an idle
/// executor.
pub(super) fn handle_newly_ended_tasks(core: &mut Core, cx: &mut Cx<'_>) {
    while let Some(id) = core.newly_ended_group_tasks.pop() {
        core.prepared_group_tasks.remove(&id);
        let Some(task) = core.durable.tasks.get(&id) else {
            continue;
        };
        let executor = task.launch.executor.clone();
        if task.latest_state != TaskState::Finished {
            for other in live_tasks_in_group(core, &id) {
                let grace_max = None;
                kills::kill_in_built_in_executor(core, &other, grace_max, KillCause::Group, cx);
            }
        }
        if let Some(executor) = executor {
            executors::end_if_idle(core, &executor, cx);
        }
    }
}

/// The tasks in the group of `id` that have not ended, `id` included, in the order of their launches.
fn live_tasks_in_group(core: &Core, id: &LaunchId) -> Vec<LaunchId> {
    let Some(task) = core.durable.tasks.get(id) else {
        return Vec::new();
    };
    let (Some(group), Some(executor)) = (task.launch.group, &task.launch.executor) else {
        return Vec::new();
    };
    let mut ids = core.live_tasks_of(executor);
    ids.retain(|other| core.group_of(other) == Some(group));
    ids
}
