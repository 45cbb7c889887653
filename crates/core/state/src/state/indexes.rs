//! Indexes of the state: cluster-wide sums and look-ups, updated with each change so that no command scans all tasks or
//! agents.
//!
//! They are derived and never stored. [`Indexes::from_state`] computes them from scratch; the invariants compare the
//! two.
//!
//! A method that takes a `Sign` adds a record to the indexes (`Plus`) or removes it (`Minus`).

use std::sync::Arc;

use imbl::OrdMap;
use regency_resources::{Resources, Sign, Tally, role};
use regency_types::{AgentId, FrameworkId};

use super::State;
use super::role::{ConsumedQuota, is_charged as consumes_quota};
use crate::model::{Agent, Executor, Offer, Task};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Indexes {
    /// Agents by address, in the order of their ids.
    addresses: OrdMap<String, Vec<AgentId>>,
    /// The agents on which a framework has executors, and how many.
    executor_agents: OrdMap<FrameworkId, OrdMap<AgentId, usize>>,
    /// By top-level role.
    quotas: OrdMap<String, Arc<QuotaTally>>,
    /// Non-revocable scalars of registered agents.
    capacity: Arc<Tally>,
}

/// The parts of a [`ConsumedQuota`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct QuotaTally {
    reserved: Tally,
    allocated: Tally,
    offered: Tally,
}

impl Indexes {
    /// Costs O(size of the state).
    pub(crate) fn from_state(state: &State) -> Self {
        let mut indexes = Self::default();
        for agent in state.agents() {
            indexes.count_agent(Sign::Plus, agent);
        }
        for task in state.tasks().filter(|task| task.is_charged()) {
            indexes.count_task(Sign::Plus, task);
        }
        for offer in state.offers() {
            indexes.count_offer(Sign::Plus, offer);
        }
        indexes
    }

    pub(super) fn agents_at(&self, address: &str) -> &[AgentId] {
        self.addresses.get(address).map_or(&[], Vec::as_slice)
    }

    pub(super) fn executor_agents(
        &self,
        framework: &FrameworkId,
    ) -> impl Iterator<Item = &AgentId> {
        let agents = self.executor_agents.get(framework).into_iter();
        agents.flat_map(OrdMap::keys)
    }

    pub(super) fn consumed_quota(&self, role: &str) -> ConsumedQuota {
        let tally = self.quotas.get(role);
        tally.map_or_else(ConsumedQuota::default, |tally| ConsumedQuota {
            reserved: tally.reserved.quantities(),
            allocated: tally.allocated.quantities(),
            offered: tally.offered.quantities(),
        })
    }

    pub(super) fn capacity(&self) -> &Tally {
        &self.capacity
    }

    /// A task begins or ceases to be [charged](Task::is_charged) to its role: neither ended nor unreachable.
    pub(super) fn count_task(&mut self, sign: Sign, task: &Task) {
        self.charge(sign, &task.role, &task.resources, |tally| {
            &mut tally.allocated
        });
    }

    pub(super) fn count_offer(&mut self, sign: Sign, offer: &Offer) {
        self.charge(sign, &offer.role, &offer.resources, |tally| {
            &mut tally.offered
        });
    }

    /// Enters or removes an agent with its executors and reservations.
    pub(super) fn count_agent(&mut self, sign: Sign, agent: &Agent) {
        self.count_address(sign, agent);
        for executor in agent.executors.values() {
            self.count_executor(sign, agent, executor);
        }
        // An agent that is unreachable or down counts for neither capacity nor quotas.
        if !agent.is_registered() {
            return;
        }
        for entry in agent.total.entries().iter().filter(|e| !e.key.revocable) {
            let amount = entry.scalar_sum();
            Arc::make_mut(&mut self.capacity).count(sign, amount);
            if let Some(role) = entry.key.reserved_role() {
                self.change_quota(role, |tally| tally.reserved.count(sign, amount));
            }
        }
    }

    /// Follows the change of an agent. One that only attaches again changes nothing here.
    pub(super) fn replace_agent(&mut self, before: &Agent, after: &Agent) {
        let is_same = before.spec.address == after.spec.address
            && before.is_registered() == after.is_registered()
            && before.total == after.total
            && before.executors.ptr_eq(&after.executors);
        if !is_same {
            self.count_agent(Sign::Minus, before);
            self.count_agent(Sign::Plus, after);
        }
    }

    fn count_address(&mut self, sign: Sign, agent: &Agent) {
        let address = &agent.spec.address;
        let mut agents = self.addresses.remove(address).unwrap_or_default();
        match sign {
            Sign::Plus => agents.push(agent.id.clone()),
            Sign::Minus => agents.retain(|other| *other != agent.id),
        }
        agents.sort();
        if !agents.is_empty() {
            self.addresses.insert(address.clone(), agents);
        }
    }

    pub(super) fn count_executor(&mut self, sign: Sign, agent: &Agent, executor: &Executor) {
        let framework = &executor.key.framework;
        let mut agents = self.executor_agents.remove(framework).unwrap_or_default();
        let n_before = agents.remove(&agent.id).unwrap_or_default();
        let n_after = match sign {
            Sign::Plus => n_before + 1,
            Sign::Minus => n_before.saturating_sub(1),
        };
        if n_after > 0 {
            agents.insert(agent.id.clone(), n_after);
        }
        if !agents.is_empty() {
            self.executor_agents.insert(framework.clone(), agents);
        }
        if agent.is_registered() {
            let role = &executor.role;
            let resources = &executor.resources;
            self.charge(sign, role, resources, |tally| &mut tally.allocated);
        }
    }

    /// Counts resources against the quota of the top-level role; `part` selects `allocated` or `offered`. Reserved ones
    /// are skipped, since they count with their agent, and so are revocable and shared ones.
    fn charge(
        &mut self,
        sign: Sign,
        role: &str,
        resources: &Resources,
        part: fn(&mut QuotaTally) -> &mut Tally,
    ) {
        let charged = resources
            .entries()
            .iter()
            .filter(|entry| consumes_quota(entry));
        let amounts = charged.filter_map(|entry| entry.scalar_sum());
        self.change_quota(role, |tally| part(tally).count(sign, amounts));
    }

    fn change_quota(&mut self, role: &str, change: impl FnOnce(&mut QuotaTally)) {
        let top = role::top(role);
        let tally = Arc::make_mut(self.quotas.entry(top.to_owned()).or_default());
        change(tally);
        if *tally == QuotaTally::default() {
            self.quotas.remove(top);
        }
    }
}
