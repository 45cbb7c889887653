//! The invariants of agents: their resources, identities, queued commands and executors.
//!
//! In the messages, resources are *promised* if they are used or offered, and a *kept* value is the stored one, as
//! opposed to the one recomputed here. An agent's *epoch* identifies its checkpoint directory.

use std::collections::{BTreeMap, BTreeSet};

use regency_resources::Resources;
use regency_types::AgentId;

use super::{Violation, check};
use crate::model::{Agent, AgentCommand};
use crate::state::State;

impl State {
    /// I3: on each agent used + offered never exceeds the total, and the stored sums equal the recomputed ones.
    pub(super) fn check_resource_sums(&self) -> Result<(), Violation> {
        let mut used: BTreeMap<&AgentId, Resources> = BTreeMap::new();
        let mut offered: BTreeMap<&AgentId, Resources> = BTreeMap::new();
        for task in self.tasks.values().filter(|t| !t.is_terminal()) {
            *used.entry(&task.agent).or_default() += &task.resources;
        }
        for agent in self.agents.values() {
            for executor in agent.executors.values() {
                *used.entry(&agent.id).or_default() += &executor.resources;
            }
        }
        for offer in self.offers.values() {
            *offered.entry(&offer.agent).or_default() += &offer.resources;
        }
        for agent in self.agents.values() {
            let used = used.remove(&agent.id).unwrap_or_default();
            let offered = offered.remove(&agent.id).unwrap_or_default();
            check(
                used == agent.allocated,
                "allocated is the sum of tasks and executors",
                || format!("{}: {} kept, {used} in use", agent.id, agent.allocated),
            )?;
            check(
                offered == agent.offered,
                "offered is the sum of the offers",
                || format!("{}: {} kept, {offered} in offers", agent.id, agent.offered),
            )?;
            let fits = agent
                .total
                .without_used(&used)
                .and_then(|rest| rest.without_used(&offered))
                .is_ok();
            check(fits, "I3 no double promise", || {
                format!(
                    "{}: {used} used and {offered} offered of {}",
                    agent.id, agent.total
                )
            })?;
            check_volumes(agent)?;
        }
        check(
            used.is_empty() && offered.is_empty(),
            "I3 promises are on known agents",
            || format!("{used:?} {offered:?}"),
        )
    }

    pub(super) fn check_agents(&self) -> Result<(), Violation> {
        check(
            self.agents_by_epoch.len() == self.agents.len(),
            "I6 one agent per epoch",
            || {
                format!(
                    "{} epochs, {} agents",
                    self.agents_by_epoch.len(),
                    self.agents.len()
                )
            },
        )?;
        for agent in self.agents.values() {
            // Looking up an agent's epoch must find that same agent.
            check(
                self.agents_by_epoch.get(&agent.epoch) == Some(&agent.id),
                "I6 epochs lead back",
                || agent.id.to_string(),
            )?;
            check(
                agent.is_active() || (agent.offers.is_empty() && agent.inverse_offers.is_empty()),
                "no offers on an agent that was given up or is out of use",
                || agent.id.to_string(),
            )?;
            self.check_outbox(agent)?;
            self.check_executors(agent)?;
        }
        Ok(())
    }

    /// An agent's outbox holds exactly the commands that it has not confirmed, and each launch there has its task.
    fn check_outbox(&self, agent: &Agent) -> Result<(), Violation> {
        let waiting = agent.command_seq - agent.confirmed_seq;
        check(
            agent.outbox.len() as u64 == waiting,
            "the command stream has no gaps",
            || {
                format!(
                    "{}: {} kept, {waiting} waiting",
                    agent.id,
                    agent.outbox.len()
                )
            },
        )?;
        for (seq, command) in &agent.outbox {
            check(
                *seq > agent.confirmed_seq,
                "confirmed commands are forgotten",
                || format!("{}: {seq}", agent.id),
            )?;
            for (task, generation) in command.launches() {
                let has_task = self.tasks.get(task).is_some_and(|t| {
                    t.generation == generation && t.agent == agent.id && t.launch_seq == *seq
                });
                check(has_task, "I1 a launch on its way has its task", || {
                    task.to_string()
                })?;
            }
        }
        Ok(())
    }

    /// Each executor has its framework, and its launch was or will be sent.
    fn check_executors(&self, agent: &Agent) -> Result<(), Violation> {
        for (key, executor) in &agent.executors {
            let is_launch_confirmed = executor.launch_seq <= agent.confirmed_seq;
            let is_launch_queued = matches!(
                agent.outbox.get(&executor.launch_seq),
                Some(AgentCommand::LaunchExecutor { executor: waiting, instance })
                    if waiting == key && *instance == executor.instance
            );
            let has_framework = self.frameworks.contains_key(&key.framework);
            let was_instance_issued = executor.instance.0 <= self.counters.generation;
            let is_record_valid = executor.key == *key && has_framework && was_instance_issued;
            check(
                is_record_valid && (is_launch_confirmed || is_launch_queued),
                "an executor is its framework's and on its way",
                || format!("{}: {key}#{}", agent.id, executor.instance),
            )?;
        }
        Ok(())
    }
}

/// I14: an agent's total equals the resources that it declares, with its *checkpointed* resources applied. Those are
/// the dynamic reservations and persistent volumes that operations have created. Also, no two of its volumes in one
/// role have the same persistence id.
fn check_volumes(agent: &Agent) -> Result<(), Violation> {
    let expected_total = agent.spec.total.with_checkpointed(&agent.checkpointed);
    // The method `checkpointed` filters out all other kinds of resources.
    let reservations_and_volumes = agent.checkpointed.checkpointed();
    let has_only_reservations_and_volumes = reservations_and_volumes == agent.checkpointed;
    check(
        expected_total == Ok(agent.total.clone()) && has_only_reservations_and_volumes,
        "I14 an agent's total is what it says with what operations made of it",
        || format!("{}: {} in all", agent.id, agent.total),
    )?;
    let mut seen = BTreeSet::new();
    for entry in agent.checkpointed.entries() {
        let persistence = entry.key.disk.as_ref().and_then(|d| d.persistence.as_ref());
        if let Some(persistence) = persistence {
            check(
                entry.copies == 1 && seen.insert((entry.key.reserved_role(), &persistence.id)),
                "persistence ids are unique",
                || format!("{}: {entry}", agent.id),
            )?;
        }
    }
    Ok(())
}
