//! Handlers for a framework's calls on tasks: KILL, and ACKNOWLEDGE of status updates.
//!
//! An agent's *outbox* is the queue of numbered commands that it has not confirmed. A *generation* tells apart the
//! launches that have the same task id.

use regency_types::{DurationMs, Generation, TaskKey};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{AcknowledgeUpdate, KillTask, Withdrawal};
use crate::effect::Effect;
use crate::model::{AgentCommand, PendingKill, Task};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

/// Queues a kill for the task's agent, where it waits as long as necessary; a repetition with the same grace changes
/// nothing. The number of waiting kills with different graces is bounded, so no framework can fill the outbox of an
/// unreachable agent.
pub(crate) fn kill(state: &mut State, command: &KillTask) -> ApplyResult {
    if !state.frameworks.contains_key(&command.task.framework) {
        return Refusal::FrameworkUnknown(command.task.framework.clone()).into();
    }
    let Some(task) = state.tasks.get(&command.task).cloned() else {
        return ApplyResult::ok(Outcome::TaskUnknown, Vec::new());
    };
    let names_other_agent = command.agent.as_ref().is_some_and(|a| a != &task.agent);
    let is_already_queued = task.kill.as_ref().is_some_and(|kill| {
        // `mark_for_delayed_kill` sets `signal_at`, and queues nothing.
        let is_delayed = kill.signal_at.is_some();
        kill.grace == command.grace && !is_delayed
    });
    if names_other_agent || is_already_queued || task.is_terminal() {
        return ApplyResult::done(Vec::new());
    }
    let order = AgentCommand::Kill {
        task: command.task.clone(),
        generation: task.generation,
        grace: command.grace,
    };
    let is_queued = queue_kill(state, &task, order, command.grace);
    if !is_queued {
        return ApplyResult::done(Vec::new());
    }
    ApplyResult::done(vec![Effect::SyncAgent {
        agent: task.agent.clone(),
    }])
}

/// Applies a `Withdrawal`, which is the first half of a delayed kill. It marks the task as being killed, and records in
/// `signal_at` when its signal is due. No command is queued for its agent: a later `kill` does that.
pub(crate) fn mark_for_delayed_kill(state: &mut State, command: &Withdrawal) {
    let signal_at = state.now() + command.delay;
    if let Some(task) = state.task_mut(&command.task)
        && !task.is_terminal()
    {
        task.kill.get_or_insert(Box::new(PendingKill {
            grace: None,
            // No command exists yet.
            command_seq: 0,
            signal_at: Some(signal_at),
        }));
    }
}

/// Queues a kill of a task in its agent's outbox, if the agent exists. Pending kills per task are bounded; a
/// further one replaces the last. Returns whether the kill was queued.
pub(crate) fn queue_kill(
    state: &mut State,
    task: &Task,
    order: AgentCommand,
    grace: Option<DurationMs>,
) -> bool {
    let Some(agent) = state.agent_mut(&task.agent) else {
        return false;
    };
    let pending_kills: Vec<u64> = agent
        .outbox
        .iter()
        .filter(|(_, queued)| is_kill_of(queued, &task.key, task.generation))
        .map(|(seq, _)| *seq)
        .collect();
    let command_seq = match pending_kills.last() {
        Some(last) if pending_kills.len() >= bounds::QUEUED_KILLS_PER_TASK_MAX => {
            agent.outbox.insert(*last, order);
            *last
        }
        _ => agent.queue_command(order),
    };
    if let Some(task) = state.task_mut(&task.key) {
        task.kill = Some(Box::new(PendingKill {
            grace,
            command_seq,
            signal_at: None,
        }));
    }
    true
}

/// Whether the command kills exactly that launch. A queued kill of an earlier launch must not be replaced: the agent
/// may already have checkpointed its number, and would then skip the replacement.
fn is_kill_of(command: &AgentCommand, key: &TaskKey, launch: Generation) -> bool {
    matches!(
        command,
        AgentCommand::Kill { task, generation, .. }
        | AgentCommand::DrainTask { task, generation, .. }
            if task == key && *generation == launch
    )
}

/// Clears the task's oldest unacknowledged status update, and passes the acknowledgement on to the agent, where any
/// later updates wait. If the update was terminal, the task is completed and its id may be reused.
pub(crate) fn acknowledge(state: &mut State, command: &AcknowledgeUpdate) -> ApplyResult {
    if !state.frameworks.contains_key(&command.task.framework) {
        return Refusal::FrameworkUnknown(command.task.framework.clone()).into();
    }
    let Some(task) = state.tasks.get(&command.task).cloned() else {
        return Refusal::UpdateUnknown.into();
    };
    let Some(unacked) = task.unacked.as_ref().filter(|u| u.uuid == command.uuid) else {
        return Refusal::UpdateUnknown.into();
    };
    if task.agent != command.agent {
        return Refusal::UpdateUnknown.into();
    }
    let mut effects = Vec::new();
    if let Some(task) = state.task_mut(&command.task) {
        task.unacked = None;
    }
    if let Some(framework) = state.framework_mut(&command.task.framework) {
        framework.n_unacked = framework.n_unacked.saturating_sub(1);
    }
    match state.agent_mut(&task.agent) {
        Some(agent) => {
            agent.queue_command(AgentCommand::Acknowledge {
                task: command.task.clone(),
                generation: task.generation,
                uuid: command.uuid,
            });
            effects.push(Effect::SyncAgent {
                agent: task.agent.clone(),
            });
            // The agent sends no further update for a lost task.
            if unacked.state.is_terminal() || task.is_lost_by_agent {
                state.complete_task(&command.task);
            }
        }
        // The agent was removed and nothing more will come of the task.
        None => state.complete_task(&command.task),
    }
    ApplyResult::done(effects)
}

#[cfg(test)]
mod tests;
