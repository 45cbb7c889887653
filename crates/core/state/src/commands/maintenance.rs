//! Handlers of maintenance: updating the schedule, and taking machines down and up.

use std::collections::{BTreeMap, BTreeSet};

use imbl::{OrdMap, Vector};
use regency_types::{AgentId, TaskKey, TaskState};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{StartMaintenance, StopMaintenance, UpdateMaintenance};
use crate::commands::agent::{mark_task_lost_as, rescind_offers_on_agent, withdraw_launches};
use crate::commands::executor;
use crate::commands::task::queue_kill;
use crate::effect::Effect;
use crate::level::FEATURE_LEVEL_ROLLOUTS;
use crate::model::{
    Agent, AgentCommand, AgentPhase, MachineId, MaintenanceWindow, StatusReason, Unavailability,
};
use crate::outcome::Refusal;
use crate::state::State;

/// The reason for which a schedule or a list of machines is invalid.
#[derive(Debug, thiserror::Error)]
enum MaintenanceError {
    #[error("List of machines in the maintenance window is empty")]
    EmptyWindow,
    #[error("Unavailability 'duration' is negative")]
    NegativeDuration,
    #[error("Both 'hostname' and 'ip' for a machine are empty")]
    UnnamedMachine,
    #[error("Machine '{0}' appears more than once in the schedule")]
    ScheduledTwice(MachineId),
    #[error("{n} machines are more than {n_max} in the schedule")]
    TooManyMachines { n: usize, n_max: usize },
    #[error("Machine '{0}' is deactivated and cannot be removed from the schedule")]
    RemovedWhileDown(MachineId),
    #[error("List of machines is empty")]
    EmptyList,
    #[error("Machine '{0}' is not part of a maintenance schedule")]
    NotScheduled(MachineId),
    #[error("Machine '{0}' is not in DRAINING mode and cannot be brought down")]
    NotDraining(MachineId),
    #[error("Machine '{0}' is not in DOWN mode and cannot be brought up")]
    NotDown(MachineId),
    #[error("Machine '{0}' appears more than once in the list of machines")]
    ListedTwice(MachineId),
}

/// Replaces the schedule. Offers on agents whose unavailability changes are rescinded, so that new ones announce it. A
/// machine that is down stays in the schedule.
pub(crate) fn update(state: &mut State, command: &UpdateMaintenance) -> ApplyResult {
    if let Err(error) = check_schedule(state, &command.windows) {
        return Refusal::MaintenanceInvalid(error.to_string()).into();
    }
    let mut effects = Vec::new();
    let windows = command.windows.iter().cloned().collect();
    replace_schedule(state, windows, &[], &mut effects);
    ApplyResult::done(effects)
}

/// Validates a maintenance schedule.
fn check_schedule(state: &State, windows: &[MaintenanceWindow]) -> Result<(), MaintenanceError> {
    let mut named = BTreeSet::new();
    for window in windows {
        if window.machines.is_empty() {
            return Err(MaintenanceError::EmptyWindow);
        }
        if window.unavailability.duration_ns.is_some_and(|ns| ns < 0) {
            return Err(MaintenanceError::NegativeDuration);
        }
        for name in &window.machines {
            if name.hostname.is_none() && name.ip.is_none() {
                return Err(MaintenanceError::UnnamedMachine);
            }
            if !named.insert(name) {
                return Err(MaintenanceError::ScheduledTwice(name.clone()));
            }
        }
    }
    let n_max = bounds::machines_max(state.feature_level());
    if named.len() > n_max {
        return Err(MaintenanceError::TooManyMachines {
            n: named.len(),
            n_max,
        });
    }
    let mut down = state
        .scheduled_machines
        .iter()
        .filter(|(_, machine)| machine.down);
    match down.find(|(name, _)| !named.contains(name)) {
        Some((name, _)) => Err(MaintenanceError::RemovedWhileDown(name.clone())),
        None => Ok(()),
    }
}

/// Replaces the schedule. The machines in `up` are no longer down.
fn replace_schedule(
    state: &mut State,
    windows: Vector<MaintenanceWindow>,
    up: &[MachineId],
    effects: &mut Vec<Effect>,
) {
    let unavailabilities = |state: &State| -> BTreeMap<AgentId, Unavailability> {
        let agents = state.agents.values();
        agents
            .filter_map(|agent| {
                let unavailability = state.unavailability_of(&agent.spec)?;
                Some((agent.id.clone(), unavailability))
            })
            .collect()
    };
    let before = unavailabilities(state);
    let old_machines = state.scheduled_machines.clone();
    let stays_down = |name: &MachineId| {
        old_machines.get(name).is_some_and(|machine| machine.down) && !up.contains(name)
    };
    state.set_maintenance_windows(windows, stays_down);
    let after = unavailabilities(state);
    let scheduled_agents: BTreeSet<&AgentId> = before.keys().chain(after.keys()).collect();
    for id in scheduled_agents {
        if before.get(id) == after.get(id) {
            continue;
        }
        rescind_offers_on_agent(state, id, effects);
        if let Some(agent) = state.agent_mut(id) {
            // The frameworks' answers to inverse offers were about the former unavailability.
            agent.inverse_offer_answers = OrdMap::new();
        }
    }
    effects.push(Effect::WakeAllocator);
}

/// Takes scheduled machines down, all or none. The tasks of outside frameworks are reported as lost. The
/// agents may reregister when the machines are up again.
pub(crate) fn start(state: &mut State, command: &StartMaintenance) -> ApplyResult {
    if let Err(error) = check_machines_in_mode(state, &command.machines, MachineMode::Draining) {
        return Refusal::MaintenanceInvalid(error.to_string()).into();
    }
    for name in &command.machines {
        if let Some(machine) = state.scheduled_machines.get_mut(name) {
            machine.down = true;
        }
    }
    let agents: Vec<AgentId> = state
        .agents
        .values()
        .filter(|agent| agent.is_registered() && !agent.is_going_down)
        .filter(|agent| {
            let machine = state.scheduled_machine_of(&agent.spec);
            machine.is_some_and(|(_, machine)| machine.down)
        })
        .map(|agent| agent.id.clone())
        .collect();
    let mut effects = Vec::new();
    for id in agents {
        let mut tasks = state.agents[&id]
            .tasks
            .iter()
            .filter_map(|key| state.tasks.get(key));
        let has_built_in_work = tasks.any(|it| !it.is_terminal() && it.key.framework.is_builtin());
        if has_built_in_work && state.feature_level() >= FEATURE_LEVEL_ROLLOUTS {
            begin_going_down(state, &id, &mut effects);
        } else {
            take_down(state, &id, &mut effects);
        }
    }
    ApplyResult::done(effects)
}

/// Kills the instances and attempts of an agent, which stays attached to report their ends. Their successors would
/// otherwise run beside them for their grace. The leader takes it down with [`crate::Command::AgentDrained`].
fn begin_going_down(state: &mut State, id: &AgentId, effects: &mut Vec<Effect>) {
    state.update_agent(id, |agent| agent.is_going_down = true);
    lose_work(state, id, |key| !key.framework.is_builtin(), effects);
    for key in &state.agents[id].tasks.clone() {
        if let Some(task) = state.tasks.get(key).filter(|it| !it.is_terminal()).cloned() {
            let order = AgentCommand::DrainTask {
                task: key.clone(),
                generation: task.generation,
                max_grace: None,
                report_as_gone: false,
            };
            queue_kill(state, &task, order, None);
        }
    }
    effects.push(Effect::SyncAgent { agent: id.clone() });
}

/// The mode of a scheduled machine, as Mesos names it.
#[derive(Clone, Copy)]
enum MachineMode {
    Draining,
    Down,
}

/// Checks that each machine is scheduled, is listed once, and is in the `expected` mode.
fn check_machines_in_mode(
    state: &State,
    machines: &[MachineId],
    expected: MachineMode,
) -> Result<(), MaintenanceError> {
    if machines.is_empty() {
        return Err(MaintenanceError::EmptyList);
    }
    let mut named = BTreeSet::new();
    for name in machines {
        let Some(machine) = state.scheduled_machines.get(name) else {
            return Err(MaintenanceError::NotScheduled(name.clone()));
        };
        match expected {
            MachineMode::Down if !machine.down => {
                return Err(MaintenanceError::NotDown(name.clone()));
            }
            MachineMode::Draining if machine.down => {
                return Err(MaintenanceError::NotDraining(name.clone()));
            }
            MachineMode::Down | MachineMode::Draining => {}
        }
        if !named.insert(name) {
            return Err(MaintenanceError::ListedTwice(name.clone()));
        }
    }
    Ok(())
}

/// Marks an agent as down: its offers are rescinded, its tasks are lost, and it is detached.
pub(crate) fn take_down(state: &mut State, id: &AgentId, effects: &mut Vec<Effect>) {
    let since = state.now;
    state.update_agent(id, |agent| {
        agent.phase = AgentPhase::Down { since };
        agent.suspect_since = None;
        agent.is_going_down = false;
    });
    lose_work(state, id, |_| true, effects);
    effects.push(Effect::SendFailure { agent: id.clone() });
    effects.push(Effect::DetachAgent { agent: id.clone() });
}

/// Rescinds the offers of an agent, removes its executors, and reports the selected tasks as lost.
fn lose_work(
    state: &mut State,
    id: &AgentId,
    is_selected: impl Fn(&TaskKey) -> bool,
    effects: &mut Vec<Effect>,
) {
    rescind_offers_on_agent(state, id, effects);
    let Some(agent) = state.agent_mut(id) else {
        return;
    };
    withdraw_launches(agent, &is_selected);
    let tasks = agent.tasks.clone();
    let executors = agent.executors.clone();
    for key in tasks.iter().filter(|it| is_selected(it)) {
        let Some(task) = state.tasks.get(key) else {
            continue;
        };
        let is_live = !task.is_terminal();
        let generation = task.generation;
        if is_live && let Some(agent) = state.agent_mut(id) {
            // The task is reported as lost below. If it still runs when the agent returns after the maintenance, this
            // command ends it.
            agent.queue_command(AgentCommand::Kill {
                task: key.clone(),
                generation,
                grace: None,
            });
        }
        mark_task_lost_as(
            state,
            key,
            TaskState::Lost,
            StatusReason::AgentRemoved,
            "The machine was taken down for maintenance",
            effects,
        );
    }
    for (key, record) in &executors {
        executor::remove_for_maintenance(state, id, key, record.instance, effects);
    }
}

/// Machines that were down leave the schedule: agents may register there again.
pub(crate) fn stop(state: &mut State, command: &StopMaintenance) -> ApplyResult {
    if let Err(error) = check_machines_in_mode(state, &command.machines, MachineMode::Down) {
        return Refusal::MaintenanceInvalid(error.to_string()).into();
    }
    let up: BTreeSet<&MachineId> = command.machines.iter().collect();
    let windows = state
        .maintenance_windows
        .iter()
        .map(|window| {
            let rest = window.machines.iter().filter(|name| !up.contains(name));
            MaintenanceWindow {
                machines: rest.cloned().collect(),
                unavailability: window.unavailability,
            }
        })
        .filter(|window| !window.machines.is_empty())
        .collect();
    let mut effects = Vec::new();
    replace_schedule(state, windows, &command.machines, &mut effects);
    let is_up = |agent: &Agent| {
        state
            .scheduled_machine_of(&agent.spec)
            .is_none_or(|(_, it)| !it.down)
    };
    let spared = state
        .agents
        .values()
        .filter(|it| it.is_going_down && is_up(it));
    for id in spared.map(|it| it.id.clone()).collect::<Vec<_>>() {
        state.update_agent(&id, |agent| agent.is_going_down = false);
    }
    ApplyResult::done(effects)
}

#[cfg(test)]
mod tests;
