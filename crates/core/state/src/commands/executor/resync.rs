//! The handler of `ResyncExecutors`: reconciles the state with an agent's full list of executors.
//!
//! Commands for an agent are numbered. If the agent has *checkpointed* (written to its disk) those up to 5, an unlisted
//! executor with `launch_seq` 5 is gone, and one with 6 has yet to start.
//!
//! After a restore from a backup, an agent may run executors that the state lacks, and the reverse. It then
//! `awaits_inventory`: the masters wait for its list of all that it runs, and adopt the unknown executors in that list.

use std::collections::BTreeSet;

use regency_types::AgentId;

use super::{push_exit_effects, remove_instance};
use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{ExecutorSpec, ReportedExecutor, ResyncExecutors};
use crate::commands::adoption::reservations::try_make_room;
use crate::commands::agent::agent_with_epoch;
use crate::effect::Effect;
use crate::level::FEATURE_LEVEL_ORPHANS;
use crate::model::{Agent, AgentCommand, AgentPhase, Executor};
use crate::state::State;

/// Applies an agent's full list of executors. An executor that the masters launched there is gone if the agent
/// checkpointed its launch and no longer lists it. A listed executor that the masters do not know is shut down, or
/// adopted where possible if the agent is from a former cluster.
pub(crate) fn apply(state: &mut State, command: &ResyncExecutors) -> ApplyResult {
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
    if !may_adopt(state, record, reported, spec) {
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

fn may_adopt(
    state: &State,
    agent: &Agent,
    reported: &ReportedExecutor,
    spec: &ExecutorSpec,
) -> bool {
    let is_agent_down = matches!(agent.phase, AgentPhase::Down { .. });
    let is_id_taken = agent.executors.contains_key(&reported.key);
    let has_conflicting_ids = spec.executor != reported.key.executor;
    // A number above the counter would be given out again, to a later launch.
    let is_instance_unissued = reported.instance.0 > state.counters.generation;
    !is_agent_down && !is_id_taken && !has_conflicting_ids && !is_instance_unissued
}
