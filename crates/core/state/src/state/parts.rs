//! Conversion of [`State`] to and from plain records, for snapshots.

use std::sync::Arc;

use imbl::OrdSet;
use regency_resources::{Resources, Shortage, Sign};
use regency_types::{AgentId, ClusterId, ClusterTime, FrameworkId, OfferId, WallTime};

use crate::command::{ReportStateHash, SetOwner};
use crate::model::{
    Agent, Ancestor, AuditRecord, Claim, CompletedFramework, ConsumedOffer, Document,
    FinishedOperation, Framework, InverseOffer, LeaderChange, MachineId, MaintenanceWindow, Offer,
    RoleConfig, Task, TermRecord,
};
use crate::state::{Counters, State};

/// The state as plain records, for the stored form. Everything that can be derived is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parts {
    /// See [`State::cluster`].
    pub cluster: Option<ClusterId>,
    /// See [`State::now`].
    pub now: ClusterTime,
    /// See [`State::wall`].
    pub wall: WallTime,
    /// See [`State::term`].
    pub term: Option<TermRecord>,
    /// See [`State::counters`].
    pub counters: Counters,
    /// All agents. `total`, `allocated`, `offered`, `tasks`, `offers` and `inverse_offers` are ignored
    /// and derived again.
    pub agents: Vec<Agent>,
    /// All frameworks. `tasks`, `offers`, `inverse_offers` and `n_unacked` are ignored and derived again.
    pub frameworks: Vec<Framework>,
    /// Frameworks that ended, oldest first.
    pub completed: Vec<CompletedFramework>,
    /// All tasks that are not completed.
    pub tasks: Vec<Task>,
    /// All outstanding offers.
    pub offers: Vec<Offer>,
    /// All outstanding inverse offers.
    pub inverse_offers: Vec<InverseOffer>,
    /// The maintenance schedule.
    pub windows: Vec<MaintenanceWindow>,
    /// The scheduled machines that are down.
    pub down_machines: Vec<MachineId>,
    /// Agents marked gone, and when.
    pub gone: Vec<(AgentId, ClusterTime)>,
    /// Consumed offers that are remembered.
    pub consumed: Vec<(OfferId, ConsumedOffer)>,
    /// Operations that are not acknowledged.
    pub operations: Vec<FinishedOperation>,
    /// Roles with a quota, a weight or a pool policy.
    pub roles: Vec<RoleConfig>,
    /// The state hashes that masters reported.
    pub hashes: Vec<ReportStateHash>,
    /// The feature level. It starts at 1; the state stores it minus 1, as `levels_raised`.
    pub feature_level: u32,
    /// Clusters whose state this was, the oldest first.
    pub ancestors: Vec<Ancestor>,
    /// Changes of leader, in the order of their terms.
    pub leader_changes: Vec<LeaderChange>,
    /// Changes by operators, the oldest first.
    pub audit_trail: Vec<AuditRecord>,
    /// The principals that first authenticated for agents and frameworks.
    pub owners: Vec<SetOwner>,
    /// All documents: the values under keys in which apps, jobs and others are stored.
    pub documents: Vec<Document>,
    /// See [`State::documents_version`].
    pub documents_version: u64,
    /// All claims: resources on agents that are kept for waiting work.
    pub claims: Vec<Claim>,
}

/// The reason for which parts do not form a valid state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PartsError {
    /// A record names another one that is not there.
    #[error("{what} names {missing}, which is not there")]
    Dangling {
        /// The record.
        what: String,
        /// The missing record that it refers to.
        missing: String,
    },
    /// An agent's checkpointed resources do not fit into the resources that it has.
    #[error("agent {agent}: {shortage}")]
    Checkpointed {
        /// The agent.
        agent: AgentId,
        /// The missing resources.
        shortage: Shortage,
    },
}

impl State {
    /// Builds the state from these records, and rebuilds every index.
    ///
    /// # Errors
    /// If a record refers to another one that is not among them.
    pub fn from_parts(parts: Parts) -> Result<Self, PartsError> {
        let mut state = Self {
            cluster: parts.cluster,
            now: parts.now,
            wall: parts.wall,
            term: parts.term,
            counters: parts.counters,
            completed_frameworks: parts.completed.into_iter().map(Arc::new).collect(),
            consumed_offers: parts.consumed.into_iter().collect(),
            role_configs: parts
                .roles
                .into_iter()
                .map(|config| (config.role.clone(), Arc::new(config)))
                .collect(),
            gone_agents: parts.gone.into_iter().collect(),
            state_hashes: parts
                .hashes
                .into_iter()
                .map(|h| ((h.index, h.schema, h.node), h.digest))
                .collect(),
            levels_raised: parts.feature_level.saturating_sub(1),
            ancestors: parts.ancestors.into_iter().collect(),
            leader_changes: parts.leader_changes.into_iter().collect(),
            audit_trail: parts.audit_trail.into_iter().map(Arc::new).collect(),
            owners: parts
                .owners
                .into_iter()
                .map(|owner| (owner.owned, owner.principal))
                .collect(),
            documents_version: parts.documents_version,
            documents_bytes: parts.documents.iter().map(Document::bytes).sum(),
            documents: parts
                .documents
                .into_iter()
                .map(|d| (d.key.clone(), Arc::new(d)))
                .collect(),
            claims: parts
                .claims
                .into_iter()
                .map(|it| (it.owner.clone(), Arc::new(it)))
                .collect(),
            ..Self::default()
        };
        // Agents and frameworks come first: inserting tasks and offers fills in their derived fields.
        for agent in parts.agents {
            state.insert_agent(agent_without_tasks_and_offers(agent)?);
        }
        for framework in parts.frameworks {
            state.load_framework(framework);
        }
        for task in parts.tasks {
            state.index_task(&task)?;
            state.store_task_record(task);
        }
        for operation in parts.operations {
            state.load_operation(operation)?;
        }
        for offer in parts.offers {
            state.check_offer_references(offer.id, &offer.agent, &offer.framework)?;
            state.insert_offer(offer);
        }
        for offer in parts.inverse_offers {
            state.check_offer_references(offer.id, &offer.agent, &offer.framework)?;
            state.insert_inverse_offer(offer);
        }
        state.load_maintenance(parts.windows, parts.down_machines)?;
        Ok(state)
    }

    /// Inserts a framework with its derived fields reset.
    fn load_framework(&mut self, mut framework: Framework) {
        framework.tasks = OrdSet::new();
        framework.offers = OrdSet::new();
        framework.inverse_offers = OrdSet::new();
        framework.n_unacked = 0;
        self.frameworks
            .insert(framework.id.clone(), Arc::new(framework));
    }

    fn load_operation(&mut self, operation: FinishedOperation) -> Result<(), PartsError> {
        if !self.frameworks.contains_key(&operation.key.framework) {
            return Err(PartsError::Dangling {
                what: format!("operation {}", operation.key),
                missing: format!("framework {}", operation.key.framework),
            });
        }
        self.operations
            .insert(operation.key.clone(), Arc::new(operation));
        Ok(())
    }

    fn load_maintenance(
        &mut self,
        windows: Vec<MaintenanceWindow>,
        down_machines: Vec<MachineId>,
    ) -> Result<(), PartsError> {
        let down: OrdSet<MachineId> = down_machines.into_iter().collect();
        self.set_maintenance_windows(windows.into(), |name| down.contains(name));
        if let Some(name) = down
            .iter()
            .find(|name| !self.scheduled_machines.contains_key(*name))
        {
            return Err(PartsError::Dangling {
                what: "the list of machines that are down".to_owned(),
                missing: format!("machine {name}"),
            });
        }
        Ok(())
    }

    /// Checks that the agent and the framework of an offer exist.
    fn check_offer_references(
        &self,
        offer: OfferId,
        agent: &AgentId,
        framework: &FrameworkId,
    ) -> Result<(), PartsError> {
        let dangling = |missing: String| PartsError::Dangling {
            what: format!("offer {}", offer.0),
            missing,
        };
        if !self.agents.contains_key(agent) {
            return Err(dangling(format!("agent {agent}")));
        }
        if !self.frameworks.contains_key(framework) {
            return Err(dangling(format!("framework {framework}")));
        }
        Ok(())
    }

    /// Adds a task to the derived fields of its agent and its framework, and to the indexes of the state.
    fn index_task(&mut self, task: &Task) -> Result<(), PartsError> {
        // A task that waits for the acknowledgement of its end may outlive its agent.
        if let Some(agent) = self.agent_mut(&task.agent) {
            agent.tasks.insert(task.key.clone());
            if !task.is_terminal() {
                agent.allocated += &task.resources;
            }
        } else if !task.is_terminal() {
            return Err(PartsError::Dangling {
                what: format!("task {}", task.key),
                missing: format!("agent {}", task.agent),
            });
        }
        let Some(framework) = self.framework_mut(&task.key.framework) else {
            return Err(PartsError::Dangling {
                what: format!("task {}", task.key),
                missing: format!("framework {}", task.key.framework),
            });
        };
        framework.tasks.insert(task.key.task.clone());
        framework.n_unacked += u64::from(task.unacked.is_some());
        if task.is_charged() {
            self.indexes.count_task(Sign::Plus, task);
        }
        Ok(())
    }

    /// The records this state is made of, each kind in the order of its ids.
    #[must_use]
    pub fn to_parts(&self) -> Parts {
        Parts {
            cluster: self.cluster,
            now: self.now,
            wall: self.wall,
            term: self.term.clone(),
            counters: self.counters,
            agents: self.agents.values().map(|a| Agent::clone(a)).collect(),
            frameworks: self
                .frameworks
                .values()
                .map(|f| Framework::clone(f))
                .collect(),
            completed: self
                .completed_frameworks
                .iter()
                .map(|c| CompletedFramework::clone(c))
                .collect(),
            tasks: self.tasks.values().map(|t| Task::clone(t)).collect(),
            offers: self.offers.values().map(|o| Offer::clone(o)).collect(),
            inverse_offers: self
                .inverse_offers
                .values()
                .map(|o| InverseOffer::clone(o))
                .collect(),
            windows: self.maintenance_windows.iter().cloned().collect(),
            down_machines: self
                .scheduled_machines
                .iter()
                .filter(|(_, machine)| machine.down)
                .map(|(name, _)| name.clone())
                .collect(),
            gone: self
                .gone_agents()
                .map(|(id, at)| (id.clone(), at))
                .collect(),
            consumed: self
                .consumed_offers
                .iter()
                .map(|(id, c)| (*id, c.clone()))
                .collect(),
            operations: self
                .operations
                .values()
                .map(|o| FinishedOperation::clone(o))
                .collect(),
            roles: self
                .role_configs
                .values()
                .map(|c| RoleConfig::clone(c))
                .collect(),
            hashes: self.state_hashes().collect(),
            feature_level: self.feature_level(),
            ancestors: self.ancestors.iter().cloned().collect(),
            leader_changes: self.leader_changes.iter().cloned().collect(),
            audit_trail: self.audit_trail().map(|r| AuditRecord::clone(r)).collect(),
            owners: self
                .owners
                .clone()
                .into_iter()
                .map(|(owned, principal)| SetOwner { owned, principal })
                .collect(),
            // The empty prefix selects all.
            documents: self.documents("").map(|d| Document::clone(d)).collect(),
            documents_version: self.documents_version,
            claims: self.claims().map(|it| Claim::clone(it)).collect(),
        }
    }
}

/// Resets the derived fields of an agent. Its total includes its checkpointed reservations and volumes.
fn agent_without_tasks_and_offers(mut agent: Agent) -> Result<Agent, PartsError> {
    agent.total = agent
        .spec
        .total
        .with_checkpointed(&agent.checkpointed)
        .map_err(|shortage| PartsError::Checkpointed {
            agent: agent.id.clone(),
            shortage,
        })?;
    agent.allocated = agent.executors.values().map(|e| &e.resources).sum();
    agent.offered = Resources::default();
    agent.tasks = OrdSet::new();
    agent.offers = OrdSet::new();
    agent.inverse_offers = OrdSet::new();
    Ok(agent)
}
