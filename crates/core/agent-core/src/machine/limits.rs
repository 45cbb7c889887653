//! Killing of containers that exceed a limit which the agent itself enforces.

use regency_types::DurationMs;

use super::members;
use super::state::Core;
use super::timing::KillTimer;
use crate::durable::{Record, TaskPhase};
use crate::executor::ExecutorPhase;
use crate::launch::LaunchId;
use crate::limitation::Limitation;
use crate::step::Cx;

/// Kills a task or an executor immediately, as Mesos does. The limitation is checkpointed, so the terminal update names
/// it after a restart, too. Only the first limitation counts.
pub(super) fn on_limit_exceeded(
    core: &mut Core,
    id: &LaunchId,
    limitation: Limitation,
    cx: &mut Cx<'_>,
) {
    let Some(executor) = core.durable.executors.get(id) else {
        return on_task_limit_exceeded(core, id, limitation, cx);
    };
    match executor.phase {
        ExecutorPhase::Started(_) if executor.limitation.is_none() => {
            kill_without_grace(core, id, limitation, cx);
        }
        // A built-in executor has no process, so its tasks are killed.
        ExecutorPhase::Ready => {
            for task in core.live_tasks_of(id) {
                on_task_limit_exceeded(core, &task, limitation.clone(), cx);
            }
        }
        ExecutorPhase::Intended | ExecutorPhase::Started(_) | ExecutorPhase::Ended(_) => {}
    }
}

fn on_task_limit_exceeded(core: &mut Core, id: &LaunchId, limitation: Limitation, cx: &mut Cx<'_>) {
    let Some(task) = core.durable.tasks.get(id) else {
        return;
    };
    if task.limitation.is_some() {
        return;
    }
    match task.phase {
        TaskPhase::Started(_) => kill_without_grace(core, id, limitation, cx),
        // The task's command does not run, so only its init steps and sidecars are stopped.
        TaskPhase::WaitingForMembers => {
            core.record(Record::LimitExceeded(id.clone(), limitation), cx);
            members::start_or_stop_next(core, id, cx);
        }
        TaskPhase::Intended | TaskPhase::HandedOver | TaskPhase::Ended => {}
    }
}

fn kill_without_grace(core: &mut Core, id: &LaunchId, limitation: Limitation, cx: &mut Cx<'_>) {
    core.record(Record::LimitExceeded(id.clone(), limitation), cx);
    let timer = KillTimer::new(cx.now_ms, DurationMs(0));
    core.kill_timers.insert(id.clone(), timer);
}
