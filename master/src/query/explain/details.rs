//! The details below an explanation of offers: the cluster's agents and resources, and the quota of the role.

use std::collections::BTreeMap;

use regency_api::explain::Detail;
use regency_leader_core::allocation::{self, WithholdReason};
use regency_resources::{Quantities, role};
use regency_state::model::AgentPhase;

use super::ExplainInput;
use super::formatting::{amounts_text, count_text};

pub(super) fn cluster_details(
    input: &ExplainInput,
    role: Option<&str>,
    n_left_out: usize,
) -> Vec<Detail> {
    let mut details = vec![Detail::new("agents", agent_counts_text(input))];
    let mut total = Quantities::new();
    let mut used = Quantities::new();
    let mut offered = Quantities::new();
    let mut free = Quantities::new();
    for agent in input.state.agents().filter(|agent| agent.is_registered()) {
        total.add_resources(&agent.total);
        used.add_resources(&agent.allocated);
        offered.add_resources(&agent.offered);
    }
    for agent in &input.view.agents {
        free.add_resources(&agent.available);
    }
    let sums = [
        ("total", total),
        ("used", used),
        ("offered", offered),
        ("free", free),
    ];
    for (name, sum) in sums {
        details.push(Detail::new(name, amounts_text(&sum)));
    }
    if let Some(role) = role {
        details.push(Detail::new("role", quota_text(input, role)));
    }
    if n_left_out > 0 {
        details.push(Detail::new("left out", count_text(n_left_out, "answer")));
    }
    details
}

/// The consumption, quota and weight of a role, as text.
fn quota_text(input: &ExplainInput, name: &str) -> String {
    let top = role::top(name);
    let consumption = input.state.consumed_quotas(&[top].into());
    let consumption = consumption
        .get(top)
        .map(|consumption| consumption.including_offers())
        .unwrap_or_default();
    let quota = input.state.quota_of(top);
    let mut text = format!("'{top}' has {}", amounts_text(&consumption));
    if !quota.guarantees.is_empty() {
        text.push_str(&format!(", guaranteed {}", quota.guarantees));
    }
    if !quota.limits.is_empty() {
        let limits = quota
            .limits
            .iter()
            .map(|(name, limit)| format!("{name}:{limit}"));
        let limits: Vec<String> = limits.collect();
        text.push_str(&format!(", limited to {}", limits.join("; ")));
    }
    let weight = input.state.weight_of(name);
    text.push_str(&format!("; weight {weight}"));
    text
}

/// The number of agents in each condition, as text.
fn agent_counts_text(input: &ExplainInput) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for agent in input.state.agents() {
        let is_attached = input.local.attached_agents.contains(&agent.id);
        let condition = match agent.phase {
            AgentPhase::Unreachable { .. } => "unreachable",
            AgentPhase::Down { .. } => "down for maintenance",
            AgentPhase::Registered => match allocation::withhold_reason(agent, is_attached) {
                None => "active",
                Some(reason) => not_offered_reason_text(reason),
            },
        };
        *counts.entry(condition).or_default() += 1;
    }
    if counts.is_empty() {
        return "none".to_owned();
    }
    let counts = counts
        .iter()
        .map(|(condition, n)| format!("{n} {condition}"));
    counts.collect::<Vec<_>>().join(", ")
}

/// Returns the reason why an agent's resources are not offered, as a phrase that follows the agent's name and "is".
pub(super) fn not_offered_reason_text(reason: WithholdReason) -> &'static str {
    match reason {
        WithholdReason::Draining => "draining",
        WithholdReason::Drained => "drained",
        WithholdReason::Deactivated => "deactivated",
        WithholdReason::NotAttached => "not connected",
        WithholdReason::Silent => "not responding",
        WithholdReason::InventoryDue => "still to report its tasks after a restore",
        WithholdReason::Faulty => "unable to run new tasks",
    }
}
