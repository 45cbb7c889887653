//! Explanations of offers: whether the next allocation makes a framework an offer in a role, and which rules prevent
//! it.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use regency_allocator::OfferPlan;
use regency_allocator::explain::{AllocationSnapshot, Explainer, Obstacle, Obstacles, Verdict};
use regency_api::explain::{
    BlockingRule, Detail, Explanation, NearestAgent, OfferExplanation, Shortfall,
};
use regency_leader_core::allocation::{self, WithholdReason};
use regency_resources::{Quantities, role};
use regency_state::model::{AgentPhase, Framework};
use regency_workload::framework::{BuiltinFramework, JOBS, SERVICES, is_reserved};

use super::ExplainInput;
use super::formatting::{amounts, count, escape_control};
use super::lookup::{self, NotFound};
use super::reason::{DECLINE_ADVICE, Reason, reason};

/// Maximum number of entries in one explanation: each takes several runs of the allocator.
const ENTRIES_MAX: usize = 20;
/// The built-in frameworks have no scheduler that an operator could look at or change.
const BUILTIN_ADVICE: [(BuiltinFramework, &str); 2] = [
    (
        JOBS,
        "It runs the jobs; 'regency explain job ID' says why one of them waits.",
    ),
    (
        SERVICES,
        "It runs the apps; 'regency explain service APP' says why one of them waits.",
    ),
];

/// The explanation for all frameworks that subscribe to a role.
pub(super) fn explain_role(outlook: &ExplainInput, name: &str) -> Result<Explanation, NotFound> {
    let state = &outlook.state;
    let roles = lookup::roles(state);
    if !roles.contains(name) {
        let what = format!(
            "role '{}' is not known: no framework subscribes to it, and it has no quota, weight or reservation",
            escape_control(name)
        );
        return Err(NotFound::new(what, name, roles));
    }
    let subscribes = |one: &&Arc<Framework>| one.spec.roles.contains(name);
    let mut frameworks: Vec<_> = state.frameworks().filter(subscribes).collect();
    if frameworks.is_empty() {
        let below = roles
            .iter()
            .filter(|one| role::is_below(one, name))
            .copied();
        let answers = vec![explain_unused_role(name, below)];
        return Ok(Explanation::new(
            answers,
            Vec::new(),
            details(outlook, Some(name), 0),
        ));
    }
    // Frameworks that want offers come first. Disconnected ones are left out if any is subscribed.
    frameworks.sort_by_key(|one| (!one.is_subscribed(), one.suppressed.contains(name)));
    let n_there = frameworks.iter().filter(|one| one.is_subscribed()).count();
    let n_away = frameworks.len() - n_there;
    if n_there > 0 {
        frameworks.truncate(n_there);
    }
    let asked = frameworks.into_iter().map(|framework| (framework, name));
    let mut explanation = explain_pairs(outlook, asked.collect(), Some(name));
    if n_there > 0 && n_away > 0 {
        let away = count(n_away, "disconnected framework");
        explanation.details.push(Detail::new("and", away));
    }
    Ok(explanation)
}

/// The explanation for a framework in all of its roles.
pub(super) fn explain_framework(
    outlook: &ExplainInput,
    name: &str,
) -> Result<Explanation, NotFound> {
    let frameworks = lookup::frameworks(&outlook.state, name)?.into_iter();
    let asked = frameworks.flat_map(|framework| {
        let roles = framework.spec.roles.iter();
        roles.map(move |role| (framework, role.as_str()))
    });
    let asked: Vec<_> = asked.collect();
    let role = match asked.as_slice() {
        [(_, role)] => Some(*role),
        _ => None,
    };
    Ok(explain_pairs(outlook, asked, role))
}

/// Explains each pair of framework and role. `role` is set if all pairs have the same one.
pub(super) fn explain_pairs(
    outlook: &ExplainInput,
    mut asked: Vec<(&Arc<Framework>, &str)>,
    role: Option<&str>,
) -> Explanation {
    let n_left_out = asked.len().saturating_sub(ENTRIES_MAX);
    asked.truncate(ENTRIES_MAX);
    let offers = &outstanding_offers(outlook);
    // The planner has placed all built-in work that fits, so the built-in frameworks compete for nothing that is free.
    let mut outside_view = outlook.view.clone();
    for client in &mut outside_view.frameworks {
        client.active &= !is_reserved(client.id.as_str());
    }
    let [builtin_explainer, outside_explainer] = [&outlook.view, &outside_view].map(|view| {
        LazyCell::new(move || {
            Explainer::new(AllocationSnapshot {
                view,
                options: &outlook.options,
                cycle: outlook.cycle,
                offers,
            })
        })
    });
    let answers = asked.into_iter().filter_map(|(framework, role)| {
        let mut advices = BUILTIN_ADVICE.iter();
        let builtin = advices.find(|(it, _)| it.has_id(framework.id.as_str()));
        let explainer = builtin.map_or(&outside_explainer, |_| &builtin_explainer);
        let verdict = explainer.explain(&framework.id, role)?;
        let mut answer = match verdict {
            Verdict::Offered(plans) => explain_offered(outlook, framework, role, &plans),
            Verdict::Stopped(stopped) => explain_blocked(outlook, framework, role, &stopped),
        };
        if let Some((_, advice)) = builtin
            && matches!(&*answer.rule, "offered" | "declined" | "suppressed")
        {
            answer.advice = (*advice).to_owned();
            if answer.offered {
                answer.summary = format!(
                    "Framework {} gets offers for role '{role}' as far as its waiting work fits.",
                    outlook.framework_label(&framework.id)
                );
            }
        }
        Some(answer)
    });
    Explanation::new(
        answers.collect(),
        Vec::new(),
        details(outlook, role, n_left_out),
    )
}

/// The outstanding offers as the allocator plans them.
fn outstanding_offers(outlook: &ExplainInput) -> Vec<OfferPlan> {
    let offers = outlook.state.offers();
    offers
        .map(|offer| OfferPlan {
            framework: offer.framework.clone(),
            role: offer.role.clone(),
            agent: offer.agent.clone(),
            resources: offer.resources.clone(),
        })
        .collect()
}

fn explain_offered(
    outlook: &ExplainInput,
    framework: &Framework,
    role: &str,
    plans: &[OfferPlan],
) -> OfferExplanation {
    let n = plans.len();
    let largest = plans
        .iter()
        .max_by_key(|plan| plan.resources.scalar("cpus"));
    let largest = largest.map_or_else(String::new, |plan| {
        let what = Quantities::from(&plan.resources);
        format!("{} ({})", outlook.agent_label(&plan.agent), amounts(&what))
    });
    let next = match n {
        1 => largest,
        n => format!("{n} agents, {largest} among them"),
    };
    let has_declined = outlook.view.agents.iter().any(|agent| {
        let mut declined = agent.declined.iter();
        declined.any(|one| one.framework == framework.id && one.role == role)
    });
    let (declines, advice) = match has_declined {
        true => (" and declines them", DECLINE_ADVICE),
        false => (
            "",
            "If it launches nothing, look for the reason in the log of its scheduler.",
        ),
    };
    OfferExplanation {
        role: role.to_owned(),
        framework_id: Some(framework.id.to_string()),
        framework: Some(framework.spec.name.clone()),
        offered: true,
        rule: "offered".to_owned(),
        summary: format!(
            "Framework {} gets offers for role '{role}'{declines}; the next allocation offers it {next}.",
            outlook.framework_label(&framework.id)
        ),
        advice: advice.to_owned(),
        nearest_agent: None,
        agents: n,
        and: Vec::new(),
        or: Vec::new(),
    }
}

fn explain_blocked(
    outlook: &ExplainInput,
    framework: &Framework,
    role: &str,
    stopped: &Obstacles,
) -> OfferExplanation {
    let Reason { rule, text, advice } = reason(outlook, framework, role, &stopped.by);
    let other = |obstacle: &Obstacle| {
        let Reason { rule, text, .. } = reason(outlook, framework, role, obstacle);
        BlockingRule {
            rule: rule.to_owned(),
            text,
        }
    };
    let and: Vec<BlockingRule> = stopped.and.iter().map(other).collect();
    let more = if rule == "holds_offers" { "more " } else { "" };
    let mut summary = format!(
        "Framework {} gets no {more}offers for role '{role}': {text}",
        outlook.framework_label(&framework.id)
    );
    for other in &and {
        summary.push_str("; also, ");
        summary.push_str(&other.text);
    }
    summary.push('.');
    OfferExplanation {
        role: role.to_owned(),
        framework_id: Some(framework.id.to_string()),
        framework: Some(framework.spec.name.clone()),
        offered: false,
        rule: rule.to_owned(),
        summary,
        advice,
        nearest_agent: stopped.by.nearest.as_ref().map(|nearest| NearestAgent {
            agent: outlook.agent_name(&nearest.agent),
            short_of: nearest
                .short_of
                .iter()
                .map(|short| Shortfall {
                    resource: short.name.clone(),
                    has: short.has.to_f64(),
                    needs: short.needs.to_f64(),
                })
                .collect(),
        }),
        agents: stopped.by.n_agents,
        and,
        or: stopped.or.iter().map(other).collect(),
    }
}

/// The entry for a role to which no framework subscribes.
fn explain_unused_role<'a>(name: &str, below: impl Iterator<Item = &'a str>) -> OfferExplanation {
    let below: Vec<String> = below.take(3).map(|role| format!("'{role}'")).collect();
    let advice = match below.is_empty() {
        true => "Offers go to frameworks: one has to subscribe with this role.".to_owned(),
        false => format!(
            "Ask about the roles below it, such as {}.",
            below.join(", ")
        ),
    };
    OfferExplanation {
        role: name.to_owned(),
        framework_id: None,
        framework: None,
        offered: false,
        rule: "no_framework".to_owned(),
        summary: format!("Role '{name}' gets no offers: no framework subscribes to it."),
        advice,
        nearest_agent: None,
        agents: 0,
        and: Vec::new(),
        or: Vec::new(),
    }
}

fn details(outlook: &ExplainInput, role: Option<&str>, n_left_out: usize) -> Vec<Detail> {
    let mut details = vec![Detail::new("agents", agent_counts_text(outlook))];
    let (mut total, mut used) = (Quantities::new(), Quantities::new());
    let (mut offered, mut free) = (Quantities::new(), Quantities::new());
    for agent in outlook.state.agents().filter(|agent| agent.is_registered()) {
        total.add_resources(&agent.total);
        used.add_resources(&agent.allocated);
        offered.add_resources(&agent.offered);
    }
    for agent in &outlook.view.agents {
        free.add_resources(&agent.available);
    }
    let sums = [
        ("total", total),
        ("used", used),
        ("offered", offered),
        ("free", free),
    ];
    for (name, sum) in sums {
        details.push(Detail::new(name, amounts(&sum)));
    }
    if let Some(role) = role {
        details.push(Detail::new("role", quota_text(outlook, role)));
    }
    if n_left_out > 0 {
        details.push(Detail::new("left out", count(n_left_out, "answer")));
    }
    details
}

/// The consumption, quota and weight of a role, as text.
fn quota_text(outlook: &ExplainInput, name: &str) -> String {
    let top = role::top(name);
    let has = outlook.state.consumed_quotas(&[top].into());
    let has = has.get(top).map(|has| has.promised()).unwrap_or_default();
    let quota = outlook.state.quota_of(top);
    let mut text = format!("'{top}' has {}", amounts(&has));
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
    let weight = outlook.state.weight_of(name);
    text.push_str(&format!("; weight {weight}"));
    text
}

/// The number of agents in each condition, as text.
fn agent_counts_text(outlook: &ExplainInput) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for agent in outlook.state.agents() {
        let is_attached = outlook.live.attached.contains(&agent.id);
        let condition = match agent.phase {
            AgentPhase::Unreachable { .. } => "unreachable",
            AgentPhase::Down { .. } => "down for maintenance",
            AgentPhase::Registered => match allocation::withhold_reason(agent, is_attached) {
                None => "active",
                Some(withheld) => withheld_text(withheld),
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
pub(super) fn withheld_text(withheld: WithholdReason) -> &'static str {
    match withheld {
        WithholdReason::Draining => "draining",
        WithholdReason::Drained => "drained",
        WithholdReason::Deactivated => "deactivated",
        WithholdReason::NotAttached => "not connected",
        WithholdReason::Silent => "not responding",
        WithholdReason::InventoryDue => "still to report its tasks after a restore",
        WithholdReason::Faulty => "unable to run new tasks",
    }
}
