//! Handlers of the agent life cycle: registration, reregistration, suspicion, unreachability, removal.
//!
//! An agent's *epoch* identifies its checkpoint directory: an agent that loses it has a new epoch, and gets a
//! new id. A silent agent first becomes *suspect*, and later *unreachable*, from which it may return. A task is *lost*
//! when its agent will never report on it again; it is *completed* once it has no update left to acknowledge.
//!
//! The handlers return *effects*, which the leader carries out. `ReofferAgent` offers an agent's free resources to
//! the waiting frameworks, also for the first time. `SendFailure` sends Mesos' FAILURE event, which informs all
//! frameworks that an agent is lost.

use std::sync::Arc;

use imbl::OrdMap;
use regency_types::{AgentId, TaskKey, TaskState};

use crate::applied::ApplyResult;
use crate::command::{
    ClearSuspicion, MarkAgentUnreachable, RegisterAgent, ReregisterAgent, SuspectAgents,
};
use crate::commands::inverse_offer;
use crate::commands::offer::rescind_offer;
use crate::effect::Effect;
use crate::level::FEATURE_LEVEL_MESOS_CALLS;
use crate::model::{Agent, AgentPhase, AgentSpec, MasterStatus, OwnedId, StatusReason};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

/// Gives an agent its id. The same epoch always gets the same id, so a repetition is harmless; a
/// new epoch on a known address supersedes the agent that was there.
pub(crate) fn register(state: &mut State, command: &RegisterAgent) -> ApplyResult {
    register_as(state, command, None)
}

/// As [`register`], but the agent gets `former_id`, if given, instead of a new id. No other agent may have that id.
pub(crate) fn register_as(
    state: &mut State,
    command: &RegisterAgent,
    former_id: Option<AgentId>,
) -> ApplyResult {
    if let Some(agent) = state.agent_of_epoch(command.epoch) {
        return ApplyResult::ok(
            Outcome::AgentRegistered {
                agent: agent.id.clone(),
            },
            Vec::new(),
        );
    }
    // An agent's id is derived from the cluster's id, so no agent can register before the state has one.
    let Some(cluster) = state.cluster else {
        return Refusal::WrongCluster.into();
    };
    if let Some(refusal) = refusal_if_machine_down(state, &command.spec) {
        return refusal.into();
    }
    let mut effects = Vec::new();
    let superseded: Vec<AgentId> = state
        .agents_at(&command.spec.address)
        .map(|a| a.id.clone())
        .collect();
    for id in superseded {
        let end = TaskState::Gone;
        let reason = StatusReason::AgentRemoved;
        let message = "The agent lost its checkpoints and registered anew";
        remove_agent_and_tasks(state, &id, end, reason, message, &mut effects);
    }
    let id = former_id.unwrap_or_else(|| cluster.agent_id(state.counters.agent));
    state.counters.agent += 1;
    state.insert_agent(Agent {
        // In a restored cluster (one with ancestors) the agent may have tasks that the backup lacks, so it must first
        // send its inventory, the list of what it has.
        awaits_inventory: !state.ancestors.is_empty(),
        registered: state.wall,
        ..Agent::new(
            id.clone(),
            command.epoch,
            command.boot,
            command.spec.clone(),
        )
    });
    effects.push(Effect::ReofferAgent { agent: id.clone() });
    ApplyResult::ok(Outcome::AgentRegistered { agent: id }, effects)
}

/// Returns the refusal for an agent with this description if its machine is down.
fn refusal_if_machine_down(state: &State, spec: &AgentSpec) -> Option<Refusal> {
    let (name, machine) = state.scheduled_machine_of(spec)?;
    machine.down.then(|| Refusal::MachineDown(name.to_string()))
}

/// Removes an agent permanently. Its tasks end in the state `end`.
pub(crate) fn remove_agent_and_tasks(
    state: &mut State,
    id: &AgentId,
    end: TaskState,
    reason: StatusReason,
    message: &str,
    effects: &mut Vec<Effect>,
) {
    rescind_offers_on_agent(state, id, effects);
    let Some(agent) = state.agents.get(id).cloned() else {
        return;
    };
    for key in &agent.tasks {
        mark_task_lost_as(state, key, end, reason, message, effects);
    }
    state.remove_agent(id);
    state.owners.remove(&OwnedId::Agent(id.clone()));
    effects.push(Effect::SendFailure { agent: id.clone() });
    effects.push(Effect::DetachAgent { agent: id.clone() });
}

/// Terminates a task that its agent will never report on again. The framework gets the terminal state that the agent
/// last reported, or else TASK_GONE.
pub(crate) fn mark_task_lost(
    state: &mut State,
    key: &TaskKey,
    reason: StatusReason,
    message: &str,
    effects: &mut Vec<Effect>,
) {
    mark_task_lost_as(state, key, TaskState::Gone, reason, message, effects);
}

/// As [`mark_task_lost`], with `end` in place of TASK_GONE.
pub(crate) fn mark_task_lost_as(
    state: &mut State,
    key: &TaskKey,
    end: TaskState,
    reason: StatusReason,
    message: &str,
    effects: &mut Vec<Effect>,
) {
    // A task that has already ended keeps its state.
    state.set_task_state(key, end);
    let Some(task) = state.tasks.get(key).cloned() else {
        return;
    };
    let was_already_lost = task.is_lost_by_agent;
    if was_already_lost {
        return;
    }
    if let Some(task) = state.task_mut(key) {
        task.is_lost_by_agent = true;
    }
    let has_unacked_terminal_update = task.unacked.as_ref().is_some_and(|u| u.state.is_terminal());
    if has_unacked_terminal_update {
        // The framework learns of the end from this update, and its acknowledgement completes the task.
        return;
    }
    let status = master_status(key, Some(&task.agent), task.state, reason, message);
    state.keep_status_for_resending(&key.framework, status.clone());
    effects.push(Effect::SendStatus {
        framework: key.framework.clone(),
        status,
    });
    if task.unacked.is_none() {
        state.complete_task(key);
    }
}

/// Updates a known agent that attaches with a changed description or boot id, or after it was
/// marked unreachable.
pub(crate) fn reregister(state: &mut State, command: &ReregisterAgent) -> ApplyResult {
    let agent = match agent_with_epoch(state, &command.agent, command.epoch) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    // One that is going down may return to report the ends of its tasks.
    let is_going_down = match refusal_if_machine_down(state, &command.spec) {
        Some(refusal) if !agent.is_going_down => return refusal.into(),
        refusal => refusal.is_some(),
    };
    // The agent keeps its checkpointed resources, whatever its new description says.
    let total = match command.spec.total.with_checkpointed(&agent.checkpointed) {
        Ok(total) => total,
        Err(shortage) => return Refusal::TotalBelowUsed(shortage.to_string()).into(),
    };
    if let Err(shortage) = total.without_used(&agent.allocated) {
        return Refusal::TotalBelowUsed(shortage.to_string()).into();
    }
    let mut effects = Vec::new();
    // The new description may name another machine, with another maintenance window.
    let has_other_window =
        state.unavailability_of(&agent.spec) != state.unavailability_of(&command.spec);
    // An ability is a feature of the agent that tasks may require. An outstanding offer could still be used for a task
    // that needs one which the agent no longer has.
    let is_kept = |ability| command.spec.abilities.contains(ability);
    let has_lost_ability = !agent.spec.abilities.iter().all(is_kept);
    let has_changed =
        agent.spec.total != command.spec.total || agent.spec.info != command.spec.info;
    if has_other_window || has_lost_ability || has_changed {
        rescind_offers_on_agent(state, &command.agent, &mut effects);
    }
    // Older releases keep the decline filters. All masters must reach the same state, so the filters are forgotten
    // only once the feature level shows that no such master is left.
    if agent.spec.info != command.spec.info && state.feature_level() >= FEATURE_LEVEL_MESOS_CALLS {
        forget_filters(state, &command.agent);
    }
    let is_returning = !agent.is_registered();
    let wall = state.wall;
    state.update_agent(&command.agent, |agent| {
        if has_other_window {
            // The answers to inverse offers concerned another maintenance window.
            agent.inverse_offer_answers = OrdMap::new();
        }
        agent.spec = command.spec.clone();
        agent.total = total;
        agent.is_going_down = is_going_down;
        agent.boot = command.boot;
        agent.suspect_since = None;
        agent.reregistered = Some(wall);
        agent.phase = AgentPhase::Registered;
    });
    if is_returning {
        for key in &agent.tasks {
            restore_unreachable_task(state, key, &mut effects);
        }
    }
    effects.push(Effect::SyncAgent {
        agent: command.agent.clone(),
    });
    effects.push(Effect::ReofferAgent {
        agent: command.agent.clone(),
    });
    ApplyResult::ok(
        Outcome::AgentRegistered {
            agent: command.agent.clone(),
        },
        effects,
    )
}

/// Restores the previous state of an unreachable task whose agent has returned.
/// Unless the task is still staging, its framework gets a status that needs no acknowledgement, as in Mesos.
fn restore_unreachable_task(state: &mut State, key: &TaskKey, effects: &mut Vec<Effect>) {
    let Some(task) = state.tasks.get(key).cloned() else {
        return;
    };
    let Some(before) = task.state_before_unreachable else {
        return;
    };
    state.set_task_state(key, before);
    if before != TaskState::Staging {
        effects.push(Effect::SendStatus {
            framework: key.framework.clone(),
            status: master_status(
                key,
                Some(&task.agent),
                before,
                StatusReason::AgentReregistered,
                "The agent is back",
            ),
        });
    }
}

/// Records since when each agent has been silent, if it is registered and not suspect yet. The outcome counts those.
pub(crate) fn suspect(state: &mut State, command: &SuspectAgents) -> ApplyResult {
    let now = state.now;
    let mut n = 0;
    for (id, since) in &command.agents {
        if let Some(agent) = state.agent_mut(id)
            && agent.is_registered()
            && agent.suspect_since.is_none()
        {
            // A `since` in the future would delay the moment at which the agent becomes unreachable.
            agent.suspect_since = Some((*since).min(now));
            n += 1;
        }
    }
    ApplyResult::ok(Outcome::Affected { n }, Vec::new())
}

/// Records that agents are in contact again. The outcome counts those that were suspect.
pub(crate) fn clear_suspicion(state: &mut State, command: &ClearSuspicion) -> ApplyResult {
    let mut n = 0;
    for id in &command.agents {
        if let Some(agent) = state.agent_mut(id)
            && agent.suspect_since.is_some()
        {
            agent.suspect_since = None;
            n += 1;
        }
    }
    ApplyResult::ok(Outcome::Affected { n }, Vec::new())
}

/// Marks an agent and its tasks unreachable, and withdraws the launches that it never confirmed.
///
/// The leader decides how long an agent may be silent; this only checks that the agent was recorded as suspect, with no
/// contact since.
pub(crate) fn mark_unreachable(state: &mut State, command: &MarkAgentUnreachable) -> ApplyResult {
    let Some(agent) = state.agents.get(&command.agent).cloned() else {
        return Refusal::AgentUnknown(command.agent.clone()).into();
    };
    if !agent.is_registered() || agent.suspect_since.is_none() {
        return Refusal::AgentNotOverdue(command.agent.clone()).into();
    }
    let mut effects = Vec::new();
    rescind_offers_on_agent(state, &command.agent, &mut effects);
    let now = state.now;
    let wall = state.wall;
    state.update_agent(&command.agent, |agent| {
        agent.phase = AgentPhase::Unreachable { since: now, wall };
        withdraw_launches(agent, |_| true);
    });
    for key in &agent.tasks {
        let Some(before) = state.tasks.get(key).map(|t| t.state) else {
            continue;
        };
        let has_changed = state.set_task_state(key, TaskState::Unreachable);
        if !has_changed {
            continue;
        }
        if let Some(task) = state.task_mut(key) {
            task.state_before_unreachable = Some(before);
            task.unreachable_since = Some(wall);
        }
        let mut status = master_status(
            key,
            Some(&command.agent),
            TaskState::Unreachable,
            StatusReason::AgentRemoved,
            "The agent is unreachable",
        );
        status.unreachable_since = Some(wall);
        effects.push(Effect::SendStatus {
            framework: key.framework.clone(),
            status,
        });
    }
    effects.push(Effect::SendFailure {
        agent: command.agent.clone(),
    });
    ApplyResult::done(effects)
}

/// Withdraws the agent's unconfirmed launches that match `is_selected`.
pub(crate) fn withdraw_launches(agent: &mut Agent, is_selected: impl Fn(&TaskKey) -> bool) {
    let withdrawn: Vec<u64> = agent
        .outbox
        .iter()
        .filter(|(_, command)| command.launches().any(|(task, _)| is_selected(task)))
        .map(|(seq, _)| *seq)
        .collect();
    for seq in withdrawn {
        agent.withdraw_launch(seq);
    }
}

/// Takes back all offers on an agent, and the inverse offers for it.
pub(crate) fn rescind_offers_on_agent(state: &mut State, id: &AgentId, effects: &mut Vec<Effect>) {
    let Some(agent) = state.agents.get(id).cloned() else {
        return;
    };
    for offer in &agent.offers {
        rescind_offer(state, *offer, effects);
    }
    for offer in &agent.inverse_offers {
        inverse_offer::rescind(state, *offer, effects);
    }
}

/// Removes all decline filters for an agent that has changed, so that frameworks are offered it again, as in Mesos.
fn forget_filters(state: &mut State, id: &AgentId) {
    let frameworks: Vec<_> = state
        .frameworks
        .values()
        .filter(|framework| framework.filters.contains_key(id))
        .map(|framework| framework.id.clone())
        .collect();
    for framework in frameworks {
        if let Some(framework) = state.framework_mut(&framework) {
            framework.filters.remove(id);
        }
    }
}

/// The agent with this id, if it is the one with this checkpoint directory.
pub(crate) fn agent_with_epoch(
    state: &State,
    id: &AgentId,
    epoch: regency_types::AgentEpoch,
) -> Result<Arc<Agent>, Refusal> {
    match state.agents.get(id) {
        None => Err(Refusal::AgentUnknown(id.clone())),
        Some(agent) if agent.epoch != epoch => Err(Refusal::AgentEpochDiffers(id.clone())),
        Some(agent) => Ok(agent.clone()),
    }
}

pub(crate) fn master_status(
    key: &TaskKey,
    agent: Option<&AgentId>,
    state: TaskState,
    reason: StatusReason,
    message: &str,
) -> MasterStatus {
    MasterStatus {
        task_id: key.task.as_str().to_owned(),
        agent: agent.cloned(),
        state,
        reason,
        message: message.to_owned(),
        unreachable_since: None,
    }
}

#[cfg(test)]
mod tests;
