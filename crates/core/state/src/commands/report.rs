//! Handlers for agents' task reports: incremental status updates, and full resyncs.
//!
//! Three counters make repeated messages harmless:
//!
//! - `command_seq` numbers the commands for an agent. The agent sends back the highest one that it has *checkpointed*
//!   (written to its disk). A task's `launch_seq` is the number of its launch command.
//! - `report_seq` numbers the reports of an agent.
//! - `task_seq` numbers the status updates of one task.
//!
//! A report has the task's latest state, and its *head*: the oldest update that is not acknowledged yet.
//!
//! After a restore from a backup, an agent owes an *inventory*: a full description of all that it runs. While that is
//! due, its reports and resyncs are not applied.
//!
//! Two ids expose stale messages. An agent's `epoch` identifies its checkpoint directory, and a task's `generation`
//! distinguishes its launch from other launches with the same task id.

use std::collections::BTreeSet;

use regency_types::{AgentId, TaskKey, TaskState};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{AcknowledgeUpdate, ApplyReports, ReportedUpdate, ResyncAgent, TaskReport};
use crate::commands::agent::{agent_with_epoch, mark_task_lost};
use crate::commands::{outbox, task};
use crate::effect::Effect;
use crate::level::FEATURE_LEVEL_IMPLICIT_ACKNOWLEDGEMENTS;
use crate::model::{Agent, AgentCommand, StatusReason, Task, UnackedUpdate};
use crate::outcome::Outcome;
use crate::state::State;

/// Applies reports in order; those applied before are skipped by their number.
pub(crate) fn apply_reports(state: &mut State, command: &ApplyReports) -> ApplyResult {
    if let Err(refusal) = agent_with_epoch(state, &command.agent, command.epoch) {
        return refusal.into();
    }
    let mut effects = Vec::new();
    if let Some(agent) = state.agent_mut(&command.agent) {
        agent.confirm_commands_up_to(command.command_seq);
        agent.suspect_since = None;
    }
    for report in &command.reports {
        let Some(agent) = state.agent_mut(&command.agent) else {
            break;
        };
        if agent.awaits_inventory {
            // The pending inventory covers these reports, and also the tasks that are unknown here.
            break;
        }
        if report.report_seq <= agent.report_seq {
            continue;
        }
        agent.report_seq = report.report_seq;
        apply_task_report(state, &command.agent, report, &mut effects);
    }
    let report_seq = state.agents.get(&command.agent).map_or(0, |a| a.report_seq);
    ApplyResult::ok(Outcome::ReportsApplied { report_seq }, effects)
}

/// Applies an agent's full list of tasks. A task that the masters placed there is gone if the agent checkpointed its
/// launch and no longer lists it: it ended without a trace.
pub(crate) fn resync(state: &mut State, command: &ResyncAgent) -> ApplyResult {
    let agent_before_resync = match agent_with_epoch(state, &command.agent, command.epoch) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    if agent_before_resync.awaits_inventory {
        return ApplyResult::ok(
            Outcome::ReportsApplied {
                report_seq: agent_before_resync.report_seq,
            },
            Vec::new(),
        );
    }
    let mut effects = Vec::new();
    // After a restore, the agent may have seen higher command numbers than this state has given out. Numbering then
    // continues from the agent's number. That number is capped, because an absurd one would otherwise use up the range.
    // The rest of this function can use the uncapped number, since it gives out no new numbers based on it.
    let capped_command_seq = command.command_seq.min(bounds::REPORTED_COMMAND_SEQ_MAX);
    outbox::renumber_if_agent_is_ahead(state, &command.agent, capped_command_seq);
    if let Some(agent) = state.agent_mut(&command.agent) {
        agent.confirm_commands_up_to(command.command_seq);
        agent.suspect_since = None;
        agent.report_seq = agent.report_seq.max(command.report_seq);
    }
    for report in &command.tasks {
        apply_task_report(state, &command.agent, report, &mut effects);
    }
    mark_vanished_tasks_lost(state, &agent_before_resync, command, &mut effects);
    effects.push(Effect::SyncAgent {
        agent: command.agent.clone(),
    });
    effects.push(Effect::ReofferAgent {
        agent: command.agent.clone(),
    });
    let report_seq = state.agents.get(&command.agent).map_or(0, |a| a.report_seq);
    ApplyResult::ok(Outcome::ReportsApplied { report_seq }, effects)
}

/// If the agent has checkpointed the commands up to 5, an unlisted task with `launch_seq` 5 has vanished, and one with 6
/// has yet to start.
fn mark_vanished_tasks_lost(
    state: &mut State,
    agent: &Agent,
    command: &ResyncAgent,
    effects: &mut Vec<Effect>,
) {
    let listed_launches: BTreeSet<_> = command
        .tasks
        .iter()
        .map(|report| (&report.task, report.generation))
        .collect();
    for key in &agent.tasks {
        let Some(task) = state.tasks.get(key).cloned() else {
            continue;
        };
        let has_received_launch = task.launch_seq <= command.command_seq;
        if !has_received_launch || listed_launches.contains(&(key, task.generation)) {
            continue;
        }
        mark_task_lost(
            state,
            key,
            StatusReason::Reconciliation,
            "The agent does not know the task any more",
            effects,
        );
    }
}

/// Applies the report of one task: stores and forwards its pending update, and advances its state.
pub(crate) fn apply_task_report(
    state: &mut State,
    agent: &AgentId,
    report: &TaskReport,
    effects: &mut Vec<Effect>,
) {
    let current = state.tasks.get(&report.task).filter(|t| {
        let is_same_launch = t.generation == report.generation;
        is_same_launch && &t.agent == agent && !t.is_lost_by_agent
    });
    let Some(task) = current.cloned() else {
        acknowledge_without_forwarding(state, agent, report, effects);
        return;
    };
    let mut latest = report.latest_state;
    if let Some(head) = &report.head
        && (report.task_seq > task.task_seq || is_unseen_end(&task, head))
    {
        if head.state.is_terminal() {
            // A terminal state is final, whatever later state the agent reports.
            latest = head.state;
        }
        store_unacked_update(state, &task, report, head);
        if needs_no_acknowledgement(state, &task, head) {
            let acknowledgement = AcknowledgeUpdate {
                task: task.key.clone(),
                agent: agent.clone(),
                uuid: head.uuid,
            };
            effects.extend(task::acknowledge(state, &acknowledgement).effects);
        } else {
            effects.push(Effect::SendUpdate {
                task: report.task.clone(),
            });
        }
    }
    match latest {
        // No task returns to STAGING, the masters' state for a launch without any report. The other two are states that
        // masters assign when an agent is silent.
        TaskState::Staging | TaskState::Unreachable | TaskState::Unknown => {}
        _ => advance_task_state(state, agent, &report.task, latest, effects),
    }
}

/// The engine of apps reads statuses from the state, so storing one delivers it. It acknowledges only the end of an
/// instance, which removes the task, once it has recorded what it needs of that.
fn needs_no_acknowledgement(state: &State, task: &Task, head: &ReportedUpdate) -> bool {
    state.feature_level() >= FEATURE_LEVEL_IMPLICIT_ACKNOWLEDGEMENTS
        && task.key.framework.is_of_services()
        && !head.state.is_terminal()
}

/// Stores `head` as the update that the framework must acknowledge next.
fn store_unacked_update(
    state: &mut State,
    task: &Task,
    report: &TaskReport,
    head: &ReportedUpdate,
) {
    let had_no_unacked = task.unacked.is_none();
    if let Some(task) = state.task_mut(&report.task) {
        task.task_seq = task.task_seq.max(report.task_seq);
        task.status = head.status.clone();
        task.unacked = Some(Box::new(UnackedUpdate {
            uuid: head.uuid,
            state: head.state,
            status: head.status.clone(),
        }));
    }
    if had_no_unacked && let Some(framework) = state.framework_mut(&report.task.framework) {
        framework.n_unacked += 1;
    }
}

/// Whether `head` is a terminal update that has not been seen yet. A seen one would either still be in `unacked`, or
/// its acknowledgement would have completed the task. Its `task_seq` cannot tell, since an agent that lost its record
/// of a launch restarts the numbering.
fn is_unseen_end(task: &Task, head: &ReportedUpdate) -> bool {
    head.state.is_terminal() && task.unacked.is_none()
}

/// Moves the task to the newest state its agent reports.
fn advance_task_state(
    state: &mut State,
    agent: &AgentId,
    key: &TaskKey,
    to: TaskState,
    effects: &mut Vec<Effect>,
) {
    let has_changed = state.set_task_state(key, to);
    if has_changed && to.is_terminal() {
        effects.push(Effect::ReofferAgent {
            agent: agent.clone(),
        });
    }
}

/// Acknowledges an update of a stale launch so that the agent drops it; the update is not forwarded.
pub(crate) fn acknowledge_without_forwarding(
    state: &mut State,
    agent: &AgentId,
    report: &TaskReport,
    effects: &mut Vec<Effect>,
) {
    let Some(head) = &report.head else { return };
    let Some(record) = state.agent_mut(agent) else {
        return;
    };
    record.queue_command(AgentCommand::Acknowledge {
        task: report.task.clone(),
        generation: report.generation,
        uuid: head.uuid,
    });
    effects.push(Effect::SyncAgent {
        agent: agent.clone(),
    });
}

#[cfg(test)]
mod tests;
