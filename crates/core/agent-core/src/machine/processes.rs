//! Handling of events of task processes: prepared, failed to launch, running, exited.
//!
//! A process is first *prepared* and waits, while its task is still `Intended`. The agent checkpoints it, and only
//! then orders it to run the command. This module handles tasks that have a single process, and passes other events on:
//!
//! - to `executors`, if the id in the event is that of an executor;
//! - to `members`, if it belongs to a task with init steps or sidecars. `TaskProcess::find` finds only the processes of
//!   such tasks, including their main commands;
//! - to `groups`, if a task of a task group is prepared, because the group starts only when all its tasks are prepared.

use bytes::Bytes;
use regency_types::TaskState;

use super::state::Core;
use super::task_process::TaskProcess;
use super::update_draft::{self, UpdateDraft};
use super::{checks, executors, groups, members};
use crate::durable::{Record, TaskPhase};
use crate::exit::Exit;
use crate::launch::LaunchId;
use crate::limitation::Limitation;
use crate::process::ProcessRef;
use crate::reason::Reason;
use crate::step::{Action, Cx};

pub(super) fn on_prepared(core: &mut Core, id: &LaunchId, process: ProcessRef, cx: &mut Cx<'_>) {
    if core.durable.executors.contains_key(id) {
        return executors::on_prepared(core, id, process, cx);
    }
    if let Some(task_process) = TaskProcess::find(core, id) {
        return members::on_prepared(core, &task_process, process, cx);
    }
    let awaits_start = core
        .durable
        .tasks
        .get(id)
        .is_some_and(|task| task.phase == TaskPhase::Intended);
    if !awaits_start {
        // Killed, withdrawn or torn down in the meantime.
        return cx.act(Action::Abort(id.clone()));
    }
    if core.group_of(id).is_some() {
        return groups::on_prepared(core, id, process, cx);
    }
    core.record(Record::Started(id.clone(), process), cx);
    core.queue_status_update(id, UpdateDraft::from_executor(TaskState::Starting), cx);
    cx.act(Action::Run(id.clone()));
}

pub(super) fn on_launch_failed(core: &mut Core, id: &LaunchId, message: String, cx: &mut Cx<'_>) {
    if core.durable.executors.contains_key(id) {
        return executors::on_launch_failed(core, id, &message, cx);
    }
    if let Some(task_process) = TaskProcess::find(core, id) {
        let is_of_agent = false;
        return members::on_launch_failed(core, &task_process, message, is_of_agent, cx);
    }
    let task = core.durable.tasks.get(id);
    // A `HandedOver` task is left to its framework's executor. It fails to launch if it could not be sent there.
    if task.is_some_and(|task| matches!(task.phase, TaskPhase::Intended | TaskPhase::HandedOver)) {
        let draft =
            UpdateDraft::from_agent(TaskState::Failed, Reason::ContainerLaunchFailed, message);
        core.queue_status_update(id, draft, cx);
    }
}

/// Drops a task of which no process can have run, so that it may be launched elsewhere. Any other fails as usual.
pub(super) fn on_agent_failed_launch(
    core: &mut Core,
    id: &LaunchId,
    message: String,
    cx: &mut Cx<'_>,
) {
    if let Some(task_process) = TaskProcess::find(core, id) {
        let is_of_agent = true;
        return members::on_launch_failed(core, &task_process, message, is_of_agent, cx);
    }
    let is_only_process =
        core.durable.tasks.get(id).is_some_and(|task| {
            task.phase == TaskPhase::Intended && task.launch.executor.is_none()
        });
    if !is_only_process {
        return on_launch_failed(core, id, message, cx);
    }
    let draft = UpdateDraft::from_agent(TaskState::Dropped, Reason::ContainerLaunchFailed, message);
    core.queue_status_update(id, draft, cx);
}

pub(super) fn on_running(core: &mut Core, id: &LaunchId, cx: &mut Cx<'_>) {
    if let Some(task_process) = TaskProcess::find(core, id) {
        // Unlike the other handlers, this one continues afterwards: `members::on_running` acts only on sidecars, and
        // the task's main command still needs the steps below.
        members::on_running(core, &task_process, cx);
    }
    report_running_if_starting(core, id, cx);
    // This also resumes the checks of a command that was started before the agent restarted.
    checks::start_checks_and_time_limit(core, id, cx);
}

/// Records the containerizer's details of a launch's container, which are reported while the launch runs.
pub(super) fn on_described(core: &mut Core, id: &LaunchId, description: Bytes, cx: &mut Cx<'_>) {
    let task = core.durable.tasks.get(id);
    if task.is_some_and(|task| task.is_started() && task.description != description) {
        core.record(Record::Described(id.clone(), description), cx);
    }
}

pub(super) fn report_running_if_starting(core: &mut Core, id: &LaunchId, cx: &mut Cx<'_>) {
    let is_starting = core.durable.tasks.get(id).is_some_and(|task| {
        task.is_started()
            && task.pending_terminal_update().is_none()
            && task.latest_state == TaskState::Starting
    });
    // Only TASK_STARTING leads to TASK_RUNNING. After TASK_KILLING, for example, it would be a step back.
    if is_starting {
        core.queue_status_update(id, UpdateDraft::from_executor(TaskState::Running), cx);
    }
}

pub(super) fn on_exit(
    core: &mut Core,
    id: &LaunchId,
    exit: Exit,
    limitation: Option<Limitation>,
    cx: &mut Cx<'_>,
) {
    if core.durable.executors.contains_key(id) {
        return executors::on_exit(core, id, exit, limitation, cx);
    }
    if let Some(task_process) = TaskProcess::find(core, id) {
        return members::on_exit(core, &task_process, exit, limitation, cx);
    }
    core.kill_timers.remove(id);
    core.end_checks(id);
    let Some(task) = core.durable.tasks.get(id) else {
        return;
    };
    match task.phase {
        // In these phases the task has no process of its own.
        TaskPhase::WaitingForMembers | TaskPhase::HandedOver | TaskPhase::Ended => return,
        // The process exited before it could be told to run the command.
        TaskPhase::Intended => {
            return on_launch_failed(
                core,
                id,
                "The task's process ended before it was ready".to_owned(),
                cx,
            );
        }
        TaskPhase::Started(_) => {}
    }
    let update = update_draft::for_main_command_exit(task, exit, limitation);
    if exit.has_run() {
        // Frameworks expect to see it run before it ends, however short it ran.
        report_running_if_starting(core, id, cx);
    }
    end_task(core, id, update, cx);
}

/// Ends a task whose last process is gone. If its framework is gone, it is forgotten without an update.
pub(super) fn end_task(core: &mut Core, id: &LaunchId, update: UpdateDraft, cx: &mut Cx<'_>) {
    let task = &core.durable.tasks[id];
    if task.is_framework_gone {
        let report_seq = task.report_seq;
        let container = task.launch.container;
        core.forget(id, cx);
        core.clean_up_forgotten(id, report_seq, container, cx);
    } else {
        core.queue_status_update(id, update, cx);
    }
    core.stop_agent_if_removed_and_idle(cx);
}
