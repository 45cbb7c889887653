//! A cache of the agents that each framework's offer constraints exclude, kept between allocations. Patterns are
//! compiled and matched again only when the description of a framework or an agent changes.
//!
//! An agent's *facts* are the properties that constraints are matched against. The *view* is the allocator's input.

use std::collections::BTreeMap;

use bytes::Bytes;
use regency_allocator::constraints::AgentFacts;
use regency_allocator::{AgentView, ClusterView, FrameworkView};
use regency_state::State;
use regency_state::model::Framework;
use regency_types::{AgentId, FrameworkId};

use crate::convert::offer_constraints::{self, ExcludedAgents};

/// The excluded agents of all frameworks, with the inputs that they were computed from.
#[derive(Debug, Default)]
pub(crate) struct ExclusionCache {
    /// The state of the previous allocation; empty while no framework has constraints.
    state: State,
    agents: BTreeMap<AgentId, AgentFacts>,
    frameworks: BTreeMap<FrameworkId, FrameworkExclusions>,
}

#[derive(Debug)]
struct FrameworkExclusions {
    /// The number of times that the framework had updated its description when `excluded` was computed.
    description_version: u64,
    constraints: Bytes,
    excluded: ExcludedAgents,
}

impl ExclusionCache {
    /// Records in a view of this state which agents are excluded from which roles.
    pub(crate) fn apply_to(&mut self, state: &State, view: &mut ClusterView) {
        let is_constrained = |framework: &Framework| !framework.spec.offer_constraints.is_empty();
        if !state
            .frameworks()
            .any(|framework| is_constrained(framework))
        {
            *self = Self::default();
            return;
        }
        let changed_agents = self.update_agent_facts(state);
        let mut previous_entries = std::mem::take(&mut self.frameworks);
        // The view lists the frameworks in the order of the state.
        for (framework, framework_view) in state.frameworks().zip(&mut view.frameworks) {
            if !is_constrained(framework) {
                continue;
            }
            let exclusions = match previous_entries.remove(&framework.id) {
                Some(cache_entry) if cache_entry.is_current_for(framework) => {
                    self.reevaluate(cache_entry, framework, &changed_agents)
                }
                _ => FrameworkExclusions {
                    description_version: framework.description_version,
                    constraints: framework.spec.offer_constraints.clone(),
                    excluded: compute_excluded(framework, self.agents.iter()),
                },
            };
            exclusions.record_in_view(framework_view, &view.agents);
            self.frameworks.insert(framework.id.clone(), exclusions);
        }
    }

    /// Updates the cached agent facts. Returns the agents that were added, removed or changed.
    fn update_agent_facts(&mut self, state: &State) -> Vec<AgentId> {
        let previous_state = std::mem::replace(&mut self.state, state.clone());
        let mut changed_agents = Vec::new();
        for agent in state.agents_since(&previous_state) {
            let old = agent.before.filter(|it| it.is_registered());
            let new = agent.after.filter(|it| it.is_registered());
            let added_or_changed = new.filter(|new| old.is_none_or(|old| old.spec != new.spec));
            if let Some(new) = added_or_changed {
                self.agents
                    .insert(new.id.clone(), offer_constraints::facts(new));
                changed_agents.push(new.id.clone());
            } else if let (Some(old), None) = (old, new) {
                self.agents.remove(&old.id);
                changed_agents.push(old.id.clone());
            }
        }
        changed_agents
    }

    /// Evaluates a framework's constraints again, for the changed agents only.
    fn reevaluate(
        &self,
        mut cache_entry: FrameworkExclusions,
        framework: &Framework,
        changed_agents: &[AgentId],
    ) -> FrameworkExclusions {
        if changed_agents.is_empty() {
            return cache_entry;
        }
        let agents = changed_agents
            .iter()
            .filter_map(|id| self.agents.get_key_value(id));
        // Every constrained role has an entry here, even if it excludes none of these agents. So the loop also clears
        // the exclusions that no longer apply.
        for (role, now_excluded) in compute_excluded(framework, agents) {
            let excluded = cache_entry.excluded.entry(role).or_default();
            for id in changed_agents {
                excluded.remove(id);
            }
            excluded.extend(now_excluded);
        }
        cache_entry
    }
}

impl FrameworkExclusions {
    fn record_in_view(&self, framework_view: &mut FrameworkView, agents: &[AgentView]) {
        for role in &mut framework_view.roles {
            if let Some(excluded) = self.excluded.get(&role.role) {
                let agents = agents.iter().map(|agent| &agent.id);
                role.excluded_agents = agents
                    .filter(|id| excluded.contains(*id))
                    .cloned()
                    .collect();
            }
        }
    }

    fn is_current_for(&self, framework: &Framework) -> bool {
        self.description_version == framework.description_version
            && self.constraints == framework.spec.offer_constraints
    }
}

fn compute_excluded<'a>(
    framework: &Framework,
    agents: impl Iterator<Item = (&'a AgentId, &'a AgentFacts)> + Clone,
) -> ExcludedAgents {
    match offer_constraints::for_framework(&framework.spec) {
        Ok(constraints) => {
            offer_constraints::excluded_agents(&framework.spec, &constraints, agents)
        }
        Err(error) => {
            // Another master accepted these constraints. Exclude all agents: no offers are better than wrong ones.
            tracing::error!(framework_id = %framework.id, %error, "cannot parse offer constraints");
            let all = || agents.clone().map(|(id, _)| id.clone()).collect();
            let roles = framework.spec.roles.iter();
            roles.map(|role| (role.clone(), all())).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_state::model::{Capabilities, FrameworkSpec};
    use std::collections::BTreeSet;

    /// Constraints that want offers of agents with this host name only.
    fn only(hostname: &str) -> String {
        format!(
            r#"{{"role_constraints":{{"eng":{{"groups":[{{"attribute_constraints":[{{
                "selector":{{"pseudoattribute_type":"HOSTNAME"}},
                "predicate":{{"text_equals":{{"value":"{hostname}"}}}}}}]}}]}}}}}}"#
        )
    }

    /// The agents that the framework would be offered nothing of.
    fn excluded(
        exclusions: &mut ExclusionCache,
        cluster: &Cluster,
        framework: &FrameworkId,
    ) -> BTreeSet<AgentId> {
        let agents = cluster.state.agents().map(|a| a.id.clone()).collect();
        let frameworks = BTreeSet::from([framework.clone()]);
        let mut view = super::super::allocation::view(&cluster.state, &agents, &frameworks, None);
        exclusions.apply_to(&cluster.state, &mut view);
        view.frameworks[0].roles[0].excluded_agents.clone()
    }

    #[test]
    fn changes_of_frameworks_and_agents_take_effect_immediately() {
        let mut cluster = Cluster::new();
        let one = cluster.agent(1, "cpus:1");
        let two = cluster.agent(2, "cpus:1");
        let hostname = |cluster: &Cluster, id: &AgentId| {
            cluster
                .state
                .agent(id)
                .expect("known")
                .spec
                .hostname
                .clone()
        };
        assert_ne!(hostname(&cluster, &one), hostname(&cluster, &two));
        let framework = cluster.subscribe("eng", Capabilities::default());
        let mut exclusions = ExclusionCache::default();
        assert!(excluded(&mut exclusions, &cluster, &framework).is_empty());
        for (wanted, other) in [(&one, &two), (&two, &one)] {
            let wanted = hostname(&cluster, wanted);
            cluster.constrain(&framework, &only(&wanted));
            let not_wanted = BTreeSet::from([other.clone()]);
            // The second look is answered from memory.
            for _ in 0..2 {
                assert_eq!(excluded(&mut exclusions, &cluster, &framework), not_wanted);
            }
        }
        let three = cluster.agent(3, "cpus:1");
        assert_eq!(
            excluded(&mut exclusions, &cluster, &framework),
            BTreeSet::from([one, three])
        );
        cluster.constrain(&framework, "{}");
        assert!(excluded(&mut exclusions, &cluster, &framework).is_empty());
    }

    #[test]
    fn constraints_that_cannot_be_read_exclude_all() {
        let mut cluster = Cluster::new();
        let one = cluster.agent(1, "cpus:1");
        let framework = cluster.subscribe("eng", Capabilities::default());
        let spec = FrameworkSpec {
            offer_constraints: Bytes::from_static(b"\xff"),
            ..cluster
                .state
                .framework(&framework)
                .expect("known")
                .spec
                .clone()
        };
        cluster.update(&framework, spec);
        let mut exclusions = ExclusionCache::default();
        assert_eq!(
            excluded(&mut exclusions, &cluster, &framework),
            BTreeSet::from([one])
        );
    }
}
