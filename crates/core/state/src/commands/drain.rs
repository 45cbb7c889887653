//! Handlers of the commands that take agents out of use: deactivate, drain, evacuate, mark gone, and their reversal.
//!
//! - A *deactivated* agent is not offered; its tasks keep running.
//! - A *drain* deactivates an agent and kills its tasks.
//! - An *evacuation* empties an agent without kills: services move their instances away, and other tasks are awaited.
//! - A *gone* agent is removed permanently.
//!
//! An evacuation has one of four causes. An operator requests `Evacuation::Drain`, which despite its name is not a
//! drain in the sense above and kills nothing, or `Evacuation::Decommission`, which also marks the agent gone once it
//! is empty. The leader requests `Evacuation::ScaleIn` when the agent's group shrinks, and `Evacuation::Maintenance`
//! when its maintenance window is near.
//!
//! After a restore from a backup, an agent's *inventory*, the list of what it runs, is due; until it arrives the state
//! may lack tasks of that agent. Those that are taken over from it are *adopted*.

use std::sync::Arc;

use regency_types::{AgentId, TaskState};

use crate::applied::ApplyResult;
use crate::command::{
    AgentDrained, DeactivateAgent, DrainAgent, ForgetAgents, MarkAgentGone, ReactivateAgent,
    SetEvacuation,
};
use crate::commands::agent::{remove_agent_and_tasks, rescind_offers_on_agent};
use crate::commands::maintenance::take_down;
use crate::commands::task::queue_kill;
use crate::effect::Effect;
use crate::model::{
    Agent, AgentCommand, AgentPhase, Drain, DrainProgress, Evacuation, StatusReason, Task,
};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

impl State {
    /// Whether nothing of any framework is left on an agent: no task, not even one whose end is unacknowledged, and no
    /// unacknowledged operation.
    #[must_use]
    pub fn is_empty_of_work(&self, agent: &Agent) -> bool {
        agent.tasks.is_empty()
            && !agent.awaits_inventory
            && self.operations.values().all(|o| o.agent != agent.id)
    }
}

/// Deactivates an agent and kills all its tasks; if it is unreachable, they are killed when it returns. A repetition
/// changes nothing; a different grace applies from then on.
pub(crate) fn drain(state: &mut State, command: &DrainAgent) -> ApplyResult {
    let agent = match agent_unless_down(state, &command.agent) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    // An agent whose machine is in the maintenance schedule cannot be drained.
    if state.scheduled_machine_of(&agent.spec).is_some() {
        return Refusal::AgentScheduled(command.agent.clone()).into();
    }
    let ongoing = ongoing_drain(&agent);
    let drain = Drain {
        progress: DrainProgress::Draining,
        max_grace: command.max_grace,
        mark_gone: command.mark_gone,
        since: ongoing.map_or(state.wall, |ongoing| ongoing.since),
    };
    let repeated = ongoing == Some(drain);
    let mut effects = Vec::new();
    rescind_offers_on_agent(state, &command.agent, &mut effects);
    if let Some(agent) = state.agent_mut(&command.agent) {
        agent.deactivated = true;
        agent.drain = Some(drain);
        agent.evacuation = None;
    }
    // A repetition kills only the tasks that have no kill yet.
    let is_selected = |task: &Task| !repeated || task.kill.is_none();
    kill_all(state, &command.agent, is_selected, &mut effects);
    ApplyResult::done(effects)
}

/// The agent's drain, unless that has finished.
fn ongoing_drain(agent: &Agent) -> Option<Drain> {
    if agent.is_draining() {
        agent.drain
    } else {
        None
    }
}

/// Kills the tasks of a draining agent that match `is_selected`.
fn kill_all(
    state: &mut State,
    id: &AgentId,
    is_selected: impl Fn(&Task) -> bool,
    effects: &mut Vec<Effect>,
) {
    let Some(agent) = state.agents.get(id).cloned() else {
        return;
    };
    let Some(drain) = agent.drain else { return };
    for key in &agent.tasks {
        let Some(task) = state.tasks.get(key).cloned() else {
            continue;
        };
        if task.is_terminal() || task.is_lost_by_agent || !is_selected(&task) {
            continue;
        }
        let framework = state.frameworks.get(&key.framework);
        let is_partition_aware = framework.is_some_and(|f| f.spec.capabilities.partition_aware);
        let order = AgentCommand::DrainTask {
            task: key.clone(),
            generation: task.generation,
            max_grace: drain.max_grace,
            report_as_gone: drain.mark_gone && is_partition_aware,
        };
        queue_kill(state, &task, order, drain.max_grace);
    }
    effects.push(Effect::SyncAgent { agent: id.clone() });
}

/// Kills the adopted tasks of an agent that is draining or drained.
pub(crate) fn drain_adopted_tasks(state: &mut State, id: &AgentId, effects: &mut Vec<Effect>) {
    let Some(agent) = state.agents.get(id) else {
        return;
    };
    if agent.drain.is_none() || agent.tasks.is_empty() {
        return;
    }
    if let Some(agent) = state.agent_mut(id)
        && let Some(drain) = &mut agent.drain
    {
        drain.progress = DrainProgress::Draining;
    }
    kill_all(state, id, |task| task.kill.is_none(), effects);
}

/// Records that a draining agent is empty, and marks it gone if the drain or its evacuation requested that.
/// An agent that is going down is down afterwards.
pub(crate) fn mark_drained(state: &mut State, command: &AgentDrained) -> ApplyResult {
    let agent = match agent_unless_down(state, &command.agent) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    let mut effects = Vec::new();
    // The leader decides whether its tasks have certainly ended.
    if agent.is_going_down {
        take_down(state, &command.agent, &mut effects);
        return ApplyResult::done(effects);
    }
    let is_known_empty = agent.is_registered() && state.is_empty_of_work(&agent);
    if !is_known_empty {
        return Refusal::AgentNotEmpty(command.agent.clone()).into();
    }
    let is_evacuated_for_removal = matches!(
        agent.evacuation,
        Some(Evacuation::Decommission | Evacuation::ScaleIn)
    );
    if is_evacuated_for_removal {
        remove_as_gone(state, &command.agent, &mut effects);
        return ApplyResult::done(effects);
    }
    // `AgentNotEmpty` is also the refusal for an empty agent that has no drain in progress.
    let Some(drain) = ongoing_drain(&agent) else {
        return Refusal::AgentNotEmpty(command.agent.clone()).into();
    };
    if drain.mark_gone {
        remove_as_gone(state, &command.agent, &mut effects);
    } else if let Some(agent) = state.agent_mut(&command.agent) {
        let progress = DrainProgress::Drained;
        agent.drain = Some(Drain { progress, ..drain });
    }
    ApplyResult::done(effects)
}

/// Begins an evacuation, or ends it if the command names none. An operator's request is refused while a drain is
/// killing the agent's tasks.
pub(crate) fn set_evacuation(state: &mut State, command: &SetEvacuation) -> ApplyResult {
    let agent = match agent_unless_down(state, &command.agent) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    let is_by_operator = matches!(
        command.evacuation,
        Some(Evacuation::Drain | Evacuation::Decommission)
    );
    if is_by_operator && agent.is_draining() {
        return Refusal::AgentDraining(command.agent.clone()).into();
    }
    if !may_change_evacuation(&agent, command.evacuation) {
        return ApplyResult::done(Vec::new());
    }
    let deactivated = match command.evacuation {
        Some(Evacuation::Drain | Evacuation::Decommission | Evacuation::ScaleIn) => true,
        // A cancelled scale-in reactivates the agent.
        None if agent.evacuation == Some(Evacuation::ScaleIn) => false,
        // Frameworks of Mesos expect offers before a maintenance window, so that evacuation leaves this as it is.
        Some(Evacuation::Maintenance) | None => agent.deactivated,
    };
    let mut effects = Vec::new();
    if deactivated {
        rescind_offers_on_agent(state, &command.agent, &mut effects);
    } else {
        effects.push(Effect::WakeAllocator);
    }
    if let Some(agent) = state.agent_mut(&command.agent) {
        agent.deactivated = deactivated;
        agent.evacuation = command.evacuation;
        // The evacuation replaces the record of an earlier drain, and the agent is notified that the drain is over.
        if agent.drain.is_some() {
            agent.drain = None;
            effects.push(Effect::SyncAgent {
                agent: agent.id.clone(),
            });
        }
    }
    ApplyResult::done(effects)
}

/// An operator's evacuation replaces any other. The leader never overrides an operator, and ends only its own.
fn may_change_evacuation(agent: &Agent, requested: Option<Evacuation>) -> bool {
    match requested {
        Some(Evacuation::Drain | Evacuation::Decommission) => true,
        Some(Evacuation::ScaleIn) => !agent.deactivated,
        Some(Evacuation::Maintenance) => agent.evacuation.is_none() && agent.drain.is_none(),
        None => match agent.evacuation {
            Some(Evacuation::ScaleIn) => true,
            Some(Evacuation::Maintenance) => agent.drain.is_none(),
            Some(Evacuation::Drain | Evacuation::Decommission) | None => false,
        },
    }
}

/// Stops offering the agent's resources; its tasks keep running. An evacuation for scale-in is cancelled.
pub(crate) fn deactivate(state: &mut State, command: &DeactivateAgent) -> ApplyResult {
    if let Err(refusal) = agent_for_activation(state, &command.agent) {
        return refusal.into();
    }
    let mut effects = Vec::new();
    rescind_offers_on_agent(state, &command.agent, &mut effects);
    if let Some(agent) = state.agent_mut(&command.agent) {
        agent.deactivated = true;
        if agent.evacuation == Some(Evacuation::ScaleIn) {
            agent.evacuation = None;
        }
    }
    ApplyResult::done(effects)
}

/// Reactivates an agent, including a drained one. Refused while the agent is draining, because the kills cannot be
/// undone, unless the drain is known only from a backup and may be long over.
pub(crate) fn reactivate(state: &mut State, command: &ReactivateAgent) -> ApplyResult {
    let agent = match agent_for_activation(state, &command.agent) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    if !agent.deactivated {
        return Refusal::AgentNotDeactivated(command.agent.clone()).into();
    }
    if agent.is_draining() && !may_be_stale_from_backup(state, &agent) {
        return Refusal::AgentDraining(command.agent.clone()).into();
    }
    if let Some(agent) = state.agent_mut(&command.agent) {
        agent.deactivated = false;
        agent.drain = None;
        agent.evacuation = None;
    }
    ApplyResult::done(vec![
        // Sends the agent the end of its drain.
        Effect::SyncAgent {
            agent: command.agent.clone(),
        },
        Effect::WakeAllocator,
    ])
}

/// Removes an agent permanently. Idempotent.
pub(crate) fn mark_gone(state: &mut State, command: &MarkAgentGone) -> ApplyResult {
    let mut effects = Vec::new();
    if state.agents.contains_key(&command.agent) {
        remove_as_gone(state, &command.agent, &mut effects);
    } else if !state.is_gone(&command.agent) {
        return Refusal::AgentUnknown(command.agent.clone()).into();
    }
    ApplyResult::done(effects)
}

fn remove_as_gone(state: &mut State, id: &AgentId, effects: &mut Vec<Effect>) {
    remove_agent_and_tasks(
        state,
        id,
        TaskState::GoneByOperator,
        StatusReason::AgentRemovedByOperator,
        "Agent has been marked gone",
        effects,
    );
    state.record_gone_agent(id.clone());
}

/// Forgets gone agents, and removes unreachable ones permanently, with their tasks. An agent that
/// has reregistered since the proposal is skipped.
pub(crate) fn forget(state: &mut State, command: &ForgetAgents) -> ApplyResult {
    let mut effects = Vec::new();
    let mut n = 0;
    for id in &command.agents {
        let phase = state.agents.get(id).map(|agent| &agent.phase);
        if matches!(phase, Some(AgentPhase::Unreachable { .. })) {
            remove_agent_and_tasks(
                state,
                id,
                TaskState::Gone,
                StatusReason::AgentRemoved,
                "The agent was unreachable for too long",
                &mut effects,
            );
            n += 1;
        } else if state.is_gone(id) {
            state.gone_agents.remove(id);
            n += 1;
        }
    }
    ApplyResult::ok(Outcome::Affected { n }, effects)
}

/// Whether the record may be that of a backup, whose drain or maintenance the former cluster has ended since. Below
/// `FEATURE_LEVEL_ORPHANS` a restored cluster takes such a record as current.
fn may_be_stale_from_backup(state: &State, agent: &Agent) -> bool {
    agent.awaits_inventory && state.feature_level() >= crate::level::FEATURE_LEVEL_ORPHANS
}

/// Returns an agent that can be deactivated and reactivated.
fn agent_for_activation(state: &State, id: &AgentId) -> Result<Arc<Agent>, Refusal> {
    match state.agents.get(id) {
        Some(agent) if may_be_stale_from_backup(state, agent) => Ok(Arc::clone(agent)),
        _ => agent_unless_down(state, id),
    }
}

/// Returns an agent that operator commands can target: a registered or an unreachable one.
fn agent_unless_down(state: &State, id: &AgentId) -> Result<Arc<Agent>, Refusal> {
    let agent = state.agents.get(id);
    agent
        .filter(|agent| !matches!(agent.phase, AgentPhase::Down { .. }))
        .cloned()
        .ok_or_else(|| Refusal::AgentUnknown(id.clone()))
}

#[cfg(test)]
mod tests;
