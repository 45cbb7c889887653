//! Conversion of offer constraints from the scheduler API to the allocator's types, and the agents that they exclude.
//!
//! With *offer constraints*, a framework limits the agents that are offered to one of its roles. Each constraint has a
//! *selector*, which names a property of an agent, and a *predicate* on its value. An agent is admitted if it meets all
//! constraints of at least one *group*.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use regency_allocator::constraints::{
    AgentFacts, AttributeConstraint, Pattern, PatternError, PatternLimits, Predicate,
    RoleConstraints, Selector,
};
use regency_state::State;
use regency_state::model::{Agent, FrameworkSpec};
use regency_types::AgentId;
use regency_wire::v1::scheduler::attribute_constraint::predicate::Predicate as WirePredicate;
use regency_wire::v1::scheduler::attribute_constraint::selector::{
    PseudoattributeType, Selector as WireSelector,
};
use regency_wire::v1::scheduler::{self, OfferConstraints};
use regency_wire::v1::{Attribute, DomainInfo, value};

/// Most bytes of a framework's constraints in protobuf: they are in its record, in every entry that
/// describes it and in every snapshot.
pub(crate) const BYTES_MAX: usize = 256 * 1024;

/// Constraints by role.
pub(crate) type ConstraintsByRole = BTreeMap<String, RoleConstraints>;
/// Excluded agents by role; a role without constraints is absent.
pub(crate) type ExcludedAgents = BTreeMap<String, BTreeSet<AgentId>>;

/// The reason why offer constraints are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConstraintsError {
    #[error("Offer constraints have {0} bytes, more than {BYTES_MAX}")]
    TooLarge(usize),
    #[error("Offer constraints for role '{role}' are not valid: {reason}")]
    Role {
        role: String,
        reason: RoleConstraintsError,
    },
}

/// A defect in the constraints for one role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RoleConstraintsError {
    #[error("'groups' is empty")]
    NoGroups,
    #[error("'attribute_constraints' of a group is empty")]
    EmptyGroup,
    #[error("'selector' of a constraint names nothing that is known")]
    Selector,
    #[error("'predicate' of a constraint names nothing that is known")]
    Predicate,
    #[error(transparent)]
    Pattern(#[from] PatternError),
}

/// Compiles the constraints of all roles, including roles that the framework does not have.
pub(crate) fn compile(
    constraints: &OfferConstraints,
    limits: PatternLimits,
) -> Result<ConstraintsByRole, ConstraintsError> {
    let size = constraints.encoded_len();
    if size > BYTES_MAX {
        return Err(ConstraintsError::TooLarge(size));
    }
    let mut by_role = ConstraintsByRole::new();
    for (role, constraints) in &constraints.role_constraints {
        let compiled =
            compile_role(constraints, limits).map_err(|reason| ConstraintsError::Role {
                role: role.clone(),
                reason,
            })?;
        by_role.insert(role.clone(), compiled);
    }
    Ok(by_role)
}

fn compile_role(
    constraints: &scheduler::offer_constraints::RoleConstraints,
    limits: PatternLimits,
) -> Result<RoleConstraints, RoleConstraintsError> {
    if constraints.groups.is_empty() {
        return Err(RoleConstraintsError::NoGroups);
    }
    let group = |group: &scheduler::offer_constraints::role_constraints::Group| {
        if group.attribute_constraints.is_empty() {
            return Err(RoleConstraintsError::EmptyGroup);
        }
        let constraints = group.attribute_constraints.iter();
        constraints
            .map(|constraint| compile_attribute(constraint, limits))
            .collect()
    };
    let groups = constraints
        .groups
        .iter()
        .map(group)
        .collect::<Result<_, _>>()?;
    Ok(RoleConstraints { groups })
}

fn compile_attribute(
    constraint: &scheduler::AttributeConstraint,
    limits: PatternLimits,
) -> Result<AttributeConstraint, RoleConstraintsError> {
    let selector = match &constraint.selector.selector {
        Some(WireSelector::AttributeName(name)) => Selector::Attribute(name.clone()),
        Some(WireSelector::PseudoattributeType(number)) => {
            match PseudoattributeType::try_from(*number) {
                Ok(PseudoattributeType::Hostname) => Selector::Hostname,
                Ok(PseudoattributeType::Region) => Selector::Region,
                Ok(PseudoattributeType::Zone) => Selector::Zone,
                Ok(PseudoattributeType::Unknown) | Err(_) => {
                    return Err(RoleConstraintsError::Selector);
                }
            }
        }
        None => return Err(RoleConstraintsError::Selector),
    };
    let predicate = match &constraint.predicate.predicate {
        Some(WirePredicate::Exists(_)) => Predicate::Exists,
        Some(WirePredicate::NotExists(_)) => Predicate::NotExists,
        Some(WirePredicate::TextEquals(p)) => Predicate::TextEquals(p.value.clone()),
        Some(WirePredicate::TextNotEquals(p)) => Predicate::TextNotEquals(p.value.clone()),
        Some(WirePredicate::TextMatches(p)) => {
            Predicate::TextMatches(Pattern::new(&p.regex, limits)?)
        }
        Some(WirePredicate::TextNotMatches(p)) => {
            Predicate::TextNotMatches(Pattern::new(&p.regex, limits)?)
        }
        None => return Err(RoleConstraintsError::Predicate),
    };
    Ok(AttributeConstraint {
        selector,
        predicate,
    })
}

/// The stored constraints of a framework. They stay in force even if the masters have lower limits now.
pub(crate) fn for_framework(spec: &FrameworkSpec) -> anyhow::Result<ConstraintsByRole> {
    let constraints = OfferConstraints::decode(spec.offer_constraints.clone())?;
    Ok(compile(&constraints, PatternLimits::NONE)?)
}

/// The fields of an `AgentInfo` that constraints refer to.
#[derive(prost::Message)]
struct AgentPlacement {
    #[prost(message, repeated, tag = "5")]
    attributes: Vec<Attribute>,
    #[prost(message, optional, tag = "10")]
    domain: Option<DomainInfo>,
}

/// The properties of an agent that constraints can test.
pub(crate) fn facts(agent: &Agent) -> AgentFacts {
    let description = AgentPlacement::decode(agent.spec.info.clone()).unwrap_or_default();
    let fault_domain = description.domain.and_then(|domain| domain.fault_domain);
    let (region, zone) = fault_domain.map_or((None, None), |fault_domain| {
        (Some(fault_domain.region.name), Some(fault_domain.zone.name))
    });
    let text = |attribute: Attribute| {
        let is_text = attribute.r#type == value::Type::Text as i32;
        let text = attribute.text.filter(|_| is_text).map(|text| text.value);
        (attribute.name, text)
    };
    AgentFacts {
        hostname: agent.spec.hostname.clone(),
        region,
        zone,
        attributes: description.attributes.into_iter().map(text).collect(),
    }
}

/// The agents that a framework's constraints exclude, by role that it has.
pub(crate) fn excluded_agents<'a>(
    spec: &FrameworkSpec,
    constraints: &ConstraintsByRole,
    agents: impl Iterator<Item = (&'a AgentId, &'a AgentFacts)> + Clone,
) -> ExcludedAgents {
    constraints
        .iter()
        .filter(|(role, _)| spec.roles.contains(*role))
        .map(|(role, constraints)| {
            let excluded = agents
                .clone()
                .filter(|(_, facts)| !constraints.admit(facts))
                .map(|(id, _)| id.clone())
                .collect();
            (role.clone(), excluded)
        })
        .collect()
}

/// Returns the properties that constraints can test, for each registered agent.
pub(crate) fn facts_of_registered_agents(state: &State) -> Vec<(AgentId, AgentFacts)> {
    let agents = state.agents().filter(|agent| agent.is_registered());
    agents
        .map(|agent| (agent.id.clone(), facts(agent)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;

    const LIMITS: PatternLimits = PatternLimits {
        max_mem: 4096,
        max_program_size: 100,
    };

    fn read(json: &str) -> OfferConstraints {
        regency_wire::json::from_slice(json.as_bytes()).expect("the message reads")
    }

    fn error(role_constraints: &str) -> String {
        let json = format!(r#"{{"role_constraints":{{"eng":{role_constraints}}}}}"#);
        compile(&read(&json), LIMITS)
            .expect_err("it is refused")
            .to_string()
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let within = |text: &str| format!("Offer constraints for role 'eng' are not valid: {text}");
        let constraint = |selector: &str, predicate: &str| {
            format!(
                r#"{{"groups":[{{"attribute_constraints":[{{"selector":{selector},"predicate":{predicate}}}]}}]}}"#
            )
        };
        assert_eq!(error("{}"), within("'groups' is empty"));
        assert_eq!(
            error(r#"{"groups":[{}]}"#),
            within("'attribute_constraints' of a group is empty")
        );
        for selector in ["{}", r#"{"pseudoattribute_type":"UNKNOWN"}"#] {
            assert_eq!(
                error(&constraint(selector, r#"{"exists":{}}"#)),
                within("'selector' of a constraint names nothing that is known")
            );
        }
        let rack = r#"{"attribute_name":"rack"}"#;
        assert_eq!(
            error(&constraint(rack, "{}")),
            within("'predicate' of a constraint names nothing that is known")
        );
        let regex = |regex: &str| {
            constraint(
                rack,
                &format!(r#"{{"text_matches":{{"regex":"{regex}"}}}}"#),
            )
        };
        assert!(error(&regex("(")).contains("'(' cannot be read"));
        assert!(error(&regex("a{101}")).contains("too complex"));
        let large = read(&format!(
            r#"{{"role_constraints":{{"{}":{{}}}}}}"#,
            "r".repeat(BYTES_MAX)
        ));
        assert!(matches!(
            compile(&large, LIMITS),
            Err(ConstraintsError::TooLarge(_))
        ));
    }

    #[test]
    fn facts_are_read_from_the_agent_info() {
        let mut cluster = Cluster::new();
        let id = cluster.agent(1, "cpus:2;mem:64");
        let mut agent = cluster.state.agent(&id).expect("an agent").as_ref().clone();
        let domain = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"z1"}}}"#;
        let attribute = |json: &str| regency_wire::json::from_slice(json.as_bytes()).expect("one");
        agent.spec.info = regency_wire::v1::AgentInfo {
            hostname: "h".to_owned(),
            domain: Some(regency_wire::flags::domain(domain).expect("a domain")),
            attributes: vec![
                attribute(r#"{"name":"rack","type":"TEXT","text":{"value":"r1"}}"#),
                attribute(r#"{"name":"bays","type":"SCALAR","scalar":{"value":3}}"#),
            ],
            ..regency_wire::v1::AgentInfo::default()
        }
        .encode_to_vec()
        .into();
        assert_eq!(
            facts(&agent),
            AgentFacts {
                hostname: agent.spec.hostname.clone(),
                region: Some("eu".into()),
                zone: Some("z1".into()),
                attributes: vec![("rack".into(), Some("r1".into())), ("bays".into(), None)],
            }
        );
    }
}
