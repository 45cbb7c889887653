//! Agent statistics: counts by state and fault, the tasks on them, and the resources of registered agents.
//!
//! The sums are kept up to date change by change. The `follow` methods get a record as it was before
//! and after a change, subtract what the old one counted for, and add the new one.

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_resources::{Quantities, Resources};
use regency_state::Difference;
use regency_state::model::{Agent, AgentPhase, DrainProgress, Task};
use regency_types::AgentId;

use crate::ages::Ages;
use crate::subtract_resources;

/// The state under which an agent is counted. Each agent is in exactly one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AgentState {
    /// It is registered, and offers may be made on it.
    Active,
    /// An operator took it out of use.
    Deactivated,
    /// It is being drained.
    Draining,
    /// It was drained and not taken into use again.
    Drained,
    /// It was silent for too long.
    Unreachable,
    /// Its machine is down for maintenance.
    Down,
    /// It was marked gone, and its id is remembered.
    Gone,
}

impl AgentState {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::Active,
        Self::Deactivated,
        Self::Draining,
        Self::Drained,
        Self::Unreachable,
        Self::Down,
        Self::Gone,
    ];

    /// Its name in lower case.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Deactivated => "deactivated",
            Self::Draining => "draining",
            Self::Drained => "drained",
            Self::Unreachable => "unreachable",
            Self::Down => "down",
            Self::Gone => "gone",
        }
    }

    /// Whether its resources are the cluster's.
    #[must_use]
    pub const fn is_registered(self) -> bool {
        match self {
            Self::Active | Self::Deactivated | Self::Draining | Self::Drained => true,
            Self::Unreachable | Self::Down | Self::Gone => false,
        }
    }

    fn from_agent(agent: &Agent) -> Self {
        match agent.phase {
            AgentPhase::Unreachable { .. } => Self::Unreachable,
            AgentPhase::Down { .. } => Self::Down,
            // This includes an agent that is being emptied for a maintenance window, since it is still offered.
            AgentPhase::Registered if agent.is_active() => Self::Active,
            AgentPhase::Registered => match agent.drain_progress() {
                Some(DrainProgress::Draining) => Self::Draining,
                Some(DrainProgress::Drained) => Self::Drained,
                None => Self::Deactivated,
            },
        }
    }
}

/// Agents in one state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct StateCounts {
    pub(crate) agents: u64,
    /// Tasks on them that have not ended.
    pub(crate) tasks: u64,
}

/// What one agent adds to the [`StateCounts`] of its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CountedAgent {
    state: AgentState,
    tasks: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Agents {
    by_id: BTreeMap<AgentId, CountedAgent>,
    by_state: BTreeMap<AgentState, StateCounts>,
    /// The number of registered agents that report each fault.
    pub(crate) by_fault: BTreeMap<String, u64>,
    pub(crate) unreachable: Ages<AgentId>,
    /// The number of unreachable agents that an operator has taken out of use.
    pub(crate) n_unreachable_out_of_use: u64,
    pub(crate) total: Quantities,
    pub(crate) used: Quantities,
    pub(crate) offered: Quantities,
}

impl Agents {
    pub(crate) fn count(&self, state: AgentState) -> StateCounts {
        self.by_state.get(&state).copied().unwrap_or_default()
    }

    pub(crate) fn follow(&mut self, agent: Difference<'_, Agent>) {
        let Difference { before, after } = agent;
        if let Some(agent) = after.or(before) {
            self.move_to_state(&agent.id, after.map(|agent| AgentState::from_agent(agent)));
        }
        self.follow_unreachable(agent);
        let old = before.filter(|agent| agent.is_registered());
        let new = after.filter(|agent| agent.is_registered());
        self.follow_faults(old, new);
        self.follow_resources(old, new);
    }

    fn follow_faults(&mut self, old: Option<&Arc<Agent>>, new: Option<&Arc<Agent>>) {
        for fault in new.into_iter().flat_map(|agent| agent.spec.faults()) {
            *self.by_fault.entry(fault.to_owned()).or_default() += 1;
        }
        for fault in old.into_iter().flat_map(|agent| agent.spec.faults()) {
            *self.by_fault.entry(fault.to_owned()).or_default() -= 1;
        }
        self.by_fault.retain(|_, n_agents| *n_agents > 0);
    }

    fn follow_resources(&mut self, old: Option<&Arc<Agent>>, new: Option<&Arc<Agent>>) {
        let update_sum = |sum: &mut Quantities, resources_of: fn(&Agent) -> &Resources| {
            let old = old.map(|agent| resources_of(agent));
            let new = new.map(|agent| resources_of(agent));
            if old == new {
                return;
            }
            if let Some(added) = new {
                sum.add_resources(added);
            }
            if let Some(removed) = old {
                subtract_resources(sum, removed);
            }
        };
        update_sum(&mut self.total, |agent| &agent.total);
        update_sum(&mut self.used, |agent| &agent.allocated);
        update_sum(&mut self.offered, |agent| &agent.offered);
    }

    /// Counts an agent and its tasks as `state`, or not at all.
    fn move_to_state(&mut self, id: &AgentId, state: Option<AgentState>) {
        let old = self.by_id.get(id).copied();
        if old.map(|old| old.state) == state {
            return;
        }
        if let Some(old) = old {
            let count = self.by_state.entry(old.state).or_default();
            count.agents -= 1;
            count.tasks -= old.tasks;
        }
        match state {
            Some(state) => {
                let tasks = old.map_or(0, |old| old.tasks);
                let count = self.by_state.entry(state).or_default();
                count.agents += 1;
                count.tasks += tasks;
                self.by_id.insert(id.clone(), CountedAgent { state, tasks });
            }
            None => {
                self.by_id.remove(id);
            }
        }
    }

    /// Records since when an agent is unreachable, or that it no longer is.
    fn follow_unreachable(&mut self, agent: Difference<'_, Agent>) {
        let since = |agent: &Arc<Agent>| match agent.phase {
            AgentPhase::Unreachable { since, .. } => Some(since),
            AgentPhase::Registered | AgentPhase::Down { .. } => None,
        };
        let is_out_of_use = |it: Option<&Arc<Agent>>| {
            u64::from(
                it.is_some_and(|it| since(it).is_some() && (it.deactivated || it.is_going_down)),
            )
        };
        self.n_unreachable_out_of_use += is_out_of_use(agent.after);
        self.n_unreachable_out_of_use -= is_out_of_use(agent.before);
        let old = agent.before.and_then(since);
        let new = agent.after.and_then(since);
        if old != new
            && let Some(changed) = agent.before.or(agent.after)
        {
            match new {
                Some(since) => self.unreachable.insert(&changed.id, since),
                None => self.unreachable.remove(&changed.id),
            }
        }
    }

    /// Counts a task on its agent, unless that is gone.
    pub(crate) fn follow_task(&mut self, task: Difference<'_, Task>) {
        let agent_if_live = |task: Option<&Arc<Task>>| {
            let live = task.filter(|task| !task.is_terminal());
            live.map(|task| task.agent.clone())
        };
        let old = agent_if_live(task.before);
        let new = agent_if_live(task.after);
        if old == new {
            return;
        }
        for (agent, delta) in [(new, 1), (old, -1)] {
            let counted = agent.and_then(|agent| self.by_id.get_mut(&agent));
            if let Some(CountedAgent { state, tasks }) = counted {
                *tasks = tasks.saturating_add_signed(delta);
                let count = self.by_state.entry(*state).or_default();
                count.tasks = count.tasks.saturating_add_signed(delta);
            }
        }
    }
}
