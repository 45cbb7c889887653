//! Handlers for offers: issue, decline, rescind, expire.
//!
//! A *claim* keeps resources on some agents for a waiting run or app. To *consume* an offer is to end it and remember
//! how.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_resources::{Resource, Resources};
use regency_types::{ClusterTime, FrameworkId, OfferId};

use crate::applied::ApplyResult;
use crate::command::{DeclineOffers, ExpireOffers, IssueOffers, OfferPlan, RescindOffers};
use crate::commands::{filter, inverse_offer};
use crate::effect::Effect;
use crate::model::{Consumption, Offer};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;
use crate::state::role::RemainingLimits;

/// Issues the planned offers that still fit: the plans were made against an older state. No role gets more than its
/// quota limit, and no offer cuts into a claim.
pub(crate) fn issue(state: &mut State, command: &IssueOffers) -> ApplyResult {
    let mut issued = Vec::new();
    let mut by_framework: BTreeMap<FrameworkId, Vec<OfferId>> = BTreeMap::new();
    let roles = command.plans.iter().map(|plan| plan.role.as_str());
    let mut limits = RemainingLimits::for_roles(state, roles);
    let claimed = state.unoffered_claims_by_agent();
    for plan in &command.plans {
        if !is_still_valid(state, plan, claimed.get(&plan.agent)) {
            continue;
        }
        let is_within_limits = limits.try_deduct(&plan.role, &plan.resources);
        if !is_within_limits {
            continue;
        }
        let id = OfferId(state.counters.offer);
        state.counters.offer += 1;
        state.insert_offer(Offer {
            id,
            framework: plan.framework.clone(),
            role: plan.role.clone(),
            agent: plan.agent.clone(),
            resources: plan.resources.clone(),
            deadline: command.timeout.map(|t| state.now + t),
            created_at: state.wall,
        });
        issued.push(id);
        by_framework
            .entry(plan.framework.clone())
            .or_default()
            .push(id);
    }
    let n_skipped = (command.plans.len() - issued.len()) as u64;
    let effects = by_framework
        .into_iter()
        .map(|(framework, offers)| Effect::SendOffers { framework, offers })
        .collect();
    ApplyResult::ok(
        Outcome::OffersIssued {
            offers: issued,
            n_skipped,
        },
        effects,
    )
}

/// Whether a planned offer is still valid. `claimed` is what claims keep on its agent for waiting runs and apps.
fn is_still_valid(state: &State, plan: &OfferPlan, claimed: Option<&Resources>) -> bool {
    let framework_wants_offer = state.frameworks.get(&plan.framework).is_some_and(|f| {
        f.is_subscribed()
            && f.description_version == plan.description_version
            && f.spec.roles.contains(&plan.role)
            && !f.suppressed.contains(&plan.role)
    });
    let agent_has_resources = state.agents.get(&plan.agent).is_some_and(|a| {
        let unclaimed = match claimed {
            Some(claimed) => a.available().saturating_sub(claimed),
            None => a.available(),
        };
        a.is_active() && unclaimed.contains(&plan.resources)
    });
    let usable = |entry: &Resource| entry.key.is_allocatable_to(&plan.role);
    framework_wants_offer
        && agent_has_resources
        && !only_repeats_shared_resources(state, plan)
        && !plan.resources.is_empty()
        && plan.resources.entries().iter().all(usable)
}

/// Whether a plan has nothing but shared resources, and the framework is offered some of them
/// already. Those are always available: without this there would be another offer in every round.
fn only_repeats_shared_resources(state: &State, plan: &OfferPlan) -> bool {
    let repeats_offer = |offer: &Arc<Offer>| {
        offer.framework == plan.framework && offer.resources.shares_any(&plan.resources)
    };
    plan.resources.non_shared().is_empty()
        && state.agents.get(&plan.agent).is_some_and(|agent| {
            let offers = agent.offers.iter();
            offers
                .filter_map(|id| state.offers.get(id))
                .any(repeats_offer)
        })
}

/// Consumes declined offers, and adds a filter for each.
pub(crate) fn decline(state: &mut State, command: &DeclineOffers) -> ApplyResult {
    if !state.frameworks.contains_key(&command.framework) {
        return Refusal::FrameworkUnknown(command.framework.clone()).into();
    }
    let mut declined = Vec::new();
    for id in &command.offers {
        let offer = state.offers.get(id);
        if offer.is_none_or(|offer| offer.framework != command.framework) {
            continue;
        }
        // Only a repeated ACCEPT is recognized by its digest, so a DECLINE stores 0.
        let consumption = Consumption::Call {
            content_digest: 0,
            verdict: Ok(Outcome::Done),
        };
        if let Some(offer) = state.consume_offer(*id, consumption) {
            let resources = offer.resources.clone();
            let agent = &offer.agent;
            let role = &offer.role;
            filter::add(
                state,
                &command.framework,
                agent,
                role,
                resources,
                command.refuse_for,
            );
            declined.push(offer);
        }
    }
    let n = declined.len() as u64;
    ApplyResult::ok(Outcome::Affected { n }, reoffer_effects(declined))
}

/// Returns the effects of a framework declining these offers.
pub(crate) fn reoffer_effects(declined: Vec<Arc<Offer>>) -> Vec<Effect> {
    if declined.is_empty() {
        return Vec::new();
    }
    vec![Effect::ReofferDeclined { offers: declined }]
}

/// The leader takes offers and inverse offers back.
pub(crate) fn rescind(state: &mut State, command: &RescindOffers) -> ApplyResult {
    rescind_selected(state, &command.offers, |_| true)
}

/// Offers and inverse offers whose deadline came are taken back.
pub(crate) fn expire(state: &mut State, command: &ExpireOffers) -> ApplyResult {
    let now = state.now;
    rescind_selected(state, &command.offers, |deadline| {
        deadline.is_some_and(|d| d <= now)
    })
}

/// Rescinds the offers and inverse offers whose deadline `is_selected` accepts.
fn rescind_selected(
    state: &mut State,
    offers: &[OfferId],
    is_selected: impl Fn(Option<ClusterTime>) -> bool,
) -> ApplyResult {
    let mut effects = Vec::new();
    let mut agents = BTreeSet::new();
    for id in offers {
        let inverse = state.inverse_offers.get(id);
        if inverse.is_some_and(|o| is_selected(o.deadline)) {
            inverse_offer::rescind(state, *id, &mut effects);
        }
        let offer = state.offers.get(id);
        if !offer.is_some_and(|offer| is_selected(offer.deadline)) {
            continue;
        }
        // Unlike `rescind_offer`, this also collects the offer's agent, whose resources are offered again below.
        if let Some(offer) = state.consume_offer(*id, Consumption::Rescinded) {
            effects.push(Effect::SendRescind {
                framework: offer.framework.clone(),
                offer: *id,
            });
            agents.insert(offer.agent.clone());
        }
    }
    // So far there is one effect for each offer or inverse offer that was rescinded.
    let n = effects.len() as u64;
    let free = agents.into_iter();
    effects.extend(free.map(|agent| Effect::ReofferAgent { agent }));
    ApplyResult::ok(Outcome::Affected { n }, effects)
}

/// Rescinds an offer, if it is outstanding, and notifies its framework.
pub(crate) fn rescind_offer(state: &mut State, id: OfferId, effects: &mut Vec<Effect>) {
    if let Some(offer) = state.consume_offer(id, Consumption::Rescinded) {
        effects.push(Effect::SendRescind {
            framework: offer.framework.clone(),
            offer: id,
        });
    }
}

#[cfg(test)]
mod tests;
