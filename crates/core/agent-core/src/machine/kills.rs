//! Killing of tasks: SIGTERM and SIGKILL for running ones, aborting unstarted ones, tombstones for unknown ones.
//!
//! A framework may reuse a task id, so the agent tracks each *launch* of a task, and distinguishes the launches by a
//! number, their *generation*.
//!
//! The *grace* is the time between the two signals. A task is `Intended` before its process starts, and
//! `WaitingForMembers` while its init steps or sidecars start or stop without its own command running. It is
//! `HandedOver` once a framework's own executor runs it in place of the agent.

use std::collections::btree_map::Entry;

use bytes::Bytes;
use regency_types::{DurationMs, TaskState};

use super::members;
use super::state::Core;
use super::timing::KillTimer;
use super::update_draft::UpdateDraft;
use crate::check::KillCause;
use crate::durable::{Record, TaskPhase};
use crate::launch::{KILL_GRACE_DEFAULT, Launch, LaunchId};
use crate::reason::Reason;
use crate::step::{Action, Cx};

/// Kills a launch whose command runs or may run. Only the first cause counts.
pub(super) fn kill_started(
    core: &mut Core,
    id: &LaunchId,
    grace: DurationMs,
    cause: KillCause,
    cx: &mut Cx<'_>,
) {
    let Some(task) = core.durable.tasks.get(id) else {
        return;
    };
    let is_first_kill = !task.is_being_killed();
    // The update TASK_KILLING is sent once, and only to a framework that supports it. It is not sent for a task that
    // exceeded its time limit, because Mesos reports such a task as failed, not as killed.
    let should_send_task_killing =
        is_first_kill && task.launch.framework_accepts_task_killing && cause != KillCause::TooLong;
    let record = match cause {
        KillCause::Requested => Record::KillRequested(id.clone(), grace),
        KillCause::Unhealthy
        | KillCause::TooLong
        | KillCause::Group
        | KillCause::Draining { .. } => Record::KillDecided(id.clone(), grace, cause),
    };
    core.record(record, cx);
    if should_send_task_killing {
        core.queue_status_update(id, UpdateDraft::from_executor(TaskState::Killing), cx);
    }
    terminate(core, id, grace, cx);
}

/// Terminates an executor, or a task whose kill is recorded.
pub(super) fn terminate(core: &mut Core, id: &LaunchId, grace: DurationMs, cx: &mut Cx<'_>) {
    match core.durable.tasks.get(id).map(|task| task.phase) {
        // There is no command to signal. Since the kill is recorded, this stops the init steps and sidecars.
        Some(TaskPhase::WaitingForMembers) => members::start_or_stop_next(core, id, cx),
        _ => terminate_process(core, id, grace, cx),
    }
}

/// SIGTERM now, SIGKILL after `grace`. There is one SIGTERM, however often a task is killed: many programs take
/// a second one for an order to drop everything.
pub(super) fn terminate_process(
    core: &mut Core,
    id: &LaunchId,
    grace: DurationMs,
    cx: &mut Cx<'_>,
) {
    match core.kill_timers.entry(id.clone()) {
        Entry::Occupied(mut timer) => timer.get_mut().shorten(grace),
        Entry::Vacant(entry) => {
            entry.insert(KillTimer::new(cx.now_ms, grace));
            cx.act(Action::Terminate(id.clone()));
        }
    }
}

/// Ends a task that was not started.
pub(super) fn abort_unstarted(core: &mut Core, id: &LaunchId, draft: UpdateDraft, cx: &mut Cx<'_>) {
    let Some(task) = core
        .durable
        .tasks
        .get(id)
        .filter(|task| task.phase == TaskPhase::Intended)
    else {
        return;
    };
    let is_run_by_agent = task.launch.is_run_by_agent();
    core.queue_status_update(id, draft, cx);
    if is_run_by_agent {
        core.prepared_group_tasks.remove(id);
        cx.act(Action::Abort(id.clone()));
    }
}

/// Kills a task of a task group that the agent runs itself, as Mesos' default executor would. `grace_max` is the grace
/// of that executor if it is shutting down, and `None` if another task of the group has failed.
pub(super) fn kill_in_built_in_executor(
    core: &mut Core,
    id: &LaunchId,
    grace_max: Option<DurationMs>,
    cause: KillCause,
    cx: &mut Cx<'_>,
) {
    let Some(task) = core.durable.tasks.get(id) else {
        return;
    };
    match task.phase {
        TaskPhase::HandedOver | TaskPhase::Ended => {}
        TaskPhase::Intended => {
            let message = match cause {
                KillCause::Group => "Another task of its group ended before it was started",
                _ => "Its executor was shut down before it was started",
            };
            let reason = Reason::TaskKilledDuringLaunch;
            let draft = UpdateDraft::from_agent(TaskState::Killed, reason, message);
            abort_unstarted(core, id, draft, cx);
        }
        // A second kill could only shorten the grace, and this one sets no limit.
        TaskPhase::Started(_) if task.is_being_killed() && grace_max.is_none() => {}
        TaskPhase::Started(_) | TaskPhase::WaitingForMembers => {
            let task_grace = task.launch.kill_grace;
            let grace = grace_max.map_or(task_grace, |max| task_grace.min(max));
            kill_started(core, id, grace, cause, cx);
        }
    }
}

/// Adds a tombstone for a launch that never arrived: an entry that terminates immediately, and blocks a launch of the
/// same generation until the framework has acknowledged the terminal update.
pub(super) fn add_tombstone(core: &mut Core, id: LaunchId, draft: UpdateDraft, cx: &mut Cx<'_>) {
    // Launches are sorted by task and then by generation, so this finds the same launch or a later one.
    let has_same_or_newer_launch = core
        .durable
        .tasks
        .range(id.clone()..)
        .next()
        .is_some_and(|(other, _)| other.key == id.key);
    if has_same_or_newer_launch {
        return;
    }
    let launch = Launch {
        id: id.clone(),
        container: cx.id_source.container_id(),
        task_info: Bytes::new(),
        kill_grace: KILL_GRACE_DEFAULT,
        framework_accepts_task_killing: false,
        health: None,
        check: None,
        max_completion: None,
        executor: None,
        group: None,
        parent: None,
    };
    let framework_info = Bytes::new();
    core.record(
        Record::Launched {
            launch,
            framework_info,
        },
        cx,
    );
    core.queue_status_update(&id, draft, cx);
}

/// Sends SIGKILL to processes whose grace period is over, and repeats it until they exit.
pub(super) fn send_due_sigkills(core: &mut Core, cx: &mut Cx<'_>) {
    let retry_at_ms = cx
        .now_ms
        .saturating_add(core.timing.sigkill_retry_interval.0);
    for (id, timer) in &mut core.kill_timers {
        if cx.now_ms >= timer.at_ms {
            timer.at_ms = retry_at_ms;
            cx.step.act(Action::SendSigkill(id.clone()));
        }
    }
}
