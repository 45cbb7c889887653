//! The explanation of why a task fits on no agent, in words for people.
//!
//! Each agent is checked in a fixed order, and the first check that it fails is its *miss*. The
//! *nearest* miss is that of the agent which got furthest. Only that one is described, as in
//! "3 agents have the cpus, none has 512 mem free; the nearest is node1 with 256".

use regency_resources::Milli;

use crate::constraint::Host;
use crate::fit::{ANY_PORT, Mismatch, SCALARS, TaskDemand};

/// Describes which requirements the best agents meet, and what they lack. `amounts` are those of [`SCALARS`] that a
/// task needs, with its volumes. `misses` begins with the nearest.
#[must_use]
pub fn nearest_miss(
    demand: &TaskDemand<'_>,
    amounts: [Milli; 4],
    misses: &[(Mismatch, &Host)],
) -> String {
    let Some((miss, nearest_host)) = misses.first() else {
        return "no agent is attached and active".to_owned();
    };
    let n_nearest = misses
        .iter()
        .filter(|(other, _)| other.n_checks_passed() == miss.n_checks_passed())
        .count();
    match miss {
        Mismatch::NoInstanceWanted => {
            "the agents that lack an instance are not attached".to_owned()
        }
        Mismatch::Volumes => {
            "its persistent volumes are still held by a task that is being killed or is unreachable"
                .to_owned()
        }
        Mismatch::Evacuation => {
            "all active agents are being emptied for their maintenance windows".to_owned()
        }
        Mismatch::Role => format!(
            "no agent has resources that the role '{}' and acceptedResourceRoles allow",
            demand.role
        ),
        Mismatch::Region => {
            "no agent is in the region of the masters; choose another with a constraint on @region"
                .to_owned()
        }
        Mismatch::Constraint(0) => format!("no agent satisfies {}", demand.constraints[0].text),
        Mismatch::Constraint(index) => {
            let n_satisfying = misses.iter().filter(|(other, _)| other == miss).count();
            let satisfied: Vec<&str> = demand.constraints[..*index]
                .iter()
                .map(|it| it.text.as_str())
                .collect();
            format!(
                "{} {}, none satisfies {}",
                agent_count_with_verb(n_satisfying, "satisfies", "satisfy"),
                satisfied.join(" and "),
                demand.constraints[*index].text
            )
        }
        Mismatch::Ability(missing) => format!("no eligible agent can run it. {missing}"),
        Mismatch::Scalar(index, free) => format!(
            "{}, none has {} {} free; the nearest is {} with {free}",
            describe_agents_having(n_nearest, &amounts[..*index]),
            amounts[*index],
            SCALARS[*index],
            nearest_host.name
        ),
        Mismatch::Port(port) => format!(
            "{}, {}",
            describe_agents_having(n_nearest, &amounts),
            describe_missing_port(*port, nearest_host, &misses[..n_nearest])
        ),
    }
}

/// A phrase such as "none has port 80 free". `misses` are those of the agents that lack only ports.
fn describe_missing_port(port: u16, nearest_host: &Host, misses: &[(Mismatch, &Host)]) -> String {
    if port == ANY_PORT {
        return "none has enough ports free".to_owned();
    }
    if !misses.iter().any(|(_, host)| host.ports.has(port.into())) {
        return format!(
            "none has port {port} in its port ranges; {} has {}",
            nearest_host.name, nearest_host.ports
        );
    }
    if misses.iter().all(|(miss, _)| *miss == Mismatch::Port(port)) {
        format!("none has port {port} free")
    } else {
        format!("none has port {port} and its other ports free")
    }
}

/// A phrase such as "3 agents have the cpus and mem". `amounts` are those of the first few [`SCALARS`].
fn describe_agents_having(n_agents: usize, amounts: &[Milli]) -> String {
    let names: Vec<&str> = SCALARS
        .into_iter()
        .zip(amounts)
        .filter(|(_, amount)| !amount.is_zero())
        .map(|(name, _)| name)
        .collect();
    if names.is_empty() {
        format!("{} eligible", agent_count_with_verb(n_agents, "is", "are"))
    } else {
        let agents_have = agent_count_with_verb(n_agents, "has", "have");
        format!("{agents_have} the {}", names.join(" and "))
    }
}

/// A number of agents, with the verb that fits it.
#[must_use]
pub fn agent_count_with_verb(n_agents: usize, singular: &str, plural: &str) -> String {
    match n_agents {
        1 => format!("1 agent {singular}"),
        _ => format!("{n_agents} agents {plural}"),
    }
}
