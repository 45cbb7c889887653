//! Accessors of [`State`] for agents and their executors, and the primitives that keep their indexes consistent.

use std::sync::Arc;

use regency_resources::{Resources, Sign};
use regency_types::{AgentEpoch, AgentId, ClusterTime, FrameworkId};

use crate::bounds;
use crate::model::{Agent, Executor, ExecutorKey};
use crate::state::State;

impl State {
    /// One agent.
    #[must_use]
    pub fn agent(&self, id: &AgentId) -> Option<&Arc<Agent>> {
        self.agents.get(id)
    }

    /// The agent with this *epoch*, the identity of the directory in which an agent keeps its checkpoints.
    #[must_use]
    pub fn agent_of_epoch(&self, epoch: AgentEpoch) -> Option<&Arc<Agent>> {
        self.agents.get(self.agents_by_epoch.get(&epoch)?)
    }

    /// All agents, in the order of their ids.
    pub fn agents(&self) -> impl DoubleEndedIterator<Item = &Arc<Agent>> {
        self.agents.values()
    }

    /// The number of agents.
    #[must_use]
    pub fn n_agents(&self) -> usize {
        self.agents.len()
    }

    /// The agents with this address, in the order of their ids.
    pub fn agents_at(&self, address: &str) -> impl Iterator<Item = &Arc<Agent>> {
        let ids = self.indexes.agents_at(address).iter();
        ids.filter_map(|id| self.agents.get(id))
    }

    /// The executors of a framework, in the order of their agents.
    pub fn executors_of<'a>(
        &'a self,
        framework: &'a FrameworkId,
    ) -> impl Iterator<Item = (&'a AgentId, &'a Arc<Executor>)> {
        let agents = self.indexes.executor_agents(framework);
        let agents = agents.filter_map(|id| self.agents.get(id));
        agents.flat_map(move |agent| {
            let executors = agent.executors.values();
            let own = executors.filter(move |e| e.key.framework == *framework);
            own.map(move |executor| (&agent.id, executor))
        })
    }

    /// Whether an operator marked this agent gone, as far as that is remembered.
    #[must_use]
    pub fn is_gone(&self, id: &AgentId) -> bool {
        self.gone_agents.contains_key(id)
    }

    /// Agents that were marked gone, and when; bounded.
    pub fn gone_agents(&self) -> impl DoubleEndedIterator<Item = (&AgentId, ClusterTime)> {
        self.gone_agents.iter().map(|(id, at)| (id, *at))
    }

    /// Returns the number of retained gone agents.
    #[must_use]
    pub fn n_gone_agents(&self) -> usize {
        self.gone_agents.len()
    }

    /// Gives access to an agent without updating the indexes. Use `update_agent` to change its address, total or
    /// phase.
    pub(crate) fn agent_mut(&mut self, id: &AgentId) -> Option<&mut Agent> {
        self.agents.get_mut(id).map(Arc::make_mut)
    }

    /// Changes what the indexes count of an agent: its address, total or phase.
    pub(crate) fn update_agent<T>(
        &mut self,
        id: &AgentId,
        change: impl FnOnce(&mut Agent) -> T,
    ) -> Option<T> {
        let stored = self.agents.get_mut(id)?;
        let before = Arc::clone(stored);
        let agent = Arc::make_mut(stored);
        let result = change(agent);
        self.indexes.replace_agent(&before, agent);
        Some(result)
    }

    /// Puts an executor that is not there yet on an agent.
    pub(crate) fn insert_executor(&mut self, agent: &AgentId, executor: Executor) {
        if let Some(agent) = self.agents.get_mut(agent).map(Arc::make_mut) {
            self.indexes.count_executor(Sign::Plus, agent, &executor);
            agent.allocated += &executor.resources;
            let key = executor.key.clone();
            agent.executors.insert(key, Arc::new(executor));
        }
    }

    /// Takes an executor off its agent, without freeing its resources.
    pub(crate) fn remove_executor(
        &mut self,
        agent: &AgentId,
        key: &ExecutorKey,
    ) -> Option<Arc<Executor>> {
        let agent = Arc::make_mut(self.agents.get_mut(agent)?);
        let executor = agent.executors.remove(key)?;
        self.indexes.count_executor(Sign::Minus, agent, &executor);
        Some(executor)
    }

    pub(crate) fn insert_agent(&mut self, agent: Agent) {
        self.indexes.count_agent(Sign::Plus, &agent);
        self.agents_by_epoch.insert(agent.epoch, agent.id.clone());
        self.agents.insert(agent.id.clone(), Arc::new(agent));
    }

    pub(crate) fn remove_agent(&mut self, id: &AgentId) {
        if let Some(agent) = self.agents.remove(id) {
            self.indexes.count_agent(Sign::Minus, &agent);
            self.agents_by_epoch.remove(&agent.epoch);
        }
    }

    /// Subtracts the resources of an ended task or executor from those allocated on its agent.
    pub(crate) fn free_allocated(&mut self, agent: &AgentId, resources: &Resources) {
        if let Some(agent) = self.agent_mut(agent) {
            agent.allocated = agent
                .allocated
                .checked_sub(resources)
                .expect("what is allocated on an agent contains all that runs there");
        }
    }

    /// Records that an agent is permanently gone. Beyond the bound, the oldest record is dropped.
    pub(crate) fn record_gone_agent(&mut self, id: AgentId) {
        self.gone_agents.insert(id, self.now);
        if self.gone_agents.len() > bounds::GONE_AGENTS_MAX {
            let first = self.gone_agents.iter().min_by_key(|(_, at)| **at);
            if let Some(first) = first.map(|(id, _)| id.clone()) {
                self.gone_agents.remove(&first);
            }
        }
    }
}
