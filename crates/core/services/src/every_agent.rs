//! Apps with `everyAgent`, which run one instance on each of their *target agents*: the agents that take new instances
//! and match the app's constraints.

mod fit;
mod gaps;

use std::collections::BTreeMap;

use imbl::OrdSet;
use regency_planner::Shape;
use regency_state::model::Agent;
use regency_types::AgentId;
use regency_workload::constraint::{ConstraintCounts, Host};

use crate::{AcceptedRoles, Catalog, Definition, Instance, Service, shape};

/// Whether an agent takes new instances.
pub(crate) fn takes_new_instances(agent: &Agent) -> bool {
    agent.is_active() && agent.evacuation.is_none()
}

impl Definition {
    /// Whether its constraints select a host.
    pub(crate) fn matches(&self, host: &Host) -> bool {
        let Ok(constraints) = self.constraints() else {
            return false;
        };
        // Only the host matters here, so the constraints are tested as for an app's first and only instance.
        let without_instances = ConstraintCounts::new(constraints, std::iter::empty());
        let n_wanted = 1;
        without_instances
            .first_violated_index(host, n_wanted)
            .is_none()
    }
}

impl Catalog {
    /// The agents that take new instances and match a definition.
    pub(crate) fn target_agents(&self, definition: &Definition) -> OrdSet<AgentId> {
        let is_selected = |id: &AgentId| {
            self.hosts
                .get(id)
                .is_some_and(|host| definition.matches(host))
        };
        let candidates = self
            .state
            .agents()
            .filter(|agent| takes_new_instances(agent));
        candidates
            .filter(|agent| is_selected(&agent.id))
            .map(|agent| agent.id.clone())
            .collect()
    }

    /// What an instance of each `everyAgent` app needs of its agent. A new agent gets those whose constraints it matches.
    #[must_use]
    pub fn every_agent_shapes(&self, default_roles: AcceptedRoles) -> Vec<Shape<'_>> {
        // While an upgrade waits, as at its canaries, the version in force is the old one, which may lack `everyAgent`.
        let definitions = self
            .every_agent_apps
            .iter()
            .filter_map(|id| self.service(id)?.version_in_force())
            .filter(|it| it.app.every_agent);
        definitions
            .map(|it| shape::ignoring_other_instances(self, it, default_roles))
            .collect()
    }
}

impl Service {
    pub(crate) fn is_on_every_agent(&self) -> bool {
        self.definition().is_some_and(|it| it.app.every_agent)
    }

    /// Whether its newest version has no target agent, while older instances serve on agents that are in use.
    pub(crate) fn would_stop_everywhere(&self) -> bool {
        let newest = self
            .definition()
            .filter(|it| it.app.every_agent && self.target_agents.is_empty());
        newest.is_some_and(|newest| {
            let mut old = self.instances().filter(|it| !it.runs_config_of(newest));
            old.any(|it| it.is_serving() && !it.is_on_draining_agent)
        })
    }

    /// Its instances that have not ended and are not unreachable.
    pub(crate) fn instances_by_agent(&self) -> BTreeMap<&AgentId, Vec<&Instance>> {
        let mut by_agent = BTreeMap::<_, Vec<_>>::new();
        for instance in self
            .instances
            .values()
            .filter(|it| it.is_live_and_reachable())
        {
            by_agent
                .entry(&instance.task.agent)
                .or_default()
                .push(&**instance);
        }
        by_agent
    }

    /// Whether exactly its target agents have instances.
    pub(crate) fn covers_its_agents(&self) -> bool {
        *self.cache.covers_its_agents.get_or_init(|| {
            self.instances_by_agent()
                .into_keys()
                .eq(&self.target_agents)
        })
    }
}
