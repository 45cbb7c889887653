//! Recovery after an agent restart: reconciles checkpointed tasks and executors with the processes found.

use std::collections::BTreeMap;

use regency_types::{BootId, TaskState, WallTime};

use super::input::RecoveredProcess;
use super::state::Core;
use super::update_draft::{self, UpdateDraft};
use super::{executors, kills, members, processes};
use crate::durable::{Record, TaskPhase};
use crate::exit::Exit;
use crate::launch::LaunchId;
use crate::limitation::Limitation;
use crate::reason::Reason;
use crate::step::Cx;

/// Continues or ends each checkpointed executor and task. `found_processes` has the state in which each process was
/// found; a started process that is missing there counts as lost.
pub(super) fn recover(
    core: &mut Core,
    boot: BootId,
    found_processes: &BTreeMap<LaunchId, RecoveredProcess>,
    cx: &mut Cx<'_>,
) {
    let has_rebooted = core.durable.boot.is_some_and(|last| last != boot);
    if core.durable.boot != Some(boot) {
        core.record(Record::Booted(boot), cx);
    }
    // Executors first: the outcome for their tasks depends on them.
    let executors: Vec<LaunchId> = core.durable.executors.keys().cloned().collect();
    for id in executors {
        executors::recover(
            core,
            &id,
            found_processes.get(&id).cloned(),
            has_rebooted,
            cx,
        );
    }
    let ids: Vec<LaunchId> = core.durable.tasks.keys().cloned().collect();
    for id in ids {
        let Some(task) = core.durable.tasks.get(&id) else {
            continue;
        };
        // A task of a custom executor has no process here, and was handled with its executor.
        if !task.launch.is_run_by_agent() {
            continue;
        }
        match task.phase {
            TaskPhase::HandedOver | TaskPhase::Ended => {}
            // The process was never checkpointed, so the command cannot have been allowed to run.
            TaskPhase::Intended => {
                let message = "Agent restarted before the task was started";
                let draft =
                    UpdateDraft::from_agent(TaskState::Dropped, Reason::AgentRestarted, message);
                core.queue_status_update(&id, draft, cx);
            }
            // The members of a task are its init steps and sidecars, each with a process of its own.
            TaskPhase::WaitingForMembers => {
                members::recover(core, &id, found_processes, has_rebooted, cx)
            }
            TaskPhase::Started(_) if task.has_init_steps_or_sidecars() => {
                members::recover(core, &id, found_processes, has_rebooted, cx)
            }
            TaskPhase::Started(_) => {
                let found_process = found_processes.get(&id).cloned();
                match found_process.unwrap_or(RecoveredProcess::LOST) {
                    RecoveredProcess::Alive => resume_kill(core, &id, cx),
                    RecoveredProcess::Ended(Exit::Lost, None, _) if has_rebooted => {
                        end_after_reboot(core, &id, cx)
                    }
                    RecoveredProcess::Ended(exit, limitation, ended_at) => {
                        end_at_exit_time(core, &id, exit, limitation, ended_at, cx)
                    }
                }
            }
        }
    }
}

/// Ends a task whose process exited while the agent was down. Frameworks compute how long a task ran from the timestamp
/// of its last update, so the clock in `cx` is set back to the exit while that update is made.
fn end_at_exit_time(
    core: &mut Core,
    id: &LaunchId,
    exit: Exit,
    limitation: Option<Limitation>,
    ended_at: Option<WallTime>,
    cx: &mut Cx<'_>,
) {
    let now = cx.wall;
    cx.wall = ended_at.map_or(now, |ended_at| ended_at.min(now));
    processes::on_exit(core, id, exit, limitation, cx);
    cx.wall = now;
}

/// Resumes a kill that was requested before the restart. The grace period starts over, because the elapsed part is
/// unknown.
fn resume_kill(core: &mut Core, id: &LaunchId, cx: &mut Cx<'_>) {
    let kill = core
        .durable
        .tasks
        .get(id)
        .and_then(|task| task.ordered_kill_grace);
    if let Some(grace) = kill {
        kills::terminate(core, id, grace, cx);
    }
}

/// Ends a task whose process was lost in a reboot.
fn end_after_reboot(core: &mut Core, id: &LaunchId, cx: &mut Cx<'_>) {
    let is_framework_gone = core
        .durable
        .tasks
        .get(id)
        .is_some_and(|task| task.is_framework_gone);
    if is_framework_gone {
        // Nobody would acknowledge an update, so `on_exit` only forgets the task.
        return processes::on_exit(core, id, Exit::Lost, None, cx);
    }
    core.queue_status_update(id, update_draft::machine_restarted(), cx);
}
