//! The explanation of why a task fits on no agent, in words for people.

use regency_resources::Milli;

use crate::constraint::Host;
use crate::fit::{Mismatch, SCALARS, TaskDemand};

/// Describes which requirements the best agents meet, and what they lack. `amounts` are those of [`SCALARS`] that a
/// task needs, with its volumes. `misses` begins with the nearest.
#[must_use]
pub fn nearest_miss(
    demand: &TaskDemand<'_>,
    amounts: [Milli; 4],
    misses: &[(Mismatch, &Host)],
) -> String {
    let Some((miss, nearest)) = misses.first() else {
        return "no agent is attached and active".to_owned();
    };
    let n = misses
        .iter()
        .filter(|(other, _)| other.stage() == miss.stage())
        .count();
    let passed = |n_scalars: usize| {
        let asked = SCALARS
            .into_iter()
            .zip(amounts)
            .take(n_scalars)
            .filter(|(_, amount)| !amount.is_zero());
        match asked
            .map(|(name, _)| name)
            .collect::<Vec<_>>()
            .join(" and ")
        {
            names if names.is_empty() => format!("{} eligible", agents(n, "is", "are")),
            names => format!("{} the {names}", agents(n, "has", "have")),
        }
    };
    match miss {
        Mismatch::Covered => "the agents that lack an instance are not attached".to_owned(),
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
            let n = misses.iter().filter(|(other, _)| other == miss).count();
            let earlier: Vec<&str> = demand.constraints[..*index]
                .iter()
                .map(|it| it.text.as_str())
                .collect();
            format!(
                "{} {}, none satisfies {}",
                agents(n, "satisfies", "satisfy"),
                earlier.join(" and "),
                demand.constraints[*index].text
            )
        }
        Mismatch::Ability(missing) => format!("no eligible agent can run it. {missing}"),
        Mismatch::Scalar(index, free) => format!(
            "{}, none has {} {} free; the nearest is {} with {free}",
            passed(*index),
            amounts[*index],
            SCALARS[*index],
            nearest.name
        ),
        Mismatch::Port(0) => format!("{}, none has enough ports free", passed(SCALARS.len())),
        Mismatch::Port(port) => {
            let others = if misses[..n].iter().all(|(other, _)| other == miss) {
                ""
            } else {
                " and its other ports"
            };
            format!(
                "{}, none has port {port}{others} free",
                passed(SCALARS.len())
            )
        }
    }
}

/// A number of agents, with the verb that fits it.
#[must_use]
pub fn agents(n: usize, singular: &str, plural: &str) -> String {
    match n {
        1 => format!("1 agent {singular}"),
        _ => format!("{n} agents {plural}"),
    }
}
