//! The offers that conflict with new quotas: those above a role's limits, and those that hold what guarantees lack.

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_resources::{Milli, Quantities, role};

use super::exceeded_limits;
use crate::command::QuotaConfig;
use crate::commands::offer::rescind_offer;
use crate::effect::Effect;
use crate::model::Offer;
use crate::state::State;
use crate::state::role::quota_amounts;

/// Returns one effect for each rescinded offer.
pub(super) fn rescind(state: &mut State, configs: &[QuotaConfig]) -> Vec<Effect> {
    let mut effects = Vec::new();
    for config in configs {
        rescind_above_limits(state, config, &mut effects);
    }
    rescind_for_guarantees(state, configs, &mut effects);
    effects
}

/// Rescinds a role's offers, newest first, until its consumption including offers is within its limits. Its consumption
/// without offers may still exceed limits that were forced.
fn rescind_above_limits(state: &mut State, config: &QuotaConfig, effects: &mut Vec<Effect>) {
    if config.quota.limits.is_empty() {
        return;
    }
    let mut consumption = state.consumed_quota(&config.role);
    let offers: Vec<Arc<Offer>> = state
        .offers
        .values()
        .rev()
        .filter(|offer| role::top(&offer.role) == config.role)
        .cloned()
        .collect();
    for offer in offers {
        let consumed_or_offered = consumption.including_offers();
        let amounts = quota_amounts(&offer.resources);
        if exceeded_limits(&config.quota, &consumed_or_offered).any(|name| amounts.has(name)) {
            rescind_offer(state, offer.id, effects);
            consumption.offered = consumption.offered.less(&amounts);
        }
    }
}

/// Rescinds offers of other roles, newest first, until enough is free for the unmet guarantees, or nothing more can be
/// rescinded without taking from another guarantee.
fn rescind_for_guarantees(state: &mut State, configs: &[QuotaConfig], effects: &mut Vec<Effect>) {
    if configs
        .iter()
        .all(|config| config.quota.guarantees.is_empty())
    {
        return;
    }
    let mut roles = guaranteed_roles(state);
    let mut unmet_guarantees = Quantities::new();
    for guaranteed in roles.values() {
        unmet_guarantees.add_all(&guaranteed.unmet());
    }
    let mut free = free_amounts(state);
    let offers: Vec<Arc<Offer>> = state.offers.values().rev().cloned().collect();
    for offer in offers {
        let amounts = quota_amounts(&offer.resources);
        let is_still_lacking =
            |(name, _): (&str, Milli)| free.get(name) < unmet_guarantees.get(name);
        if !amounts.iter().any(is_still_lacking) {
            continue;
        }
        if let Some(holder) = roles.get_mut(role::top(&offer.role)) {
            if !holder.can_spare(&amounts) {
                continue;
            }
            holder.consumed_or_offered = holder.consumed_or_offered.less(&amounts);
        }
        rescind_offer(state, offer.id, effects);
        free.add_all(&amounts);
    }
}

struct GuaranteedRole {
    guarantees: Quantities,
    consumed_or_offered: Quantities,
}

impl GuaranteedRole {
    fn unmet(&self) -> Quantities {
        self.guarantees.less(&self.consumed_or_offered)
    }

    /// With 4 cpus guaranteed and 6 consumed or offered, it can spare an offer of 2 cpus, but not one of 3.
    fn can_spare(&self, offered: &Quantities) -> bool {
        let without_offer = self.consumed_or_offered.less(offered);
        self.guarantees.less(&without_offer) == self.unmet()
    }
}

fn guaranteed_roles(state: &State) -> BTreeMap<String, GuaranteedRole> {
    state
        .role_configs
        .values()
        .filter(|config| !config.quota.guarantees.is_empty())
        .map(|config| {
            let guaranteed = GuaranteedRole {
                guarantees: config.quota.guarantees.clone(),
                consumed_or_offered: state.consumed_quota(&config.role).including_offers(),
            };
            (config.role.clone(), guaranteed)
        })
        .collect()
}

fn free_amounts(state: &State) -> Quantities {
    let mut free = Quantities::new();
    for agent in state.agents.values().filter(|a| a.is_registered()) {
        free.add_all(&quota_amounts(&agent.unused_and_unoffered()));
    }
    free
}
