//! Shutdown of an agent that the masters removed: kills all tasks and executors, then stops.

use regency_types::TaskState;

use super::executors;
use super::kills::terminate;
use super::state::Core;
use super::update_draft::UpdateDraft;
use crate::durable::{Record, TaskPhase, shutdown_grace};
use crate::reason::Reason;
use crate::step::{Action, Cx};

/// Kills everything; the agent ends when nothing runs any more.
pub(super) fn on_removed(core: &mut Core, reason: String, cx: &mut Cx<'_>) {
    if !core.is_agent_removed() {
        core.removal_message = Some(reason);
        kill_everything(core, cx);
    }
    core.stop_agent_if_removed_and_idle(cx);
}

/// Drops the launches that have not started, and kills the rest.
fn kill_everything(core: &mut Core, cx: &mut Cx<'_>) {
    let default = core.timing.task_shutdown_grace();
    let executors = &core.durable.executors;
    let tasks = core.durable.tasks.iter();
    let launches: Vec<_> = tasks
        .map(|(id, task)| {
            let grace = shutdown_grace(&task.launch, executors, default);
            (id.clone(), task.phase, grace)
        })
        .collect();
    for (id, phase, grace) in launches {
        match phase {
            // Ended, or it ends with its executor.
            TaskPhase::HandedOver | TaskPhase::Ended => {}
            // Its command has not run, so there is no process to kill.
            TaskPhase::Intended => {
                let draft = UpdateDraft::from_agent(
                    TaskState::Killed,
                    Reason::TaskKilledDuringLaunch,
                    "Agent was removed",
                );
                core.queue_status_update(&id, draft, cx);
                cx.act(Action::Abort(id));
            }
            TaskPhase::Started(_) | TaskPhase::WaitingForMembers => {
                core.record(Record::KillRequested(id.clone(), grace), cx);
                terminate(core, &id, grace, cx);
            }
        }
    }
    let only_framework = None;
    executors::shutdown_all(core, only_framework, cx);
}
