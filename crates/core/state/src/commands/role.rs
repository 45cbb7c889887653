//! Handlers for the quotas and weights of roles.
//!
//! A quota is validated against the newest state: the role's consumption and the cluster's capacity at this entry. The
//! same entry rescinds the offers that conflict with it.
//!
//! A quota has *guarantees*, which are kept available for the role, and *limits*.
//!
//! The outcome of each handler is the number of rescinded offers.

mod conflicting_offers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_resources::{Quantities, role};
use regency_types::OfferId;

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{QuotaConfig, RemoveQuota, SetQuota, UpdateQuota, UpdateWeights};
use crate::commands::offer::rescind_offer;
use crate::effect::Effect;
use crate::model::{InvalidRoleConfig, Quota, RoleConfig, check_weight};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

impl From<InvalidRoleConfig> for Refusal {
    fn from(error: InvalidRoleConfig) -> Self {
        Self::RoleConfigInvalid(error.to_string())
    }
}

/// Sets the quotas of the named roles, all or none. An empty quota removes a role's quota.
///
/// Invalid quotas are refused. Without force, so are guarantees beyond the cluster's capacity, and limits below what a
/// role has reserved or in use.
pub(crate) fn update_quota(state: &mut State, command: &UpdateQuota) -> ApplyResult {
    if let Err(refusal) = check_quota_configs(state, &command.configs) {
        return refusal.into();
    }
    if !command.force {
        if let Err(refusal) = check_capacity(state, &command.configs) {
            return refusal.into();
        }
        if let Err(refusal) = check_consumption(state, &command.configs) {
            return refusal.into();
        }
    }
    store_quotas(state, &command.configs)
}

/// Sets a quota in the older form: a guarantee that is also the limit, for a role without a quota. Does not check
/// whether the role already consumes more, as in Mesos, where this form predates limits.
pub(crate) fn set_quota(state: &mut State, command: &SetQuota) -> ApplyResult {
    let configs = [QuotaConfig {
        role: command.role.clone(),
        quota: Quota {
            guarantees: command.guarantee.clone(),
            limits: command.guarantee.clone().into(),
        },
    }];
    if let Err(refusal) = check_quota_configs(state, &configs) {
        return refusal.into();
    }
    if command.guarantee.is_empty() {
        let reason = format!("the guarantee of role '{}' is empty", command.role);
        return Refusal::RoleConfigInvalid(reason).into();
    }
    if !state.quota_of(&command.role).is_empty() {
        return Refusal::QuotaExists(command.role.clone()).into();
    }
    if !command.force
        && let Err(refusal) = check_capacity(state, &configs)
    {
        return refusal.into();
    }
    store_quotas(state, &configs)
}

/// Takes the quota of a role away.
pub(crate) fn remove_quota(state: &mut State, command: &RemoveQuota) -> ApplyResult {
    if state.quota_of(&command.role).is_empty() {
        return Refusal::QuotaUnknown(command.role.clone()).into();
    }
    store_quotas(
        state,
        &[QuotaConfig {
            role: command.role.clone(),
            quota: Quota::default(),
        }],
    )
}

/// Validates each quota configuration on its own.
fn check_quota_configs(state: &State, configs: &[QuotaConfig]) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    for config in configs {
        if !seen.insert(&config.role) {
            let reason = format!("role '{}' is named twice", config.role);
            return Err(Refusal::RoleConfigInvalid(reason));
        }
        config.quota.check(&config.role, state.feature_level())?;
    }
    Ok(())
}

/// Checks that the cluster's capacity covers the guarantees of all roles after the change.
pub(super) fn check_capacity(state: &State, configs: &[QuotaConfig]) -> Result<(), Refusal> {
    let named: BTreeMap<&str, &Quota> = configs
        .iter()
        .map(|c| (c.role.as_str(), &c.quota))
        .collect();
    let mut guaranteed = Quantities::new();
    for config in state.role_configs.values() {
        if !named.contains_key(config.role.as_str()) {
            guaranteed.add_all(&config.quota.guarantees);
        }
    }
    for quota in named.values() {
        guaranteed.add_all(&quota.guarantees);
    }
    let capacity = state.capacity();
    if capacity.contains(&guaranteed) {
        return Ok(());
    }
    // The message is the one that Mesos masters return.
    Err(Refusal::QuotaOvercommitted(format!(
        "total quota guarantees '{guaranteed}' exceed cluster capacity '{capacity}' (use 'force' \
         flag to bypass this check)"
    )))
}

/// Checks that no role's consumption, without offers, exceeds its limits.
fn check_consumption(state: &State, configs: &[QuotaConfig]) -> Result<(), Refusal> {
    let limited: BTreeMap<&str, &QuotaConfig> = configs
        .iter()
        .filter(|config| !config.quota.limits.is_empty())
        .map(|config| (config.role.as_str(), config))
        .collect();
    let roles = limited.keys().copied().collect();
    for (role, consumption) in state.consumed_quotas(&roles) {
        let consumed = consumption.without_offers();
        let quota = &limited[role].quota;
        if exceeded_limits(quota, &consumed).next().is_some() {
            return Err(Refusal::QuotaExceeded(format!(
                "role '{role}' already consumes '{consumed}', which exceeds the limits '{}' (use \
                 'force' flag to bypass this check)",
                quota.limits_text()
            )));
        }
    }
    Ok(())
}

/// The resources of which there is more than the quota allows.
pub(super) fn exceeded_limits<'a>(
    quota: &'a Quota,
    amounts: &'a Quantities,
) -> impl Iterator<Item = &'a str> {
    quota
        .limits
        .iter()
        .filter(|(name, limit)| amounts.get(name) > **limit)
        .map(|(name, _)| name.as_str())
}

/// Checks that configuring these roles stays within the limit of configured roles.
pub(super) fn check_configured_roles_limit<'a>(
    state: &State,
    named: impl Iterator<Item = &'a str>,
) -> Result<(), Refusal> {
    let new: BTreeSet<&str> = named
        .filter(|role| !state.role_configs.contains_key(*role))
        .collect();
    let n = state.role_configs.len() + new.len();
    if n <= bounds::ROLES_CONFIGURED_MAX {
        return Ok(());
    }
    Err(Refusal::RoleConfigInvalid(format!(
        "{n} roles would have a quota or a weight, more than {}",
        bounds::ROLES_CONFIGURED_MAX
    )))
}

/// Stores validated quotas, and rescinds the offers that conflict with them. The outcome counts those offers.
pub(super) fn store_quotas(state: &mut State, configs: &[QuotaConfig]) -> ApplyResult {
    let named = configs.iter().filter(|config| !config.quota.is_empty());
    if let Err(refusal) =
        check_configured_roles_limit(state, named.map(|config| config.role.as_str()))
    {
        return refusal.into();
    }
    for config in configs {
        configure(state, &config.role, |stored| {
            stored.quota = config.quota.clone();
        });
    }
    let mut effects = conflicting_offers::rescind(state, configs);
    let n = effects.len() as u64;
    effects.push(Effect::WakeAllocator);
    ApplyResult::ok(Outcome::Affected { n }, effects)
}

/// Sets the weights of roles. If a weight actually changes for a subscribed framework, all offers are rescinded, so
/// that the next ones follow the new weights (Mesos 1.11).
///
/// The initial weights of a new cluster (`only_if_none_set`) are ignored once any weight has been set.
pub(crate) fn update_weights(state: &mut State, command: &UpdateWeights) -> ApplyResult {
    for (role, weight) in &command.weights {
        if let Err(error) = check_weight(role, *weight, state.feature_level()) {
            return Refusal::from(error).into();
        }
    }
    if command.only_if_none_set
        && state
            .role_configs
            .values()
            .any(|config| config.weight.is_some())
    {
        return ApplyResult::ok(Outcome::Affected { n: 0 }, Vec::new());
    }
    let named = command.weights.iter().map(|(role, _)| role.as_str());
    if let Err(refusal) = check_configured_roles_limit(state, named) {
        return refusal.into();
    }
    let mut changed = BTreeSet::new();
    for (role, weight) in &command.weights {
        if state.weight_of(role) != *weight {
            changed.insert(role.as_str());
        }
        configure(state, role, |config| config.weight = Some(*weight));
    }
    let mut effects = Vec::new();
    if has_framework_within(state, &changed) {
        let all: Vec<OfferId> = state.offers.keys().copied().collect();
        for id in all {
            rescind_offer(state, id, &mut effects);
        }
    }
    let n = effects.len() as u64;
    if !changed.is_empty() {
        effects.push(Effect::WakeAllocator);
    }
    ApplyResult::ok(Outcome::Affected { n }, effects)
}

/// Whether a framework has one of `roles`, or a role below one of them.
fn has_framework_within(state: &State, roles: &BTreeSet<&str>) -> bool {
    let is_within = |subscribed_role: &String| {
        roles.contains(subscribed_role.as_str())
            || role::ancestors(subscribed_role).any(|ancestor| roles.contains(ancestor))
    };
    let frameworks = state.frameworks.values();
    frameworks.flat_map(|f| &f.spec.roles).any(is_within)
}

/// Changes a role's configuration, and removes it if it becomes empty.
pub(super) fn configure(state: &mut State, role: &str, change: impl FnOnce(&mut RoleConfig)) {
    let mut config = match state.role_configs.get(role) {
        Some(config) => RoleConfig::clone(config),
        None => RoleConfig::new(role),
    };
    change(&mut config);
    if config.is_empty() {
        state.role_configs.remove(role);
    } else {
        state.role_configs.insert(role.to_owned(), Arc::new(config));
    }
}

#[cfg(test)]
mod tests;
