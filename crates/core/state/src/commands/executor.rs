//! Handlers for executors: launch with their first task, exit, resync, shutdown.
//!
//! An *instance* is one launch of an executor id. Commands for an agent are numbered: `launch_seq` is the number of an
//! executor's launch, and the agent reports the highest number that it has *checkpointed* (written to its disk).
//!
//! After a restore from a backup, an agent may run executors that the state lacks, and the reverse. It then
//! `awaits_inventory`: the masters wait for its list of all that it runs, and adopt the unknown executors in that list.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_resources::Resources;
use regency_types::{AgentId, ExecutorId, FrameworkId, Generation};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{EndExecutors, ReportedExecutor, ResyncExecutors, ShutdownExecutor, TaskSpec};
use crate::commands::accept::cx::AcceptCx;
use crate::commands::adoption::reservations::try_make_room;
use crate::commands::agent::agent_with_epoch;
use crate::effect::Effect;
use crate::level::FEATURE_LEVEL_ORPHANS;
use crate::model::{Agent, AgentCommand, AgentPhase, Executor, ExecutorKey, TaskExecutor};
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
        None => {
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
    };
    Some(TaskExecutor {
        executor: key.executor,
        instance,
    })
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

/// Applies an agent's full list of executors. An executor that the masters launched there is gone if the agent
/// checkpointed its launch and no longer lists it. A listed executor that the masters do not know is shut down, or
/// adopted where possible if the agent is from a former cluster.
pub(crate) fn resync(state: &mut State, command: &ResyncExecutors) -> ApplyResult {
    let agent = match agent_with_epoch(state, &command.agent, command.epoch) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    let mut effects = Vec::new();
    // The number comes from the agent, so an absurdly high one is capped.
    let checkpointed_seq = command.command_seq.min(bounds::REPORTED_COMMAND_SEQ_MAX);
    remove_unlisted(
        state,
        &agent,
        &command.executors,
        checkpointed_seq,
        &mut effects,
    );
    // `agent` is the record from before this command. Removals and adoptions change its executors, so the loop reads
    // those from `state`.
    for reported in &command.executors {
        let is_known = state.agents.get(&command.agent).is_some_and(|a| {
            let existing = a.executors.get(&reported.key);
            existing.is_some_and(|e| e.instance == reported.instance)
        });
        // A long list takes several log entries. An executor is handled in the entry that has its `spec`.
        let is_described_later = command.continues_in_next_entry && reported.spec.is_none();
        if is_known || is_described_later {
            continue;
        }
        if agent.awaits_inventory {
            let is_adopted = try_adopt(state, &command.agent, reported);
            if is_adopted {
                continue;
            }
        }
        if let Some(agent) = state.agent_mut(&command.agent) {
            agent.queue_command(AgentCommand::ShutdownExecutor {
                executor: reported.key.clone(),
                instance: reported.instance,
            });
        }
        effects.push(Effect::SyncAgent {
            agent: command.agent.clone(),
        });
    }
    ApplyResult::done(effects)
}

/// Removes the executors that an agent does not list although it has their launches, which go up to `checkpointed_seq`.
pub(crate) fn remove_unlisted(
    state: &mut State,
    agent: &Agent,
    listed: &[ReportedExecutor],
    checkpointed_seq: u64,
    effects: &mut Vec<Effect>,
) {
    let listed_instances: BTreeSet<_> = listed
        .iter()
        .map(|reported| (&reported.key, reported.instance))
        .collect();
    for (key, executor) in &agent.executors {
        // While the inventory is due, the agent's list alone decides, whatever the command numbers are.
        let has_received_launch = agent.awaits_inventory || executor.launch_seq <= checkpointed_seq;
        if !has_received_launch || listed_instances.contains(&(key, executor.instance)) {
            continue;
        }
        let removed = remove_instance(state, &agent.id, key, executor.instance);
        if removed.is_some() {
            push_exit_effects(&agent.id, key, None, effects);
        }
    }
}

/// Adds an executor that the former cluster launched, and returns whether it was added.
fn try_adopt(state: &mut State, agent: &AgentId, reported: &ReportedExecutor) -> bool {
    let (Some(spec), Some(record), Some(framework)) = (
        &reported.spec,
        state.agents.get(agent),
        state.frameworks.get(&reported.key.framework),
    ) else {
        return false;
    };
    let is_agent_down = matches!(record.phase, AgentPhase::Down { .. });
    let is_id_taken = record.executors.contains_key(&reported.key);
    if is_agent_down || is_id_taken {
        return false;
    }
    let has_conflicting_ids = spec.executor != reported.key.executor;
    // A number above the counter would be given out again, to a later launch.
    let is_instance_unissued = reported.instance.0 > state.counters.generation;
    if has_conflicting_ids || is_instance_unissued {
        return false;
    }
    // `try_make_room` below has the final word on whether the executor fits, but it may change reservations. Below
    // `FEATURE_LEVEL_ORPHANS` that is not allowed for an executor, which must then fit as things are.
    let fits_now = record
        .total
        .without_used(&record.allocated)
        .is_ok_and(|rest| rest.contains(&spec.resources));
    let may_change_reservations = state.feature_level() >= FEATURE_LEVEL_ORPHANS;
    if !fits_now && !may_change_reservations {
        return false;
    }
    let default_role = framework.spec.roles.first();
    let role = reported.role.as_ref().or(default_role).cloned();
    let executor = Executor {
        key: reported.key.clone(),
        instance: reported.instance,
        role: role.unwrap_or_else(|| "*".to_owned()),
        info: spec.info.clone(),
        resources: spec.resources.clone(),
        launch_seq: record.confirmed_seq,
        is_shutdown_requested: false,
        launched: state.now,
    };
    let has_room = try_make_room(state, agent, &spec.resources);
    if !has_room {
        return false;
    }
    state.insert_executor(agent, executor);
    true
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
