//! JSON of `/allocator/offer_constraints_debug`: the agents that each framework's offer constraints exclude.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::AgentId;
use serde::Serialize;

use crate::convert::offer_constraints::{
    excluded_agents, facts_of_registered_agents, for_framework,
};
use crate::query::View;

#[derive(Serialize)]
struct ConstraintsDebugJson<'a> {
    frameworks: BTreeMap<&'a str, FrameworkJson>,
}

#[derive(Serialize)]
struct FrameworkJson {
    roles: BTreeMap<String, RoleJson>,
}

#[derive(Serialize)]
struct RoleJson {
    excluded_agents: Vec<String>,
}

/// All frameworks, with those of their roles that have constraints.
pub fn offer_constraints_debug<'a>(view: &View<'a>) -> impl Serialize + 'a {
    let facts = facts_of_registered_agents(view.state);
    let agents = || facts.iter().map(|(id, facts)| (id, facts));
    let frameworks = view.state.frameworks().map(|framework| {
        let exclusions = match for_framework(&framework.spec) {
            Ok(constraints) => excluded_agents(&framework.spec, &constraints, agents()),
            // Unreadable constraints exclude all agents, as in the allocator.
            Err(_) => {
                let all_agents: BTreeSet<AgentId> = agents().map(|(id, _)| id.clone()).collect();
                let roles = framework.spec.roles.iter();
                roles
                    .map(|role| (role.clone(), all_agents.clone()))
                    .collect()
            }
        };
        let roles = exclusions.into_iter().map(|(role, agents)| {
            let excluded_agents = agents.iter().map(ToString::to_string).collect();
            (role, RoleJson { excluded_agents })
        });
        let roles = roles.collect();
        (framework.id.as_str(), FrameworkJson { roles })
    });
    ConstraintsDebugJson {
        frameworks: frameworks.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::LocalState;
    use crate::query::fixture::{Cluster, identity};
    use regency_state::model::Capabilities;

    #[test]
    fn the_agents_excluded_are_listed_by_framework_and_role() {
        let mut cluster = Cluster::new();
        cluster.agent(1, "cpus:1");
        let two = cluster.agent(2, "cpus:1");
        let framework = cluster.subscribe("eng", Capabilities::default());
        cluster.constrain(
            &framework,
            r#"{"role_constraints":{"eng":{"groups":[{"attribute_constraints":[{
                "selector":{"pseudoattribute_type":"HOSTNAME"},
                "predicate":{"text_equals":{"value":"agent1.example"}}}]}]}}}"#,
        );
        let local = LocalState::default();
        let identity = identity();
        let view = View {
            state: &cluster.state,
            local: &local,
            identity: &identity,
        };
        let json = serde_json::to_value(offer_constraints_debug(&view)).expect("it is JSON");
        let expected = serde_json::json!({"frameworks": {framework.as_str(): {"roles": {
            "eng": {"excluded_agents": [two.as_str()]}}}}});
        assert_eq!(json, expected);
    }
}
