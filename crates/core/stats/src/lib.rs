//! Cluster statistics: the numbers of agents, tasks, offers, updates and frameworks by state, and the resources of
//! roles.
//!
//! [`ClusterStats`] is updated from the differences between states, so reading a value costs the same with ten agents
//! as with ten thousand. Every master follows its own applied state and arrives at the same values. Facts that are not
//! in the state (how long an update has waited, which offers were declined) are remembered from the states that were
//! followed, so a master that just started has none of them.
//!
//! This crate deliberately uses no clock, metrics library or protobuf.

mod agents;
mod ages;
mod demand;
mod offers;
mod roles;
mod tasks;

pub use agents::AgentState;
pub use demand::WaitingFramework;
pub use offers::OfferEnd;
pub use roles::{FrameworksOfRole, OTHER_ROLES, RoleStats};

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_resources::{Milli, Quantities, Resources};
use regency_state::model::{Agent, Framework, Offer, Task};
use regency_state::{Difference, State, differences};
use regency_types::{ClusterTime, DurationMs, FrameworkId, TaskState};

use agents::Agents;
use demand::Demand;
use offers::Offers;
use roles::Roles;
use tasks::{Tasks, uses_resources};

/// The statistics of one state.
#[derive(Debug, Clone, Default)]
pub struct ClusterStats {
    state: State,
    agents: Agents,
    tasks: Tasks,
    offers: Offers,
    frameworks: FrameworkCounts,
    roles: Roles,
    demand: Demand,
}

/// The numbers of frameworks that have not ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FrameworkCounts {
    /// The number of subscribed frameworks.
    pub subscribed: u64,
    /// The number of disconnected frameworks, which may resubscribe.
    pub disconnected: u64,
}

/// The numbers of tasks and offers that ended between two states.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EndCounts {
    /// Tasks by their last state.
    pub tasks: BTreeMap<TaskState, u64>,
    /// Offers by what became of them.
    pub offers: BTreeMap<OfferEnd, u64>,
}

impl ClusterStats {
    /// The statistics of a state, counted from scratch.
    #[must_use]
    pub fn from_state(state: &State) -> Self {
        let mut stats = Self::default();
        stats.follow(state);
        stats
    }

    /// Updates the statistics to another state. It may be many entries later; what began and ended in between is not
    /// seen then.
    pub fn follow(&mut self, after: &State) -> EndCounts {
        let before = std::mem::replace(&mut self.state, after.clone());
        let mut ends = EndCounts::default();
        // Agents come first, because tasks are counted by the state of their agent.
        for agent in after.agents_since(&before) {
            self.agents.follow(agent);
            self.follow_executors(agent);
        }
        for framework in after.frameworks_since(&before) {
            self.follow_framework(framework, after.now());
        }
        for task in after.tasks_since(&before) {
            self.follow_task(task, after, &mut ends);
        }
        for offer in after.offers_since(&before) {
            self.follow_offer(offer, after, &mut ends);
        }
        for config in after.role_configs_since(&before) {
            self.roles.follow_config(config);
        }
        ends
    }

    /// Updates what the executors of a changed agent use in their roles.
    fn follow_executors(&mut self, agent: Difference<'_, Agent>) {
        // Executors on an agent that is no longer registered are not counted.
        let executors = |agent: Option<&Arc<Agent>>| {
            let registered = agent.filter(|agent| agent.is_registered());
            let executors = registered.map(|agent| agent.executors.clone());
            executors.unwrap_or_default()
        };
        let old = executors(agent.before);
        let new = executors(agent.after);
        for executor in differences(&old, &new) {
            if let Some(executor) = executor.after {
                self.roles.add_used(&executor.role, &executor.resources);
            }
            if let Some(executor) = executor.before {
                self.roles
                    .subtract_used(&executor.role, &executor.resources);
            }
        }
    }

    fn follow_framework(&mut self, framework: Difference<'_, Framework>, now: ClusterTime) {
        if let Some(new) = framework.after {
            *self.frameworks.counter_for(new) += 1;
        }
        if let Some(old) = framework.before {
            let counter = self.frameworks.counter_for(old);
            *counter = counter.saturating_sub(1);
        }
        self.roles.follow_framework(framework);
        self.demand.follow_framework(framework, now);
    }

    fn follow_task(&mut self, task: Difference<'_, Task>, after: &State, ends: &mut EndCounts) {
        if let Some(end) = self.tasks.follow(task, after) {
            *ends.tasks.entry(end).or_default() += 1;
        }
        self.agents.follow_task(task);
        let [old, new] = [task.before, task.after].map(|task| {
            let task = task.filter(|it| uses_resources(it))?;
            Some((&task.role, &task.resources))
        });
        if old == new {
            return;
        }
        if let Some((role, resources)) = new {
            self.roles.add_used(role, resources);
        }
        if let Some((role, resources)) = old {
            self.roles.subtract_used(role, resources);
        }
    }

    fn follow_offer(&mut self, offer: Difference<'_, Offer>, after: &State, ends: &mut EndCounts) {
        if let Some(offer) = offer.after {
            self.offers.record_offer();
            self.roles.add_offered(&offer.role, &offer.resources);
            self.demand.record_offer(offer);
        }
        if let Some(offer) = offer.before {
            let end = self.offers.record_offer_end(offer, after);
            *ends.offers.entry(end).or_default() += 1;
            self.roles.subtract_offered(&offer.role, &offer.resources);
            self.demand.record_offer_end(offer, end, after);
        }
    }

    /// Cluster time of the state.
    #[must_use]
    pub fn now(&self) -> ClusterTime {
        self.state.now()
    }

    /// Agents in that state.
    #[must_use]
    pub fn agents(&self, state: AgentState) -> u64 {
        match state {
            // Gone agents have no record to follow: the state keeps only their ids.
            AgentState::Gone => self.state.n_gone_agents() as u64,
            _ => self.agents.count(state).agents,
        }
    }

    /// The number of registered agents, including deactivated and drained ones.
    #[must_use]
    pub fn agents_registered(&self) -> u64 {
        let registered = AgentState::ALL.into_iter().filter(|s| s.is_registered());
        registered.map(|state| self.agents(state)).sum()
    }

    /// Returns the number of registered agents that report each fault.
    #[must_use]
    pub fn agent_faults(&self) -> &BTreeMap<String, u64> {
        &self.agents.by_fault
    }

    /// Tasks that have not ended on agents in that state.
    #[must_use]
    pub fn agent_tasks(&self, state: AgentState) -> u64 {
        self.agents.count(state).tasks
    }

    /// The unreachable agents that an operator has drained or deactivated, and so may have switched off.
    #[must_use]
    pub const fn agents_unreachable_out_of_use(&self) -> u64 {
        self.agents.n_unreachable_out_of_use
    }

    /// The longest time for which any agent has been unreachable.
    #[must_use]
    pub fn unreachable_max(&self, now: ClusterTime) -> DurationMs {
        self.agents.unreachable.oldest_age(now)
    }

    /// Returns the total resources of registered agents.
    #[must_use]
    pub fn total(&self) -> &Quantities {
        &self.agents.total
    }

    /// Returns the part of the total that tasks and executors use.
    #[must_use]
    pub fn used(&self) -> &Quantities {
        &self.agents.used
    }

    /// Returns the part of the total that is offered.
    #[must_use]
    pub fn offered(&self) -> &Quantities {
        &self.agents.offered
    }

    /// Tasks in that state. Ended ones count until their framework has acknowledged it.
    #[must_use]
    pub fn tasks(&self, state: TaskState) -> u64 {
        self.tasks.count(state)
    }

    /// Tasks that have not ended.
    #[must_use]
    pub fn tasks_active(&self) -> u64 {
        let active = TaskState::ALL.into_iter().filter(|s| !s.is_terminal());
        active.map(|state| self.tasks(state)).sum()
    }

    /// Updates that wait for their framework's acknowledgement.
    #[must_use]
    pub fn updates_unacknowledged(&self) -> u64 {
        self.tasks.unacked.len()
    }

    /// The age of the oldest unacknowledged update, counted from the first followed state that had it.
    #[must_use]
    pub fn update_age_max(&self, now: ClusterTime) -> DurationMs {
        self.tasks.unacked.oldest_age(now)
    }

    /// Offers that are outstanding.
    #[must_use]
    pub fn offers(&self) -> u64 {
        self.offers.outstanding
    }

    /// The age of the oldest outstanding offer.
    #[must_use]
    pub fn offer_age_max(&self, now: ClusterTime) -> DurationMs {
        let Some(oldest) = self.state.offers().next() else {
            return DurationMs(0);
        };
        // An offer records only the wall time of the leader that made it. So its age is measured in
        // wall time up to the last log entry, and in cluster time from there.
        let until_entry = self.state.wall().0.saturating_sub(oldest.created_at.0);
        DurationMs(until_entry.saturating_add(now.since(self.now()).0))
    }

    /// Frameworks that have not ended.
    #[must_use]
    pub fn frameworks(&self) -> FrameworkCounts {
        self.frameworks
    }

    /// Returns the roles, largest share first. If there are more than `max`, the last one is [`OTHER_ROLES`], which
    /// aggregates all others. `excluded` resources do not count for shares.
    #[must_use]
    pub fn roles(
        &self,
        max: usize,
        excluded: &BTreeSet<String>,
        now: ClusterTime,
    ) -> Vec<RoleStats> {
        let mut waiting: BTreeMap<&str, DurationMs> = BTreeMap::new();
        for framework in self.demand.waiting(now) {
            let longest = waiting.entry(framework.role).or_default();
            *longest = framework.waited.max(*longest);
        }
        self.roles
            .largest(max, &self.agents.total, excluded, &waiting)
    }

    /// Frameworks that want offers in a role and get none, with how long.
    pub fn waiting(&self, now: ClusterTime) -> impl Iterator<Item = WaitingFramework<'_>> {
        self.demand.waiting(now)
    }

    /// Frameworks that got offers for minutes and declined them all, while others wait.
    #[must_use]
    pub fn declining(&self, now: ClusterTime) -> Vec<&FrameworkId> {
        self.demand.declining(now)
    }
}

impl FrameworkCounts {
    fn counter_for(&mut self, framework: &Framework) -> &mut u64 {
        if framework.is_subscribed() {
            &mut self.subscribed
        } else {
            &mut self.disconnected
        }
    }
}

fn subtract_resources(sum: &mut Quantities, resources: &Resources) {
    for (name, amount) in resources.scalar_sums() {
        sum.add(name, Milli(-amount.0));
    }
}
