//! Renumbering of the commands that are queued for an agent, after a restore from a backup.
//!
//! Commands are numbered, and stay in the agent's *outbox* until the agent has *checkpointed* them (written them to its
//! disk). The agent skips numbers that it has checkpointed, and a restored state may be behind those numbers.

use std::sync::Arc;

use regency_types::{AgentId, TaskKey};

use crate::model::AgentCommand;
use crate::state::State;

/// Renumbers the pending commands of an agent that is ahead of this state (which was restored from a backup), to above
/// the numbers that the agent has already used.
///
/// Launches are not queued again: the agent may have run one since the backup, and would run it twice. They count as
/// checkpointed instead. When the agent next lists its tasks, those that it omits are therefore taken as gone.
pub(crate) fn renumber_if_agent_is_ahead(state: &mut State, id: &AgentId, checkpointed_seq: u64) {
    if state
        .agent(id)
        .is_some_and(|agent| checkpointed_seq > agent.command_seq)
    {
        renumber_after(state, id, checkpointed_seq);
    }
}

/// Queues the pending commands, except launches, again from `checkpointed_seq + 1` on.
pub(crate) fn renumber_after(state: &mut State, id: &AgentId, checkpointed_seq: u64) {
    let Some(agent) = state.agent_mut(id) else {
        return;
    };
    let waiting: Vec<AgentCommand> = agent.outbox.values().cloned().collect();
    agent.outbox.clear();
    agent.command_seq = checkpointed_seq;
    agent.confirmed_seq = checkpointed_seq;
    for command in waiting {
        match &command {
            AgentCommand::Launch { task, .. } | AgentCommand::DropLaunch { task, .. } => {
                mark_launch_checkpointed(state, task, checkpointed_seq);
            }
            AgentCommand::LaunchGroup { tasks } | AgentCommand::DropGroup { tasks } => {
                for (task, _) in tasks {
                    mark_launch_checkpointed(state, task, checkpointed_seq);
                }
            }
            AgentCommand::LaunchExecutor { executor, instance } => {
                // Like the launch of a task, it counts as checkpointed and is not queued again.
                if let Some(agent) = state.agent_mut(id)
                    && let Some(executor) = agent.executors.get_mut(executor)
                    && executor.instance == *instance
                {
                    Arc::make_mut(executor).launch_seq = checkpointed_seq;
                }
            }
            AgentCommand::Kill { task, .. } | AgentCommand::DrainTask { task, .. } => {
                let key = task.clone();
                requeue_kill(state, id, &key, command);
            }
            AgentCommand::Acknowledge { .. }
            | AgentCommand::ShutdownFramework { .. }
            | AgentCommand::DestroyVolume { .. }
            | AgentCommand::ShutdownExecutor { .. } => {
                if let Some(agent) = state.agent_mut(id) {
                    agent.queue_command(command);
                }
            }
        }
    }
}

fn mark_launch_checkpointed(state: &mut State, key: &TaskKey, checkpointed_seq: u64) {
    if let Some(task) = state.task_mut(key) {
        task.launch_seq = checkpointed_seq;
    }
}

/// Queues a kill again, and records its new number in the task.
fn requeue_kill(state: &mut State, id: &AgentId, key: &TaskKey, kill: AgentCommand) {
    let Some(agent) = state.agent_mut(id) else {
        return;
    };
    let seq = agent.queue_command(kill);
    if let Some(task) = state.task_mut(key)
        && let Some(pending_kill) = &mut task.kill
    {
        pending_kill.command_seq = seq;
    }
}
