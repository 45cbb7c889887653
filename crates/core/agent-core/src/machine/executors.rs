//! The life cycle of executors on the agent: launch, exit, shutdown, recovery, registration timeouts.
//!
//! An executor is `Intended` once its launch is checkpointed. A *custom* one becomes `Started` when its *shim*, the
//! process that runs and watches its program, is ready; it must then subscribe in time. A *built-in* one has no
//! process and becomes `Ready`: the agent runs its tasks itself.
//!
//! The masters send the agent *commands*, which are numbered by `command_seq`. The agent sends them *reports*, such as
//! the exit of an executor, which are numbered by `report_seq`. It remembers an ended executor until the masters have
//! committed that report.

use bytes::Bytes;
use regency_types::{DurationMs, FrameworkId, TaskState};

use super::input::RecoveredProcess;
use super::kills;
use super::state::Core;
use super::timing::{KillTimer, SubscriptionDeadline};
use super::update_draft::{self, UpdateDraft};
use crate::check::KillCause;
use crate::durable::Record;
use crate::executor::{Executor, ExecutorEvent, ExecutorPhase, InstanceId};
use crate::exit::Exit;
use crate::limitation::Limitation;
use crate::process::ProcessRef;
use crate::reason::Reason;
use crate::step::{Action, Cx};

/// Checkpoints an executor and has its process prepared. Does nothing for one that was launched before.
pub(super) fn launch(
    core: &mut Core,
    id: InstanceId,
    executor: Executor,
    framework_info: Bytes,
    cx: &mut Cx<'_>,
) {
    if core.durable.executors.contains_key(&id) {
        return;
    }
    core.record(
        Record::ExecutorLaunched {
            id: id.clone(),
            executor,
            framework_info,
        },
        cx,
    );
    if core.is_agent_removed() {
        return on_exit(core, &id, Exit::NotStarted, None, cx);
    }
    cx.act(Action::Prepare(id));
}

pub(super) fn takes_tasks(core: &Core, instance: &InstanceId) -> bool {
    let executor = core.durable.executors.get(instance);
    executor.is_some_and(|executor| !executor.ending && !executor.is_ended())
}

/// Handles an executor's shim that is ready to run the executor's program.
pub(super) fn on_prepared(core: &mut Core, id: &InstanceId, process: ProcessRef, cx: &mut Cx<'_>) {
    let executor = core.durable.executors.get(id);
    if executor.is_none_or(|executor| executor.phase != ExecutorPhase::Intended) {
        return cx.act(Action::Abort(id.clone()));
    }
    core.record(Record::ExecutorStarted(id.clone(), process), cx);
    let deadline_ms = cx.now_ms.saturating_add(core.timing.registration_timeout.0);
    core.subscription_deadlines.insert(
        id.clone(),
        SubscriptionDeadline {
            at_ms: deadline_ms,
            reason_if_missed: Reason::ExecutorRegistrationTimeout,
        },
    );
    cx.act(Action::Run(id.clone()));
}

/// Marks a built-in executor as ready and prepares its tasks.
pub(super) fn on_ready(core: &mut Core, id: &InstanceId, cx: &mut Cx<'_>) {
    let executor = core.durable.executors.get(id);
    if executor
        .is_none_or(|executor| executor.phase != ExecutorPhase::Intended || !executor.built_in)
    {
        return;
    }
    core.record(Record::ExecutorReady(id.clone()), cx);
    for task in core.live_tasks_of(id) {
        cx.act(Action::Prepare(task));
    }
    end_if_idle(core, id, cx);
}

/// The process of an executor could not be made.
pub(super) fn on_launch_failed(core: &mut Core, id: &InstanceId, message: &str, cx: &mut Cx<'_>) {
    let executor = core.durable.executors.get(id);
    if executor.is_some_and(|executor| executor.phase == ExecutorPhase::Intended) {
        let cause = Reason::ContainerLaunchFailed;
        core.record(Record::ExecutorEnding(id.clone(), Some(cause)), cx);
        record_exit(core, id, Exit::NotStarted, message, cx);
    }
}

/// Ends an executor whose process is gone, and its tasks. `limitation` is the exceeded limit that it was killed for.
pub(super) fn on_exit(
    core: &mut Core,
    id: &InstanceId,
    exit: Exit,
    limitation: Option<Limitation>,
    cx: &mut Cx<'_>,
) {
    let executor = core.durable.executors.get(id);
    let recorded_limitation = executor.and_then(|executor| executor.limitation.clone());
    // These updates end the tasks, so `record_exit` finds none left to report with its more general reason.
    if let Some(limitation) = recorded_limitation.or(limitation) {
        for task in core.live_tasks_of(id) {
            core.queue_status_update(&task, update_draft::for_limitation(limitation.clone()), cx);
        }
    }
    // The message of an exit is worded for a task, so its subject is replaced.
    let message = exit.message().replacen("Command", "Executor", 1);
    record_exit(core, id, exit, &message, cx);
}

/// Ends an executor and its remaining tasks. The exit is reported, unless its framework is gone.
fn record_exit(core: &mut Core, id: &InstanceId, exit: Exit, message: &str, cx: &mut Cx<'_>) {
    core.kill_timers.remove(id);
    core.subscription_deadlines.remove(id);
    core.subscribed_executors.remove(id);
    let Some(executor) = core
        .durable
        .executors
        .get(id)
        .filter(|executor| !executor.is_ended())
    else {
        return;
    };
    let cause = executor.cause.unwrap_or(Reason::ExecutorTerminated);
    let is_framework_gone = executor.is_framework_gone;
    let container = executor.container;
    let state = match cause {
        // The agent restarted before the executor had started, so its tasks never ran.
        Reason::AgentRestarted => TaskState::Dropped,
        // The executor outlived a restart of the agent, but did not subscribe again.
        Reason::ExecutorReregistrationTimeout => TaskState::Gone,
        _ => TaskState::Failed,
    };
    for task in core.live_tasks_of(id) {
        core.queue_status_update(&task, UpdateDraft::from_agent(state, cause, message), cx);
    }
    if is_framework_gone {
        core.record(Record::ExecutorForgotten(id.clone()), cx);
        cx.act(Action::RemoveLaunchFiles(id.clone(), container));
    } else {
        let report_seq = core.assign_report_seq(id);
        core.record(
            Record::ExecutorEnded {
                id: id.clone(),
                exit,
                report_seq,
            },
            cx,
        );
    }
    core.stop_agent_if_removed_and_idle(cx);
}

/// Forgets the ended executors whose exits the masters have committed.
pub(super) fn forget_committed_exits(core: &mut Core, report_seq: u64, cx: &mut Cx<'_>) {
    let ended_executors: Vec<_> = core
        .durable
        .executors
        .iter()
        .filter(|(_, executor)| executor.is_ended() && executor.report_seq <= report_seq)
        .map(|(id, executor)| (id.clone(), executor.container, executor.report_seq))
        .collect();
    for (id, container, exit_report_seq) in ended_executors {
        core.reports.remove(&exit_report_seq);
        core.record(Record::ExecutorForgotten(id.clone()), cx);
        cx.act(Action::RemoveLaunchFiles(id, container));
    }
}

/// Shuts an executor down: by a SHUTDOWN event if it is subscribed, and by force after its grace period. `cause` is the
/// reason reported for its tasks if the agent itself decided this.
pub(super) fn shutdown(core: &mut Core, id: &InstanceId, cause: Option<Reason>, cx: &mut Cx<'_>) {
    let Some(executor) = core.durable.executors.get(id) else {
        return;
    };
    let phase = executor.phase;
    let grace = executor.shutdown_grace;
    if !executor.ending {
        core.record(Record::ExecutorEnding(id.clone(), cause), cx);
    }
    match phase {
        ExecutorPhase::Ended(_) => {}
        ExecutorPhase::Intended => {
            cx.act(Action::Abort(id.clone()));
            on_exit(core, id, Exit::NotStarted, None, cx);
        }
        ExecutorPhase::Ready => {
            for task in core.live_tasks_of(id) {
                kills::kill_in_built_in_executor(
                    core,
                    &task,
                    Some(grace),
                    KillCause::Requested,
                    cx,
                );
            }
            end_if_idle(core, id, cx);
        }
        ExecutorPhase::Started(_) => {
            if core.subscribed_executors.contains(id) {
                cx.act(Action::SendToExecutor(id.clone(), ExecutorEvent::Shutdown));
            }
            // A repeated shutdown keeps the running timer, and can only shorten it.
            let timer = KillTimer::new(cx.now_ms, grace);
            core.kill_timers
                .entry(id.clone())
                .or_insert(timer)
                .shorten(grace);
        }
    }
}

/// Shuts down all executors, or those of one framework.
pub(super) fn shutdown_all(core: &mut Core, only_framework: Option<&FrameworkId>, cx: &mut Cx<'_>) {
    let executors = core.durable.executors.keys();
    let ids: Vec<InstanceId> = executors
        .filter(|id| only_framework.is_none_or(|framework| id.key.framework == *framework))
        .cloned()
        .collect();
    for id in ids {
        shutdown(core, &id, None, cx);
    }
}

/// Ends an idle executor. A built-in one ends with its last task. A custom one is shut down if all of its first tasks
/// ended before they were handed over, as in Mesos.
pub(super) fn end_if_idle(core: &mut Core, id: &InstanceId, cx: &mut Cx<'_>) {
    let Some(executor) = core.durable.executors.get(id) else {
        return;
    };
    // The masters launch an executor with one command, and its first tasks with the next. In between it has no tasks,
    // but is not idle.
    let has_received_first_tasks = core.durable.command_seq > executor.command_seq;
    let is_running_built_in = executor.phase == ExecutorPhase::Ready;
    if is_running_built_in {
        let awaits_first_tasks = !has_received_first_tasks && !executor.ending;
        if !awaits_first_tasks && core.live_tasks_of(id).is_empty() {
            on_exit(core, id, Exit::Exited(0), None, cx);
        }
    } else {
        let all_tasks_ended_before_handover = !executor.was_handed_a_task
            && has_received_first_tasks
            && core.live_tasks_of(id).is_empty();
        if all_tasks_ended_before_handover && core.subscribed_executors.contains(id) {
            shutdown(core, id, None, cx);
        }
    }
}

/// Ends all idle executors. This is called when the masters cancel the launch of a task before it has reached the
/// agent, which may leave an executor without work. The cancellation does not name that executor, so all are checked.
pub(super) fn end_all_idle(core: &mut Core, cx: &mut Cx<'_>) {
    let executors = core.durable.executors.keys();
    let ids: Vec<InstanceId> = executors.cloned().collect();
    for id in ids {
        end_if_idle(core, &id, cx);
    }
}

/// Recovers an executor after an agent start. `process` is the state in which its process was found.
pub(super) fn recover(
    core: &mut Core,
    id: &InstanceId,
    process: Option<RecoveredProcess>,
    has_rebooted: bool,
    cx: &mut Cx<'_>,
) {
    let Some(executor) = core.durable.executors.get(id) else {
        return;
    };
    match executor.phase {
        ExecutorPhase::Ended(_) => {}
        ExecutorPhase::Intended => {
            let cause = Reason::AgentRestarted;
            core.record(Record::ExecutorEnding(id.clone(), Some(cause)), cx);
            on_exit(core, id, Exit::NotStarted, None, cx);
        }
        // The tasks of a built-in executor are recovered individually.
        ExecutorPhase::Ready => {}
        ExecutorPhase::Started(_) => match process.unwrap_or(RecoveredProcess::LOST) {
            RecoveredProcess::Alive if executor.ending => shutdown(core, id, None, cx),
            RecoveredProcess::Alive => {
                let deadline_ms = cx
                    .now_ms
                    .saturating_add(core.timing.reregistration_timeout.0);
                core.subscription_deadlines.insert(
                    id.clone(),
                    SubscriptionDeadline {
                        at_ms: deadline_ms,
                        reason_if_missed: Reason::ExecutorReregistrationTimeout,
                    },
                );
            }
            RecoveredProcess::Ended(exit, limitation, _) => {
                let was_ended_by_reboot =
                    has_rebooted && exit == Exit::Lost && limitation.is_none();
                if was_ended_by_reboot {
                    for task in core.live_tasks_of(id) {
                        core.queue_status_update(&task, update_draft::machine_restarted(), cx);
                    }
                }
                on_exit(core, id, exit, limitation, cx);
            }
        },
    }
}

/// Kills the executors that did not subscribe in time.
pub(super) fn kill_if_not_subscribed_in_time(core: &mut Core, cx: &mut Cx<'_>) {
    let overdue: Vec<_> = core
        .subscription_deadlines
        .iter()
        .filter(|(_, deadline)| cx.now_ms >= deadline.at_ms)
        .map(|(id, deadline)| (id.clone(), deadline.reason_if_missed))
        .collect();
    for (id, cause) in overdue {
        core.subscription_deadlines.remove(&id);
        core.record(Record::ExecutorEnding(id.clone(), Some(cause)), cx);
        core.kill_timers
            .insert(id, KillTimer::new(cx.now_ms, DurationMs(0)));
    }
}
