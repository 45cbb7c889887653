//! The handler of `UpdatePool`, which sets the quota, weight and policy of a top-level role in one entry.
//!
//! A *pool* is a top-level role. The command carries the configuration that its sender read (`before`) and the new one
//! (`after`). It is refused if the stored configuration is no longer `before`.

use regency_resources::role::parent;

use super::role;
use crate::applied::ApplyResult;
use crate::command::{QuotaConfig, UpdatePool};
use crate::model::{RoleConfig, check_weight};
use crate::outcome::Refusal;
use crate::state::State;

/// Replaces the configuration, and rescinds the offers that conflict with its quota.
pub(crate) fn update(state: &mut State, command: &UpdatePool) -> ApplyResult {
    let after = &command.after;
    let quota = [QuotaConfig {
        role: after.role.clone(),
        quota: after.quota.clone(),
    }];
    if let Err(refusal) = check(state, command, &quota) {
        return refusal.into();
    }
    role::configure(state, &after.role, |config| config.clone_from(after));
    role::store_quotas(state, &quota)
}

fn check(state: &State, command: &UpdatePool, quota: &[QuotaConfig]) -> Result<(), Refusal> {
    let after = &command.after;
    let level = state.feature_level();
    let name = after.role.as_str();
    if parent(name).is_some() {
        return Err(Refusal::RoleConfigInvalid(format!(
            "'{name}' is a nested role, and only top-level roles are pools"
        )));
    }
    after.quota.check(name, level)?;
    if let Some(weight) = after.weight {
        check_weight(name, weight, level)?;
    }
    if let Some(policy) = after.pool {
        policy.check()?;
    }
    let current = match state.role_config(name) {
        Some(stored) => RoleConfig::clone(stored),
        None => RoleConfig::new(name),
    };
    if command.before != current {
        return Err(Refusal::PoolChanged(name.to_owned()));
    }
    // An empty configuration is not stored, so it does not count against the limit of configured roles.
    let configured_role = if after.is_empty() { None } else { Some(name) };
    role::check_configured_roles_limit(state, configured_role.into_iter())?;
    // A cluster that has shrunk must not keep operators from lowering a guarantee.
    let old_guarantees = &command.before.quota.guarantees;
    let skips_capacity_check = command.force || old_guarantees.contains(&after.quota.guarantees);
    if skips_capacity_check {
        return Ok(());
    }
    role::check_capacity(state, quota)
}
