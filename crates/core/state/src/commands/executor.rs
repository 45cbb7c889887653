//! Handlers for executors: launch with their first task, exit, shutdown.
//!
//! An *instance* is one launch of an executor id.

pub(crate) mod resync;

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_resources::Resources;
use regency_types::{AgentId, ExecutorId, FrameworkId, Generation};

use crate::applied::ApplyResult;
use crate::command::{EndExecutors, ExecutorSpec, ShutdownExecutor, TaskSpec};
use crate::commands::accept::cx::AcceptCx;
use crate::commands::agent::agent_with_epoch;
use crate::effect::Effect;
use crate::model::{AgentCommand, Executor, ExecutorKey, TaskExecutor};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

/// The reason why a task cannot have its executor. The text is replicated state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExecutorError {
    #[error(
        "ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID '{executor}'"
    )]
    Incompatible { executor: ExecutorId },
    #[error("Executor uses more resources {needed} than available {available}")]
    Shortage {
        needed: Resources,
        available: Resources,
    },
}

/// The offered resources left for a task after those of its executor, which needs none if it already runs on the agent.
///
/// # Errors
/// If a different executor with the same id runs there, or the executor does not fit.
pub(crate) fn resources_left_for_task(
    state: &State,
    framework: &FrameworkId,
    cx: &AcceptCx,
    task: &TaskSpec,
) -> Result<Resources, ExecutorError> {
    let Some(spec) = &task.executor else {
        return Ok(cx.remaining.clone());
    };
    let key = ExecutorKey {
        framework: framework.clone(),
        executor: spec.executor.clone(),
    };
    let agent = state.agents.get(&cx.agent);
    match agent.and_then(|a| a.executors.get(&key)) {
        Some(existing) if existing.info != spec.info => Err(ExecutorError::Incompatible {
            executor: spec.executor.clone(),
        }),
        Some(_) => Ok(cx.remaining.clone()),
        None => cx
            .remaining
            .without_used(&spec.resources)
            .map_err(|_| ExecutorError::Shortage {
                needed: spec.resources.clone(),
                available: cx.remaining.clone(),
            }),
    }
}

/// Returns the executor of a validated task. If it does not run yet, queues its launch and deducts
/// its resources from the offers.
pub(crate) fn ensure_executor(
    state: &mut State,
    framework: &FrameworkId,
    cx: &mut AcceptCx,
    task: &TaskSpec,
) -> Option<TaskExecutor> {
    let spec = task.executor.as_ref()?;
    let key = ExecutorKey {
        framework: framework.clone(),
        executor: spec.executor.clone(),
    };
    let existing = state
        .agents
        .get(&cx.agent)
        .and_then(|a| a.executors.get(&key));
    let instance = match existing {
        Some(executor) => executor.instance,
        None => launch_instance(state, cx, &key, spec),
    };
    Some(TaskExecutor {
        executor: key.executor,
        instance,
    })
}

fn launch_instance(
    state: &mut State,
    cx: &mut AcceptCx,
    key: &ExecutorKey,
    spec: &ExecutorSpec,
) -> Generation {
    cx.remaining = cx
        .remaining
        .without_used(&spec.resources)
        .expect("what is left was just found to contain the executor's resources");
    state.counters.generation += 1;
    let instance = Generation(state.counters.generation);
    let now = state.now;
    let agent = state
        .agent_mut(&cx.agent)
        .expect("an offer that was usable has its agent");
    let launch_seq = agent.queue_command(AgentCommand::LaunchExecutor {
        executor: key.clone(),
        instance,
    });
    let executor = Executor {
        key: key.clone(),
        instance,
        role: cx.role.clone(),
        info: spec.info.clone(),
        resources: spec.resources.clone(),
        launch_seq,
        is_shutdown_requested: false,
        launched: now,
    };
    state.insert_executor(&cx.agent, executor);
    instance
}

/// Takes an executor off its agent, if it is still that instance.
fn remove_instance(
    state: &mut State,
    agent: &AgentId,
    key: &ExecutorKey,
    instance: Generation,
) -> Option<Arc<Executor>> {
    if state.agent(agent)?.executors.get(key)?.instance != instance {
        return None;
    }
    let executor = state.remove_executor(agent, key)?;
    state.free_allocated(agent, &executor.resources);
    Some(executor)
}

/// Removes an executor from an agent whose machine is down, and queues its shutdown in case the
/// agent returns.
pub(crate) fn remove_for_maintenance(
    state: &mut State,
    agent: &AgentId,
    key: &ExecutorKey,
    instance: Generation,
    effects: &mut Vec<Effect>,
) {
    let removed = remove_instance(state, agent, key, instance);
    if removed.is_none() {
        return;
    }
    if let Some(agent) = state.agent_mut(agent) {
        agent.queue_command(AgentCommand::ShutdownExecutor {
            executor: key.clone(),
            instance,
        });
    }
    push_exit_effects(agent, key, None, effects);
}

/// Takes all executors of a framework off their agents, and returns those agents.
pub(crate) fn remove_all_of(state: &mut State, framework: &FrameworkId) -> BTreeSet<AgentId> {
    let all: Vec<_> = state
        .executors_of(framework)
        .map(|(agent, e)| (agent.clone(), e.key.clone(), e.instance))
        .collect();
    let mut agents = BTreeSet::new();
    for (agent, key, instance) in all {
        remove_instance(state, &agent, &key, instance);
        agents.insert(agent);
    }
    agents
}

/// Frees the resources of executors that exited. Exits that were already reported are skipped by their report number.
pub(crate) fn end(state: &mut State, command: &EndExecutors) -> ApplyResult {
    if let Err(refusal) = agent_with_epoch(state, &command.agent, command.epoch) {
        return refusal.into();
    }
    let mut effects = Vec::new();
    if let Some(agent) = state.agent_mut(&command.agent) {
        agent.confirm_commands_up_to(command.command_seq);
        agent.suspect_since = None;
    }
    for exit in &command.exits {
        let Some(agent) = state.agent_mut(&command.agent) else {
            break;
        };
        if agent.awaits_inventory {
            // The pending inventory determines which executors exist.
            break;
        }
        if exit.report_seq <= agent.report_seq {
            continue;
        }
        agent.report_seq = exit.report_seq;
        let removed = remove_instance(state, &command.agent, &exit.executor, exit.instance);
        if removed.is_some() {
            push_exit_effects(&command.agent, &exit.executor, exit.status, &mut effects);
        }
    }
    let report_seq = state.agents.get(&command.agent).map_or(0, |a| a.report_seq);
    ApplyResult::ok(Outcome::ReportsApplied { report_seq }, effects)
}

fn push_exit_effects(
    agent: &AgentId,
    key: &ExecutorKey,
    status: Option<i32>,
    effects: &mut Vec<Effect>,
) {
    effects.push(Effect::SendExecutorExit {
        executor: key.clone(),
        agent: agent.clone(),
        status,
    });
    effects.push(Effect::ReofferAgent {
        agent: agent.clone(),
    });
}

/// Asks the agent to shut an executor down. The command stays queued until the agent receives it; a repeated call or an
/// unknown executor changes nothing, as in Mesos.
pub(crate) fn shutdown(state: &mut State, command: &ShutdownExecutor) -> ApplyResult {
    if !state.frameworks.contains_key(&command.executor.framework) {
        return Refusal::FrameworkUnknown(command.executor.framework.clone()).into();
    }
    let Some(agent) = state.agent_mut(&command.agent) else {
        return ApplyResult::done(Vec::new());
    };
    let existing = agent.executors.get_mut(&command.executor);
    let Some(executor) = existing.filter(|executor| !executor.is_shutdown_requested) else {
        return ApplyResult::done(Vec::new());
    };
    Arc::make_mut(executor).is_shutdown_requested = true;
    let instance = executor.instance;
    agent.queue_command(AgentCommand::ShutdownExecutor {
        executor: command.executor.clone(),
        instance,
    });
    ApplyResult::done(vec![Effect::SyncAgent {
        agent: command.agent.clone(),
    }])
}

#[cfg(test)]
mod tests;
