//! The handlers of the claims in a `Transaction`. They may change the state and then refuse: they work on a copy,
//! which a refusal discards.
//!
//! A *claim* keeps resources on named agents for its *owner*, a waiting run or app: as they become free, they are
//! offered to nobody else. It has one *part* for each agent. It is *assured* if all of it is free, or used by tasks
//! that are being killed. It counts against the quota limits of its *pool*, the top-level role of its role.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_resources::{Resources, role::top};
use regency_types::{AgentId, OfferId};

use super::offer::rescind_offer;
use super::role::exceeded_limits;
use crate::bounds;
use crate::command::{ClaimChange, ClaimRequest};
use crate::effect::Effect;
use crate::model::{Agent, Claim, ClaimPart, Offer};
use crate::outcome::Refusal;
use crate::state::State;
use crate::state::role::quota_amounts;

pub(super) fn change_all(
    state: &mut State,
    changes: &[ClaimChange],
    effects: &mut Vec<Effect>,
) -> Result<(), Refusal> {
    for change in changes {
        match change {
            ClaimChange::Put(request) => put_claim(state, request, effects)?,
            ClaimChange::Offer(owner) => offer_claim(state, owner, effects)?,
            ClaimChange::Release(owner) => {
                let released = state.claims.remove(owner);
                if released.is_some() {
                    effects.push(Effect::WakeAllocator);
                }
            }
        }
    }
    Ok(())
}

/// Removes the claims that were not renewed in time.
pub(super) fn expire(state: &mut State) -> Vec<Effect> {
    let expired = state.claims().filter(|claim| claim.expires <= state.now);
    let owners: Vec<String> = expired.map(|claim| claim.owner.clone()).collect();
    for owner in &owners {
        state.claims.remove(owner);
    }
    if owners.is_empty() {
        Vec::new()
    } else {
        vec![Effect::WakeAllocator]
    }
}

/// Creates or replaces the owner's claim with a new expiry time, and rescinds the offers that conflict with it.
fn put_claim(
    state: &mut State,
    request: &ClaimRequest,
    effects: &mut Vec<Effect>,
) -> Result<(), Refusal> {
    check_request(state, request)?;
    let owner = &request.owner;
    let part = |resources: &Resources| ClaimPart {
        resources: resources.clone(),
        offer: None,
    };
    let claim = Arc::new(Claim {
        owner: owner.clone(),
        framework: request.framework.clone(),
        role: request.role.clone(),
        is_assured: request.is_assured,
        expires: state.now + bounds::CLAIM_LIFE,
        parts: request
            .resources
            .iter()
            .map(|(agent, resources)| (agent.clone(), part(resources)))
            .collect(),
    });
    state.claims.insert(owner.clone(), Arc::clone(&claim));
    for id in claim.parts.keys() {
        let agent = state
            .agent(id)
            .ok_or_else(|| Refusal::AgentUnknown(id.clone()))?;
        if claim.is_assured && !covers_assured_claims(state, agent) {
            return Err(Refusal::ResourcesInUse(format!(
                "the claim of {owner} on agent {id}"
            )));
        }
    }
    rescind_conflicting_offers(state, &claim, effects);
    Ok(())
}

fn check_request(state: &State, request: &ClaimRequest) -> Result<(), Refusal> {
    let owner = &request.owner;
    if !state.frameworks.contains_key(&request.framework) {
        return Err(Refusal::FrameworkUnknown(request.framework.clone()));
    }
    let is_usable = |resources: &Resources| {
        !resources.is_empty()
            && resources
                .iter()
                .all(|(key, _)| key.is_allocatable_to(&request.role) && !key.shared)
    };
    let is_claim_count_valid =
        state.claims.len() < bounds::CLAIMS_MAX || state.claims.contains_key(owner);
    let n_agents = request.resources.len();
    let is_agent_count_valid = (1..=bounds::CLAIM_AGENTS_MAX).contains(&n_agents);
    if !is_claim_count_valid || !is_agent_count_valid || !request.resources.values().all(is_usable)
    {
        return Err(Refusal::OperationInvalid(format!(
            "the claim of {owner} is one too many, has too many agents, or names resources that its role cannot use"
        )));
    }
    Ok(())
}

/// Whether all assured claims on an agent will be free when the pending kills have taken effect.
fn covers_assured_claims(state: &State, agent: &Agent) -> bool {
    let mut free_after_kills = agent.total.saturating_sub(&agent.allocated);
    let tasks = agent.tasks.iter().filter_map(|key| state.task(key));
    for task in tasks.filter(|task| task.kill.is_some() && !task.is_terminal()) {
        free_after_kills += &task.resources;
    }
    let assured = state.claims().filter(|claim| claim.is_assured);
    let parts = assured.filter_map(|claim| claim.parts.get(&agent.id));
    free_after_kills.contains(&parts.map(|part| &part.resources).sum())
}

/// Rescinds the offers that keep the claim from being offered. Offers that were made for claims are spared.
fn rescind_conflicting_offers(state: &mut State, claim: &Claim, effects: &mut Vec<Effect>) {
    let claim_offers: BTreeSet<OfferId> = state.claims().flat_map(|claim| claim.offers()).collect();
    let n_effects_before = effects.len();
    rescind_offers_of_claimed_resources(state, claim, &claim_offers, effects);
    rescind_offers_above_pool_limits(state, top(&claim.role), &claim_offers, effects);
    let has_rescinded = effects.len() > n_effects_before;
    if has_rescinded {
        // The rescinded offers may have held more than the claim needs.
        effects.push(Effect::WakeAllocator);
    }
}

/// Rescinds, newest first, the offers on the claim's agents that hold resources which the claims there lack.
fn rescind_offers_of_claimed_resources(
    state: &mut State,
    claim: &Claim,
    claim_offers: &BTreeSet<OfferId>,
    effects: &mut Vec<Effect>,
) {
    let claimed_by_agent = state.unoffered_claims_by_agent();
    let holds_missing_resources = |state: &State, offer: &Offer| {
        let Some(agent) = state.agent(&offer.agent) else {
            return false;
        };
        let Some(claimed) = claimed_by_agent.get(&offer.agent) else {
            return false;
        };
        let missing = claimed.saturating_sub(&agent.unused_and_unoffered());
        let missing_after_rescind = missing.saturating_sub(&offer.resources);
        missing_after_rescind != missing
    };
    let agents = claim.parts.keys().filter_map(|id| state.agent(id));
    let on_agents: BTreeSet<OfferId> = agents
        .flat_map(|agent| agent.offers.iter().copied())
        .collect();
    let newest_first = on_agents.into_iter().rev();
    for id in newest_first.filter(|id| !claim_offers.contains(id)) {
        if state
            .offer(id)
            .is_some_and(|offer| holds_missing_resources(state, offer))
        {
            rescind_offer(state, id, effects);
        }
    }
}

/// Rescinds the pool's offers, newest first, while its consumption, offers and claims together exceed its limits.
fn rescind_offers_above_pool_limits(
    state: &mut State,
    pool: &str,
    claim_offers: &BTreeSet<OfferId>,
    effects: &mut Vec<Effect>,
) {
    let quota = state.quota_of(pool);
    let mut usage = state.quota_usage_with_offers_and_claims(pool);
    let is_over_limits = exceeded_limits(&quota, &usage).next().is_some();
    if !is_over_limits {
        return;
    }
    let in_pool = state
        .offers()
        .rev()
        .filter(|offer| top(&offer.role) == pool && !claim_offers.contains(&offer.id));
    for offer in in_pool.cloned().collect::<Vec<_>>() {
        let amounts = quota_amounts(&offer.resources);
        if exceeded_limits(&quota, &usage).any(|name| amounts.has(name)) {
            rescind_offer(state, offer.id, effects);
            usage = usage.less(&amounts);
        }
    }
}

/// Offers each part of the owner's claim that has no outstanding offer. Refused unless the framework is subscribed to
/// the role, all those parts are available, and the pool stays within its limits for the claimed resources.
fn offer_claim(state: &mut State, owner: &str, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
    let unknown = || Refusal::OperationInvalid(format!("{owner} has no claim"));
    let mut claim = Claim::clone(state.claim(owner).ok_or_else(unknown)?);
    let framework = state.frameworks.get(&claim.framework);
    let is_subscribed_to_role = framework.is_some_and(|framework| {
        framework.is_subscribed() && framework.spec.roles.contains(&claim.role)
    });
    if !is_subscribed_to_role {
        return Err(Refusal::RoleNotSubscribed(claim.role));
    }
    rescind_conflicting_offers(state, &claim, effects);
    let unoffered_parts = state.unoffered_parts(&claim);
    let unoffered_parts: Vec<(AgentId, Resources)> = unoffered_parts
        .map(|(agent, part)| (agent.clone(), part.resources.clone()))
        .collect();
    let mut offers = Vec::new();
    for (agent, resources) in unoffered_parts {
        offers.push(offer_part(state, owner, &mut claim, agent, resources)?);
    }
    check_pool_limits(state, owner, &claim)?;
    let framework = claim.framework.clone();
    if !offers.is_empty() {
        effects.push(Effect::SendOffers { framework, offers });
    }
    state.claims.insert(owner.to_owned(), Arc::new(claim));
    Ok(())
}

/// Offers the part on one agent, and records the offer in `claim`.
fn offer_part(
    state: &mut State,
    owner: &str,
    claim: &mut Claim,
    agent: AgentId,
    resources: Resources,
) -> Result<OfferId, Refusal> {
    let is_available = state
        .agent(&agent)
        .is_some_and(|record| record.is_active() && record.available().contains(&resources));
    if !is_available {
        return Err(Refusal::ResourcesInUse(format!(
            "the claim of {owner} on agent {agent}"
        )));
    }
    let id = OfferId(state.counters.offer);
    state.counters.offer += 1;
    claim
        .parts
        .entry(agent.clone())
        .and_modify(|part| part.offer = Some(id));
    state.insert_offer(Offer {
        id,
        framework: claim.framework.clone(),
        role: claim.role.clone(),
        agent,
        resources,
        deadline: Some(state.now + bounds::CLAIM_OFFER_LIFE),
        created_at: state.wall,
    });
    Ok(id)
}

/// Refuses if the pool's consumption and offers, including those of the claim, exceed its limit of a claimed resource.
fn check_pool_limits(state: &State, owner: &str, claim: &Claim) -> Result<(), Refusal> {
    let pool = top(&claim.role);
    let claimed = claim.charged();
    let quota = state.quota_of(pool);
    let consumed_or_offered = state.consumed_quota(pool).including_offers();
    if exceeded_limits(&quota, &consumed_or_offered).any(|name| claimed.has(name)) {
        return Err(Refusal::QuotaExceeded(format!(
            "the claim of {owner} exceeds the limits '{}' of role '{pool}'",
            quota.limits_text()
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
