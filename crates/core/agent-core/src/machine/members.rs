//! The start and stop of a task that has *members*, that is, init steps or sidecars.
//!
//! The init steps run one by one, then the sidecars start, and then the task's main command. Sidecars stop last.
//! Each event handler checkpoints what happened, and [`start_or_stop_next`] derives the next action from the
//! checkpoints, so a restarted agent continues where it was.
//!
//! The first exit, other than the success of an init step, decides the task's terminal update. That update stays
//! pending until all processes of the task have exited.

use std::collections::BTreeMap;

use regency_types::{TaskId, TaskState};

use super::input::RecoveredProcess;
use super::state::Core;
use super::task_process::{ProcessKind, TaskProcess};
use super::update_draft::{self, UpdateDraft};
use super::{kills, processes};
use crate::durable::{Record, Task, TaskPhase};
use crate::exit::Exit;
use crate::launch::LaunchId;
use crate::limitation::Limitation;
use crate::member::{Member, MemberPhase, MemberSpec};
use crate::process::ProcessRef;
use crate::reason::Reason;
use crate::step::{Action, Cx};

/// Gives each member of a recorded launch an id and a container, and prepares the first.
pub(super) fn launch(core: &mut Core, task_id: &LaunchId, specs: Vec<MemberSpec>, cx: &mut Cx<'_>) {
    let members = specs
        .into_iter()
        .map(|spec| new_member(task_id, spec, cx))
        .collect();
    core.record_member_progress(task_id, cx, |progress| progress.members = members);
    core.record(Record::WaitingForMembers(task_id.clone()), cx);
    start_or_stop_next(core, task_id, cx);
}

fn new_member(task_id: &LaunchId, spec: MemberSpec, cx: &mut Cx<'_>) -> Member {
    let container = cx.id_source.container_id();
    let mut member_id = task_id.clone();
    member_id.key.task = TaskId::new(format!("member-{:032x}", container.0))
        .expect("letters, digits and a hyphen are an id");
    Member {
        id: member_id,
        container,
        spec,
        phase: MemberPhase::Pending,
    }
}

/// Checkpoints a process that was created and waits, and lets it run its command. `shim` is the OS process that
/// starts and supervises that command.
pub(super) fn on_prepared(
    core: &mut Core,
    process: &TaskProcess,
    shim: ProcessRef,
    cx: &mut Cx<'_>,
) {
    if !process.is_being_prepared(core) {
        // The task began to stop during the preparation.
        return cx.act(Action::Abort(process.id.clone()));
    }
    core.preparing_by_task.remove(&process.task_id);
    process.record_phase(core, MemberPhase::Started(shim), cx);
    let message = match &process.kind {
        ProcessKind::Member { member, .. } => Some(format!("{} started", member.spec)),
        ProcessKind::MainCommand => None,
    };
    let update = UpdateDraft {
        message,
        ..UpdateDraft::from_executor(TaskState::Starting)
    };
    core.queue_status_update(&process.task_id, update, cx);
    cx.act(Action::Run(process.id.clone()));
}

/// With `is_of_agent`, the agent's own fault was the cause.
pub(super) fn on_launch_failed(
    core: &mut Core,
    process: &TaskProcess,
    cause: String,
    is_of_agent: bool,
    cx: &mut Cx<'_>,
) {
    if !process.is_being_prepared(core) {
        return;
    }
    core.preparing_by_task.remove(&process.task_id);
    let update = update_for_no_start(
        &core.durable.tasks[&process.task_id],
        process,
        cause,
        is_of_agent,
    );
    decide_terminal_update(core, &process.task_id, update, cx);
    start_or_stop_next(core, &process.task_id, cx);
}

/// The terminal update for a process that did not start. The task is dropped only if none of its others can have run.
fn update_for_no_start(
    task: &Task,
    process: &TaskProcess,
    cause: String,
    is_of_agent: bool,
) -> UpdateDraft {
    let mut others = task.members().iter().filter(|it| it.id != process.id);
    let state = if is_of_agent && others.all(|it| it.phase == MemberPhase::Pending) {
        TaskState::Dropped
    } else {
        TaskState::Failed
    };
    let message = match &process.kind {
        ProcessKind::Member { member, .. } => format!("{} could not start: {cause}", member.spec),
        ProcessKind::MainCommand => cause,
    };
    UpdateDraft::from_agent(state, Reason::ContainerLaunchFailed, message)
}

/// Starts the next process once a sidecar runs. An init step, in contrast, must exit first.
pub(super) fn on_running(core: &mut Core, process: &TaskProcess, cx: &mut Cx<'_>) {
    if let ProcessKind::Member { member, .. } = &process.kind
        && let MemberPhase::Started(shim) = member.phase
        && member.spec.is_sidecar
    {
        process.record_phase(core, MemberPhase::Running(shim), cx);
        start_or_stop_next(core, &process.task_id, cx);
    }
}

/// `limitation` is the limit, such as that of memory, for which the process was killed.
pub(super) fn on_exit(
    core: &mut Core,
    process: &TaskProcess,
    exit: Exit,
    limitation: Option<Limitation>,
    cx: &mut Cx<'_>,
) {
    if process.is_started(core) {
        record_exit(core, process, exit, limitation, cx);
        start_or_stop_next(core, &process.task_id, cx);
    }
}

fn record_exit(
    core: &mut Core,
    process: &TaskProcess,
    exit: Exit,
    limitation: Option<Limitation>,
    cx: &mut Cx<'_>,
) {
    core.kill_timers.remove(&process.id);
    let is_from_before_restart = core.prepared_before_restart.remove(&process.id);
    // If the agent died between the checkpoint and the order to run, the process is started again.
    let has_missed_order_to_run =
        is_from_before_restart && exit == Exit::NotStarted && limitation.is_none();
    if has_missed_order_to_run {
        return process.record_phase(core, MemberPhase::Pending, cx);
    }
    let task = &core.durable.tasks[&process.task_id];
    let terminal_update = terminal_update_for_exit(task, process, exit, limitation);
    if matches!(process.kind, ProcessKind::MainCommand) && exit.has_run() {
        // Frameworks expect TASK_RUNNING before the terminal update, however briefly the command ran.
        processes::report_running_if_starting(core, &process.task_id, cx);
    }
    process.record_phase(core, MemberPhase::Ended, cx);
    if let Some(terminal_update) = terminal_update {
        decide_terminal_update(core, &process.task_id, terminal_update, cx);
    }
}

/// The terminal update that an exit causes. A member's exit causes none if the task is being killed anyway, or if the
/// member is an init step that succeeded.
fn terminal_update_for_exit(
    task: &Task,
    process: &TaskProcess,
    exit: Exit,
    limitation: Option<Limitation>,
) -> Option<UpdateDraft> {
    let has_other_cause =
        limitation.is_some() || task.limitation.is_some() || task.is_being_killed();
    if exit == Exit::NotStarted && !has_other_cause {
        let is_of_agent = true;
        return Some(update_for_no_start(
            task,
            process,
            exit.message(),
            is_of_agent,
        ));
    }
    let ProcessKind::Member { member, .. } = &process.kind else {
        return Some(update_draft::for_main_command_exit(task, exit, limitation));
    };
    let is_successful_init_step =
        !member.spec.is_sidecar && exit.is_success() && limitation.is_none();
    if task.is_being_killed() || is_successful_init_step {
        return None;
    }
    Some(update_draft::for_member_exit(
        &member.spec,
        exit,
        limitation,
    ))
}

/// Ends the task's checks, and checkpoints its terminal update unless one is pending already.
fn decide_terminal_update(
    core: &mut Core,
    task_id: &LaunchId,
    terminal_update: UpdateDraft,
    cx: &mut Cx<'_>,
) {
    core.end_checks(task_id);
    if core.durable.tasks[task_id]
        .pending_terminal_update()
        .is_none()
    {
        core.record_member_progress(task_id, cx, |progress| {
            progress.pending_terminal_update = Some(terminal_update.into())
        });
    }
}

/// Records the ends that happened while the agent was down, and continues. Nothing continues after a reboot, which may
/// have undone the work of the init steps.
pub(super) fn recover(
    core: &mut Core,
    task_id: &LaunchId,
    found_processes: &BTreeMap<LaunchId, RecoveredProcess>,
    has_rebooted: bool,
    cx: &mut Cx<'_>,
) {
    if has_rebooted {
        decide_terminal_update(core, task_id, update_draft::machine_restarted(), cx);
    }
    for process in TaskProcess::all_started(core, task_id) {
        core.prepared_before_restart.insert(process.id.clone());
        match found_processes.get(&process.id).cloned() {
            Some(RecoveredProcess::Alive) => {}
            Some(RecoveredProcess::Ended(exit, limitation, _)) => {
                record_exit(core, &process, exit, limitation, cx)
            }
            None => record_exit(core, &process, Exit::Lost, None, cx),
        }
    }
    start_or_stop_next(core, task_id, cx);
}

/// Prepares the next process of a task, or continues to stop a task that is ending. The task must not have ended.
pub(super) fn start_or_stop_next(core: &mut Core, task_id: &LaunchId, cx: &mut Cx<'_>) {
    let task = &core.durable.tasks[task_id];
    if task.is_being_killed() || task.pending_terminal_update().is_some() {
        stop_remaining_processes(core, task_id, cx);
    } else if let Some(next) = next_process_to_start(task).cloned()
        && !core.preparing_by_task.contains_key(task_id)
    {
        core.preparing_by_task.insert(task_id.clone(), next.clone());
        cx.act(Action::Prepare(next));
    }
}

/// The process to start next. There is none while an init step runs or a sidecar starts, or once the command has
/// started.
fn next_process_to_start(task: &Task) -> Option<&LaunchId> {
    for member in task.members() {
        match member.phase {
            MemberPhase::Pending => return Some(&member.id),
            MemberPhase::Started(_) => return None,
            MemberPhase::Running(_) | MemberPhase::Ended => {}
        }
    }
    let main_command_id = &task.launch.id;
    if task.phase == TaskPhase::WaitingForMembers {
        Some(main_command_id)
    } else {
        None
    }
}

/// Terminates the task's command if it runs, then the members but the first sidecar, and then that one: on a network of Docker
/// the others have none without it. Ends the task when nothing is left.
fn stop_remaining_processes(core: &mut Core, task_id: &LaunchId, cx: &mut Cx<'_>) {
    if let Some(process) = core.preparing_by_task.remove(task_id) {
        cx.act(Action::Abort(process));
    }
    let task = &core.durable.tasks[task_id];
    let is_main_command_started = matches!(task.phase, TaskPhase::Started(_));
    let targets = if is_main_command_started {
        vec![task_id.clone()]
    } else {
        let running = task.members().iter().filter(|it| it.process().is_some());
        let mut running: Vec<_> = running.map(|it| it.id.clone()).collect();
        let first_sidecar = task.members().iter().find(|it| it.spec.is_sidecar);
        if running.len() > 1 {
            running.retain(|id| first_sidecar.is_none_or(|first| first.id != *id));
        }
        running
    };
    if targets.is_empty() {
        return end_stopped_task(core, task_id, cx);
    }
    let grace = task.effective_kill_grace();
    // A task that stops without a kill is reported as TASK_KILLING too, so that it gets no traffic while it stops.
    let still_appears_running = !task.is_being_killed() && task.latest_state == TaskState::Running;
    if task.launch.framework_accepts_task_killing && still_appears_running {
        let update = UpdateDraft {
            message: task
                .pending_terminal_update()
                .and_then(|update| update.message.clone()),
            ..UpdateDraft::from_executor(TaskState::Killing)
        };
        core.queue_status_update(task_id, update, cx);
    }
    for target in targets {
        kills::terminate_process(core, &target, grace, cx);
    }
}

/// Ends a task whose processes have all exited.
fn end_stopped_task(core: &mut Core, task_id: &LaunchId, cx: &mut Cx<'_>) {
    let task = &core.durable.tasks[task_id];
    for member in task.members() {
        cx.act(Action::RemoveLaunchFiles(
            member.id.clone(),
            member.container,
        ));
    }
    let update = if let Some(pending) = task.pending_terminal_update() {
        UpdateDraft::from(pending.clone())
    } else if let Some(limitation) = &task.limitation {
        update_draft::for_limitation(limitation.clone())
    } else {
        UpdateDraft::from_agent(
            TaskState::Killed,
            Reason::TaskKilledDuringLaunch,
            "Killed before its main task started",
        )
    };
    processes::end_task(core, task_id, update, cx);
}
