//! Execution of the masters' commands on the agent: launch, kill, drain, acknowledge, framework shutdown.
//!
//! Commands are numbered, and each number is *checkpointed* (written to disk) with the command's changes. A
//! *tombstone* is the record of a launch that was ended before it arrived, and keeps it from starting later. A task
//! is `Intended` before its process starts, and `HandedOver` once it is sent to an executor.
//!
//! In the other direction, the agent sends the status updates of its tasks in *reports*. These have their own numbers
//! (`report_seq`).

use regency_types::{DurationMs, FrameworkId, TaskState, UpdateUuid};

use super::state::Core;
use super::update_draft::{self, UpdateDraft};
use super::{executors, groups, kills, members, subscriptions};
use crate::check::KillCause;
use crate::durable::{Record, TaskPhase};
use crate::executor::{Executor, ExecutorPhase};
use crate::launch::{ContainerId, KILL_GRACE_DEFAULT, Launch, LaunchId};
use crate::member::MemberSpec;
use crate::message::{Command, NumberedCommand};
use crate::reason::Reason;
use crate::step::{Action, Cx};

/// Executes a batch in order, skipping commands that are already checkpointed. A gap in the numbers means that stream
/// and agent disagree on what was sent, so the agent attaches again, and reports the last number that it has.
pub(super) fn execute_batch(core: &mut Core, batch: Vec<NumberedCommand>, cx: &mut Cx<'_>) {
    for NumberedCommand { seq, command } in batch {
        let last_seq = core.durable.command_seq;
        if seq <= last_seq {
            continue;
        }
        if seq > last_seq + 1 {
            let reason = format!("command {seq} came after command {last_seq}");
            return core.disconnect(reason, cx);
        }
        core.record(Record::CommandSeq(seq), cx);
        execute(core, command, cx);
    }
}

fn execute(core: &mut Core, command: Command, cx: &mut Cx<'_>) {
    match command {
        Command::Launch {
            id,
            framework_info,
            task_info,
            kill_grace,
            killing_state,
            health,
            check,
            max_completion,
            executor,
            defect,
            members: init_steps_and_sidecars,
        } => {
            let launch = Launch {
                id,
                container: cx.id_source.container_id(),
                task_info,
                kill_grace: kill_grace.unwrap_or(KILL_GRACE_DEFAULT),
                framework_accepts_task_killing: killing_state,
                health,
                check,
                max_completion,
                executor,
                group: None,
                parent: None,
            };
            launch_task(
                core,
                launch,
                init_steps_and_sidecars,
                framework_info,
                defect,
                cx,
            );
        }
        Command::LaunchGroup {
            executor,
            framework_info,
            killing_state,
            members: tasks,
        } => groups::launch(core, &executor, &framework_info, killing_state, tasks, cx),
        Command::Kill { id, grace } => kill(core, &id, grace, cx),
        Command::DrainTask {
            id,
            max_grace,
            gone,
        } => kill_for_drain(core, &id, max_grace, KillCause::Draining { gone }, cx),
        Command::Acknowledge { id, uuid } => acknowledge(core, &id, uuid, cx),
        Command::ShutdownFramework(framework) => shutdown_framework(core, &framework, cx),
        Command::DestroyVolume(volume) => cx.step.destroy_volume(volume),
        Command::LaunchExecutor {
            id,
            built_in,
            framework_info,
            executor_info,
            shutdown_grace,
        } => {
            let grace = shutdown_grace.unwrap_or(core.timing.shutdown_grace);
            let executor = Executor {
                container: cx.id_source.container_id(),
                info: executor_info,
                built_in,
                shutdown_grace: grace,
                command_seq: core.durable.command_seq,
                phase: ExecutorPhase::Intended,
                ending: false,
                cause: None,
                limitation: None,
                was_handed_a_task: false,
                is_framework_gone: false,
                report_seq: 0,
            };
            executors::launch(core, id, executor, framework_info, cx);
        }
        Command::ShutdownExecutor(id) => executors::shutdown(core, &id, None, cx),
        Command::DropLaunch(id) => {
            kills::add_tombstone(core, id, update_draft::launch_withdrawn(), cx);
            executors::end_all_idle(core, cx);
        }
        Command::DropGroup(tasks) => {
            for id in tasks {
                kills::add_tombstone(core, id, update_draft::launch_withdrawn(), cx);
            }
            executors::end_all_idle(core, cx);
        }
    }
}

/// Records a launch and begins to start it. One with a `defect`, a reason why this agent cannot run it, ends as
/// TASK_ERROR.
fn launch_task(
    core: &mut Core,
    launch: Launch,
    init_steps_and_sidecars: Vec<MemberSpec>,
    framework_info: bytes::Bytes,
    defect: Option<String>,
    cx: &mut Cx<'_>,
) {
    let id = launch.id.clone();
    let executor = launch.executor.clone();
    // A duplicate, or a launch that a tombstone blocks.
    if core.durable.tasks.contains_key(&id) {
        return;
    }
    core.record(
        Record::Launched {
            launch,
            framework_info,
        },
        cx,
    );
    if let Some(defect) = defect {
        let draft = UpdateDraft::from_agent(TaskState::Error, Reason::TaskInvalid, defect);
        core.queue_status_update(&id, draft, cx);
    } else if core.is_agent_removed() {
        let draft = UpdateDraft::from_agent(
            TaskState::Dropped,
            Reason::ExecutorTerminated,
            "Agent was removed",
        );
        core.queue_status_update(&id, draft, cx);
    } else if let Some(executor) = executor {
        subscriptions::deliver_or_queue(core, &id, &executor, cx);
    } else if init_steps_and_sidecars.is_empty() {
        cx.act(Action::Prepare(id));
    } else {
        members::launch(core, &id, init_steps_and_sidecars, cx);
    }
}

fn kill(core: &mut Core, id: &LaunchId, grace: Option<DurationMs>, cx: &mut Cx<'_>) {
    let Some(task) = core.durable.tasks.get(id) else {
        return kills::add_tombstone(core, id.clone(), update_draft::killed_during_launch(), cx);
    };
    match task.phase {
        TaskPhase::Ended => {}
        TaskPhase::Intended if task.launch.group.is_some() => {
            groups::kill_before_start(core, id, cx);
        }
        TaskPhase::Intended => {
            let executor = task.launch.executor.clone();
            core.queue_status_update(id, update_draft::killed_during_launch(), cx);
            match executor {
                Some(executor) => executors::end_if_idle(core, &executor, cx),
                None => cx.act(Action::Abort(id.clone())),
            }
        }
        TaskPhase::HandedOver => {
            if let Some(executor) = task.launch.executor.clone() {
                subscriptions::forward_kill(core, id, &executor, grace, cx);
            }
        }
        TaskPhase::Started(_) | TaskPhase::WaitingForMembers => {
            let grace = grace.unwrap_or(task.launch.kill_grace);
            kills::kill_started(core, id, grace, KillCause::Requested, cx);
        }
    }
}

/// Like [`kill`], but the task's status updates give the cause. The grace period is that of the task's own kill policy,
/// or `max_grace` if that is shorter or the task has none (Mesos, slave/slave.cpp, `calculateKillPolicy`).
fn kill_for_drain(
    core: &mut Core,
    id: &LaunchId,
    max_grace: Option<DurationMs>,
    cause: KillCause,
    cx: &mut Cx<'_>,
) {
    let Some(task) = core.durable.tasks.get(id) else {
        let mut draft = UpdateDraft::from_agent(
            TaskState::Killed,
            Reason::AgentDraining,
            "Killed before delivery to the executor",
        );
        draft.apply_kill_cause(cause);
        return kills::add_tombstone(core, id.clone(), draft, cx);
    };
    if task.phase == TaskPhase::Ended {
        return;
    }
    // `kill` takes an optional override, where `None` leaves the task its usual grace period. The other calls below
    // need the period that results from it.
    let grace_override = match task.launch.kill_policy() {
        Some(own_grace) => max_grace.filter(|max_grace| *max_grace < own_grace),
        None => max_grace,
    };
    let effective_grace = grace_override.unwrap_or(task.launch.kill_grace);
    // A task that is already being killed for a cause of its own, such as a failed health check, keeps that cause.
    let has_earlier_cause = task.is_being_killed() && task.kill_cause != KillCause::Requested;
    if has_earlier_cause {
        kill(core, id, grace_override, cx);
    } else if task.is_started() {
        kills::kill_started(core, id, effective_grace, cause, cx);
    } else {
        // `kill` takes no cause, so the cause is recorded first.
        core.record(Record::KillDecided(id.clone(), effective_grace, cause), cx);
        kill(core, id, grace_override, cx);
    }
}

/// Drops a task's oldest update if it has this uuid. The next update is then reported; after the terminal one the
/// task is forgotten.
fn acknowledge(core: &mut Core, id: &LaunchId, uuid: UpdateUuid, cx: &mut Cx<'_>) {
    let Some(task) = core.durable.tasks.get(id) else {
        return;
    };
    let Some(oldest_update) = task
        .updates
        .front()
        .filter(|oldest_update| oldest_update.uuid == uuid)
    else {
        return;
    };
    let is_terminal = oldest_update.state.is_terminal();
    let has_more = task.updates.len() > 1;
    let acknowledged_report_seq = task.report_seq;
    let container = task.launch.container;
    // Updates reach the masters in numbered reports, so the task needs a new number for its next update.
    let report_seq = if has_more && !is_terminal {
        Some(core.assign_report_seq(id))
    } else {
        None
    };
    let record = Record::Acknowledged {
        id: id.clone(),
        uuid,
        report_seq,
    };
    core.record(record, cx);
    if is_terminal {
        core.clean_up_forgotten(id, acknowledged_report_seq, container, cx);
    }
}

/// The fields of a task that the shutdown of its framework still needs after the task's record is removed.
struct TaskToEnd {
    id: LaunchId,
    phase: TaskPhase,
    report_seq: u64,
    container: ContainerId,
}

/// Kills what a removed framework runs, and forgets the rest of its tasks and executors.
fn shutdown_framework(core: &mut Core, framework: &FrameworkId, cx: &mut Cx<'_>) {
    let grace = core.timing.task_shutdown_grace();
    // Recording `FrameworkGone` removes the tasks and executors that have no process from the durable state. The fields
    // that are needed to clean up after them are therefore copied first.
    let tasks: Vec<_> = core
        .durable
        .tasks
        .iter()
        .filter(|(id, task)| id.key.framework == *framework && !task.is_framework_gone)
        .map(|(id, task)| TaskToEnd {
            id: id.clone(),
            phase: task.phase,
            report_seq: task.report_seq,
            container: task.launch.container,
        })
        .collect();
    let unstarted_executors: Vec<_> = core
        .durable
        .executors
        .iter()
        .filter(|(id, executor)| id.key.framework == *framework && !executor.is_started())
        .map(|(id, executor)| (id.clone(), executor.report_seq, executor.container))
        .collect();
    core.record(Record::FrameworkGone(framework.clone(), grace), cx);
    for (id, report_seq, container) in unstarted_executors {
        cx.act(Action::Abort(id.clone()));
        core.clean_up_forgotten(&id, report_seq, container, cx);
    }
    for task in tasks {
        let TaskToEnd {
            id,
            phase,
            report_seq,
            container,
        } = task;
        // The framework can receive no more updates. So the report is dropped for every task, including a started one,
        // which is cleaned up only after its process has ended.
        core.reports.remove(&report_seq);
        match phase {
            TaskPhase::Started(_) | TaskPhase::WaitingForMembers => {
                // `FrameworkGone` has stored the task's grace period, which an earlier kill may have shortened.
                let ordered_grace = core
                    .durable
                    .tasks
                    .get(&id)
                    .and_then(|task| task.ordered_kill_grace);
                kills::terminate(core, &id, ordered_grace.unwrap_or(grace), cx);
            }
            TaskPhase::Intended => {
                cx.act(Action::Abort(id.clone()));
                core.clean_up_forgotten(&id, report_seq, container, cx);
            }
            // There is no process to kill: a task that was handed over ends with its executor, below.
            TaskPhase::HandedOver | TaskPhase::Ended => {
                core.clean_up_forgotten(&id, report_seq, container, cx)
            }
        }
    }
    executors::shutdown_all(core, Some(framework), cx);
}
