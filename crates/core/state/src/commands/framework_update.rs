//! The handler of UPDATE_FRAMEWORK: a subscribed framework changes its description.

use std::collections::BTreeSet;

use imbl::OrdMap;
use regency_types::{FrameworkId, OfferId};

use crate::applied::ApplyResult;
use crate::command::UpdateFramework;
use crate::effect::Effect;
use crate::model::Consumption;
use crate::outcome::Refusal;
use crate::state::State;

/// Replaces a framework's description, its `FrameworkInfo` and offer constraints, and rescinds the offers that no longer
/// fit. Offers for roles that it only suppresses stay, as after SUPPRESS.
pub(crate) fn update(state: &mut State, command: &UpdateFramework) -> ApplyResult {
    let Some(framework) = state.frameworks.get(&command.framework) else {
        return Refusal::FrameworkUnknown(command.framework.clone()).into();
    };
    let old = &framework.spec;
    let new = &command.spec;
    if old.principal != new.principal {
        return Refusal::PrincipalChanged.into();
    }
    for (field, differs) in [
        ("user", old.user != new.user),
        ("checkpoint", old.checkpoint != new.checkpoint),
    ] {
        if differs {
            return Refusal::FieldImmutable(field.to_owned()).into();
        }
    }
    let suppressed: BTreeSet<String> = command.suppressed.iter().cloned().collect();
    if let Some(role) = suppressed.iter().find(|role| !new.roles.contains(*role)) {
        return Refusal::RoleNotSubscribed(role.clone()).into();
    }
    let mut effects: Vec<Effect> = invalidate_for_new_description(
        state,
        &command.framework,
        &new.roles,
        &command.offers_to_keep,
    )
    .into_iter()
    .map(|offer| Effect::SendRescind {
        framework: command.framework.clone(),
        offer,
    })
    .collect();
    if let Some(framework) = state.framework_mut(&command.framework) {
        framework.spec = command.spec.clone();
        framework.suppressed = suppressed;
    }
    effects.push(Effect::WakeAllocator);
    ApplyResult::done(effects)
}

/// Rescinds the offers that do not fit a framework's new description, and drops its decline filters in roles that it
/// left. Returns the rescinded offers.
///
/// An offer fits if its role is among the new `roles`, and the leader has listed it in `offers_to_keep`.
pub(crate) fn invalidate_for_new_description(
    state: &mut State,
    id: &FrameworkId,
    roles: &BTreeSet<String>,
    offers_to_keep: &[OfferId],
) -> Vec<OfferId> {
    let offers_to_keep: BTreeSet<OfferId> = offers_to_keep.iter().copied().collect();
    let Some(framework) = state.frameworks.get(id) else {
        return Vec::new();
    };
    let fits = |offer: &OfferId| {
        offers_to_keep.contains(offer)
            && state
                .offers
                .get(offer)
                .is_some_and(|offer| roles.contains(&offer.role))
    };
    let unfit: Vec<OfferId> = framework
        .offers
        .iter()
        .filter(|offer| !fits(offer))
        .copied()
        .collect();
    for offer in &unfit {
        state.consume_offer(*offer, Consumption::Rescinded);
    }
    if let Some(framework) = state.framework_mut(id) {
        // Offers that the allocator has already planned carry the old version, so they will not be made.
        framework.description_version += 1;
        let mut kept_filters = OrdMap::new();
        for (agent, filters) in &framework.filters {
            let filters: Vec<_> = filters
                .iter()
                .filter(|filter| roles.contains(&filter.role))
                .cloned()
                .collect();
            if !filters.is_empty() {
                kept_filters.insert(agent.clone(), filters);
            }
        }
        framework.filters = kept_filters;
    }
    unfit
}

#[cfg(test)]
mod tests;
