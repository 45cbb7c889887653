//! The handlers of `AdoptAgent` and `PrepareInventory`, which precede the inventory of an agent of another cluster.
//!
//! A state that was restored from a backup continues under a new cluster id, and its agents know more than it does.
//! They come from the *other cluster*, which ran on after the backup. *Adopting* such an agent takes three steps:
//!
//! 1. `AdoptAgent` registers the agent. Nothing is offered on it until its *inventory*, the list of all its tasks and
//!    executors, has been applied.
//! 2. `PrepareInventory` frees the resources of ended tasks, and records frameworks, reservations and volumes.
//! 3. `ResyncExecutors` and `TakeInventory` add the executors and tasks that the state lacks.
//!
//! A *generation* is a number from one counter of the cluster that tells apart the launches of a task or executor id.

use std::collections::BTreeSet;

use regency_types::{AgentId, TaskKey, TaskState};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{AdoptAgent, PrepareInventory, RegisterAgent};
use crate::commands::agent::{
    agent_with_epoch, register_as, reregister, rescind_offers_on_agent, withdraw_launches,
};
use crate::commands::{executor, framework, inventory, outbox, report};
use crate::model::{AgentCommand, Task};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

pub(crate) mod reservations;

/// Registers or reregisters the agent, and requires its inventory.
///
/// The commands that are queued for an agent are numbered, and the agent may have seen the same numbers in the other
/// cluster. The leader's `Attached` message resolves that: it resets the agent's counter to `confirmed_seq`.
/// Renumbering here would be wrong: `AdoptAgent` may be applied twice, and by the second time the agent may have
/// confirmed some commands by their present numbers.
pub(crate) fn adopt_agent(state: &mut State, AdoptAgent(command): &AdoptAgent) -> ApplyResult {
    let mut result = if state.agents.contains_key(&command.agent) {
        reregister(state, command)
    } else if state.is_gone(&command.agent) {
        Refusal::AgentUnknown(command.agent.clone()).into()
    } else {
        let registration = RegisterAgent {
            epoch: command.epoch,
            boot: command.boot,
            spec: command.spec.clone(),
        };
        let kept_id = may_keep_id(state, &command.agent).then(|| command.agent.clone());
        register_as(state, &registration, kept_id)
    };
    if let Ok(Outcome::AgentRegistered { agent }) = &result.verdict {
        rescind_offers_on_agent(state, agent, &mut result.effects);
        if let Some(agent) = state.agent_mut(agent) {
            agent.awaits_inventory = true;
            // Withdraw all unconfirmed launches: the agent may have run and forgotten them in the other cluster.
            withdraw_launches(agent, |_| true);
        }
    }
    result
}

/// Whether an unknown agent may keep its id: the id lacks the prefix of this cluster, and no leftover task of a
/// removed agent refers to the id.
fn may_keep_id(state: &State, id: &AgentId) -> bool {
    let is_issued_here = state
        .cluster
        .is_some_and(|cluster| id.as_str().starts_with(&cluster.to_string()));
    // A task of a removed agent stays only until its update is acknowledged, so only frameworks with unacknowledged
    // updates can have one.
    let mut frameworks = state
        .frameworks()
        .filter(|framework| framework.n_unacked > 0);
    !is_issued_here
        && !frameworks.any(|framework| state.tasks_of(framework).any(|task| task.agent == *id))
}

/// Frees what has ended on the agent, and records what its running tasks and executors need.
/// Refused if the agent now declares less disk than its volumes take: none of them may be forgotten.
pub(crate) fn prepare_inventory(state: &mut State, command: &PrepareInventory) -> ApplyResult {
    let agent = match agent_with_epoch(state, &command.agent, command.epoch) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    let mut effects = Vec::new();
    if !agent.awaits_inventory {
        return ApplyResult::done(effects);
    }
    // `checkpointed` has the agent's reservations and volumes, if it stores them.
    if let Some(reported) = &command.checkpointed
        && let Err(shortage) = agent
            .spec
            .total
            .with_checkpointed(&reported.persistent_volumes())
    {
        let message = format!("{shortage}; raise --resources until its persistent volumes fit");
        return Refusal::TotalBelowUsed(message).into();
    }
    drop_queued_volume_destructions(state, command);
    raise_generation_counter(state, command);
    for recovered in &command.unknown_frameworks {
        framework::subscription::add_recovered(state, recovered);
    }
    complete_superseded_launches(state, command);
    inventory::mark_unlisted_tasks_lost(state, &agent, command.tasks.iter(), &mut effects);
    executor::resync::remove_unlisted(
        state,
        &agent,
        &command.executors,
        command.command_seq,
        &mut effects,
    );
    let ended_tasks = command
        .tasks
        .iter()
        .filter(|task| task.latest_state.is_terminal());
    for ended in ended_tasks {
        report::apply_task_report(state, &agent.id, ended, &mut effects);
    }
    if let Some(reported) = &command.checkpointed {
        reservations::replace(state, &agent.id, reported);
    }
    recreate_reservations_of_ended_tasks(state, &agent.id, command);
    ApplyResult::done(effects)
}

/// An agent that stores no reservations reports those that its ended tasks used.
fn recreate_reservations_of_ended_tasks(
    state: &mut State,
    agent: &AgentId,
    command: &PrepareInventory,
) {
    for resources in &command.reservations_of_ended_tasks {
        // Making room for reserved resources creates their missing reservations. If they do not fit, they were
        // released after the task ended, so the result is ignored.
        reservations::try_make_room(state, agent, resources);
    }
}

/// Drops the queued commands that destroy volumes: since the backup, the agent may have destroyed such a volume and
/// created a new volume of the same name. If the old volume still exists, the agent's report restores its record.
fn drop_queued_volume_destructions(state: &mut State, command: &PrepareInventory) {
    let Some(agent) = state.agent_mut(&command.agent) else {
        return;
    };
    // First remove the commands that the agent has confirmed. Otherwise they would be renumbered and sent again.
    agent.confirm_commands_up_to(command.command_seq);
    let destroys = |order: &AgentCommand| matches!(order, AgentCommand::DestroyVolume { .. });
    if agent.outbox.values().any(destroys) {
        let pending = std::mem::take(&mut agent.outbox).into_iter();
        agent.outbox = pending.filter(|(_, order)| !destroys(order)).collect();
        // An agent executes no command after a gap in the numbers, so close the gaps. Nothing is sent during an
        // inventory, so the numbers above the confirmed one are free.
        let confirmed = agent.confirmed_seq;
        outbox::renumber_after(state, &command.agent, confirmed);
    }
}

/// Raises the generation counter to the highest one reported: the other cluster may have counted
/// further.
fn raise_generation_counter(state: &mut State, command: &PrepareInventory) {
    let tasks = command.tasks.iter().map(|task| task.generation.0);
    let executors = command.executors.iter().map(|executor| executor.instance.0);
    let plausible = tasks
        .chain(executors)
        .filter(|n| *n <= bounds::REPORTED_GENERATION_MAX);
    state.counters.generation = plausible.fold(state.counters.generation, u64::max);
}

/// Frees the task ids that a framework has used again since the backup. No status of the earlier launch is sent: the
/// framework has already seen it end, and would mistake a second terminal status for the end of the new launch.
fn complete_superseded_launches(state: &mut State, command: &PrepareInventory) {
    let listed: BTreeSet<_> = command
        .tasks
        .iter()
        .map(|task| (&task.task, task.generation))
        .collect();
    let running_tasks = command
        .tasks
        .iter()
        .filter(|task| !task.latest_state.is_terminal());
    for running in running_tasks {
        let key = &running.task;
        let Some(known) = state.task(key) else {
            continue;
        };
        let is_known_launch_over = if known.agent == command.agent {
            !listed.contains(&(key, known.generation))
        } else {
            // The backup has the task on another agent, and the framework may since have relaunched it on this one.
            is_unconfirmed_by_its_agent(state, known) && known.generation < running.generation
        };
        // The agent may still run a launch whose end this state has reported. That end is final, so such a launch
        // supersedes nothing.
        if !is_known_launch_over || inventory::is_completed(state, running) {
            continue;
        }
        complete_without_update(state, key);
    }
}

/// Whether the task's agent has lost it, or has not listed its tasks since the restore.
fn is_unconfirmed_by_its_agent(state: &State, task: &Task) -> bool {
    task.is_lost_by_agent
        || state
            .agent(&task.agent)
            .is_some_and(|agent| agent.awaits_inventory)
}

fn complete_without_update(state: &mut State, key: &TaskKey) {
    state.set_task_state(key, TaskState::Gone);
    let dropped_update = state.task_mut(key).and_then(|task| task.unacked.take());
    if dropped_update.is_some()
        && let Some(framework) = state.framework_mut(&key.framework)
    {
        framework.n_unacked -= 1;
    }
    state.complete_task(key);
}
