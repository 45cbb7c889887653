//! Explanations of offers: whether the next allocation makes a framework an offer in a role, and which rules prevent
//! it.
//!
//! An *obstacle* is such a rule. `by` is the first one, `and` has those that would have to be lifted together with it,
//! and `or` those that could be lifted instead. The *built-in* frameworks run the apps and jobs within the master; all
//! others are *outside* frameworks.

use std::cell::LazyCell;
use std::sync::Arc;

use regency_allocator::explain::{AllocationSnapshot, Explainer, Obstacle, Obstacles, Verdict};
use regency_allocator::{ClusterView, OfferPlan};
use regency_api::explain::{
    BlockingRule, Detail, Explanation, NearestAgent, OfferExplanation, Shortfall,
};
use regency_resources::{Quantities, role};
use regency_state::model::Framework;
use regency_workload::framework::{JOBS, SERVICES, is_builtin_id};

use super::ExplainInput;
use super::details::cluster_details;
use super::formatting::{amounts_text, count_text, escape_control};
use super::lookup::{self, NotFound};
use super::reason::{DECLINE_ADVICE, NoOfferReason, describe_obstacle};

/// Maximum number of entries in one explanation: each takes several runs of the allocator.
const ENTRIES_MAX: usize = 20;

/// The explanation for all frameworks that subscribe to a role.
pub(super) fn explain_role(input: &ExplainInput, name: &str) -> Result<Explanation, NotFound> {
    let state = &input.state;
    let roles = lookup::known_roles(state);
    if !roles.contains(name) {
        let message = format!(
            "role '{}' is not known: no framework subscribes to it, and it has no quota, weight or reservation",
            escape_control(name)
        );
        return Err(NotFound::new(message, name, roles));
    }
    let subscribes = |it: &&Arc<Framework>| it.spec.roles.contains(name);
    let mut frameworks: Vec<_> = state.frameworks().filter(subscribes).collect();
    if frameworks.is_empty() {
        let subroles = roles.iter().filter(|it| role::is_below(it, name)).copied();
        let answers = vec![explain_unused_role(name, subroles)];
        let n_left_out = 0;
        return Ok(Explanation::new(
            answers,
            Vec::new(),
            cluster_details(input, Some(name), n_left_out),
        ));
    }
    // Frameworks that want offers come first. Disconnected ones are left out if any is subscribed.
    frameworks.sort_by_key(|it| (!it.is_subscribed(), it.suppressed.contains(name)));
    let n_subscribed = frameworks.iter().filter(|it| it.is_subscribed()).count();
    let n_disconnected = frameworks.len() - n_subscribed;
    if n_subscribed > 0 {
        frameworks.truncate(n_subscribed);
    }
    let pairs = frameworks.into_iter().map(|framework| (framework, name));
    let mut explanation = explain_frameworks_in_roles(input, pairs.collect(), Some(name));
    if n_subscribed > 0 && n_disconnected > 0 {
        let disconnected = count_text(n_disconnected, "disconnected framework");
        explanation.details.push(Detail::new("and", disconnected));
    }
    Ok(explanation)
}

/// The explanation for a framework in all of its roles.
pub(super) fn explain_framework(input: &ExplainInput, name: &str) -> Result<Explanation, NotFound> {
    let frameworks = lookup::find_frameworks(&input.state, name)?.into_iter();
    let pairs = frameworks.flat_map(|framework| {
        let roles = framework.spec.roles.iter();
        roles.map(move |role| (framework, role.as_str()))
    });
    let pairs: Vec<_> = pairs.collect();
    let role = match pairs.as_slice() {
        [(_, role)] => Some(*role),
        _ => None,
    };
    Ok(explain_frameworks_in_roles(input, pairs, role))
}

/// Explains each pair of framework and role. `role` is set if all pairs have the same one.
pub(super) fn explain_frameworks_in_roles(
    input: &ExplainInput,
    mut pairs: Vec<(&Arc<Framework>, &str)>,
    role: Option<&str>,
) -> Explanation {
    let n_left_out = pairs.len().saturating_sub(ENTRIES_MAX);
    pairs.truncate(ENTRIES_MAX);
    let offers = &outstanding_offers(input);
    let outside_view = view_for_outside_frameworks(input);
    let snapshot = AllocationSnapshot {
        view: &input.view,
        options: &input.options,
        cycle: input.cycle,
        offers,
    };
    let outside_snapshot = AllocationSnapshot {
        view: &outside_view,
        ..snapshot
    };
    // Creating an explainer runs the allocator, so each is created only if it is needed.
    let builtin_explainer = LazyCell::new(|| Explainer::new(snapshot));
    let outside_explainer = LazyCell::new(|| Explainer::new(outside_snapshot));
    let answers = pairs.into_iter().filter_map(|(framework, role)| {
        let builtin_advice = advice_if_builtin(framework);
        let explainer = if builtin_advice.is_some() {
            &*builtin_explainer
        } else {
            &*outside_explainer
        };
        let verdict = explainer.explain(&framework.id, role)?;
        let mut answer = match verdict {
            Verdict::Offered(plans) => explain_offered(input, framework, role, &plans),
            Verdict::Stopped(obstacles) => explain_blocked(input, framework, role, &obstacles),
        };
        if let Some(advice) = builtin_advice {
            reword_for_builtin(&mut answer, input, framework, advice);
        }
        Some(answer)
    });
    Explanation::new(
        answers.collect(),
        Vec::new(),
        cluster_details(input, role, n_left_out),
    )
}

/// All built-in work that fits is placed already, so the built-in frameworks compete for nothing that is free.
fn view_for_outside_frameworks(input: &ExplainInput) -> ClusterView {
    let mut view = input.view.clone();
    for client in &mut view.frameworks {
        if is_builtin_id(client.id.as_str()) {
            client.active = false;
        }
    }
    view
}

/// Points to the waiting apps or jobs where the answer would point to a scheduler.
fn reword_for_builtin(
    answer: &mut OfferExplanation,
    input: &ExplainInput,
    framework: &Framework,
    advice: &str,
) {
    let is_up_to_scheduler = matches!(&*answer.rule, "offered" | "declined" | "suppressed");
    if !is_up_to_scheduler {
        return;
    }
    answer.advice = advice.to_owned();
    if answer.offered {
        answer.summary = format!(
            "Framework {} gets offers for role '{}' as far as its waiting work fits.",
            input.framework_label(&framework.id),
            answer.role
        );
    }
}

/// The built-in frameworks have no scheduler that an operator could look at or change, so they get other advice.
fn advice_if_builtin(framework: &Framework) -> Option<&'static str> {
    if JOBS.has_id(framework.id.as_str()) {
        Some("It runs the jobs; 'regency explain job ID' says why one of them waits.")
    } else if SERVICES.has_id(framework.id.as_str()) {
        Some("It runs the apps; 'regency explain service APP' says why one of them waits.")
    } else {
        None
    }
}

/// The outstanding offers as the allocator plans them.
fn outstanding_offers(input: &ExplainInput) -> Vec<OfferPlan> {
    let offers = input.state.offers();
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
    input: &ExplainInput,
    framework: &Framework,
    role: &str,
    plans: &[OfferPlan],
) -> OfferExplanation {
    let n = plans.len();
    let largest = plans
        .iter()
        .max_by_key(|plan| plan.resources.scalar("cpus"));
    let largest = largest.map_or_else(String::new, |plan| {
        let quantities = Quantities::from(&plan.resources);
        format!(
            "{} ({})",
            input.agent_label(&plan.agent),
            amounts_text(&quantities)
        )
    });
    let next = match n {
        1 => largest,
        n => format!("{n} agents, {largest} among them"),
    };
    let has_declined = input.view.agents.iter().any(|agent| {
        let mut declined = agent.declined.iter();
        declined.any(|decline| decline.framework == framework.id && decline.role == role)
    });
    let (declines, advice) = if has_declined {
        (" and declines them", DECLINE_ADVICE)
    } else {
        (
            "",
            "If it launches nothing, look for the reason in the log of its scheduler.",
        )
    };
    OfferExplanation {
        role: role.to_owned(),
        framework_id: Some(framework.id.to_string()),
        framework: Some(framework.spec.name.clone()),
        offered: true,
        rule: "offered".to_owned(),
        summary: format!(
            "Framework {} gets offers for role '{role}'{declines}; the next allocation offers it {next}.",
            input.framework_label(&framework.id)
        ),
        advice: advice.to_owned(),
        nearest_agent: None,
        agents: n,
        and: Vec::new(),
        or: Vec::new(),
    }
}

fn explain_blocked(
    input: &ExplainInput,
    framework: &Framework,
    role: &str,
    obstacles: &Obstacles,
) -> OfferExplanation {
    let NoOfferReason { rule, text, advice } =
        describe_obstacle(input, framework, role, &obstacles.by);
    let blocking_rule = |obstacle: &Obstacle| {
        let NoOfferReason { rule, text, .. } = describe_obstacle(input, framework, role, obstacle);
        BlockingRule {
            rule: rule.to_owned(),
            text,
        }
    };
    let further_rules: Vec<BlockingRule> = obstacles.and.iter().map(blocking_rule).collect();
    let more = if rule == "holds_offers" { "more " } else { "" };
    let mut summary = format!(
        "Framework {} gets no {more}offers for role '{role}': {text}",
        input.framework_label(&framework.id)
    );
    for other in &further_rules {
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
        nearest_agent: obstacles.by.nearest.as_ref().map(|nearest| NearestAgent {
            agent: input.agent_name(&nearest.agent),
            short_of: nearest
                .short_of
                .iter()
                .map(|shortfall| Shortfall {
                    resource: shortfall.name.clone(),
                    has: shortfall.has.to_f64(),
                    needs: shortfall.needs.to_f64(),
                })
                .collect(),
        }),
        agents: obstacles.by.n_agents,
        and: further_rules,
        or: obstacles.or.iter().map(blocking_rule).collect(),
    }
}

/// The entry for a role to which no framework subscribes.
fn explain_unused_role<'a>(
    name: &str,
    subroles: impl Iterator<Item = &'a str>,
) -> OfferExplanation {
    let subroles: Vec<String> = subroles.take(3).map(|role| format!("'{role}'")).collect();
    let advice = if subroles.is_empty() {
        "Offers go to frameworks: one has to subscribe with this role.".to_owned()
    } else {
        format!(
            "Ask about the roles below it, such as {}.",
            subroles.join(", ")
        )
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
