//! The configuration of roles: quotas, weights and pool policies, with their validation.

use std::collections::BTreeMap;

use regency_resources::{Milli, Quantities, role};

use super::{PoolPolicy, role_name};
use crate::bounds;

/// The least weight there is.
pub const WEIGHT_MIN: Milli = Milli(1);
/// The greatest weight there is.
pub const WEIGHT_MAX: Milli = Milli::INPUT_MAX;

/// The largest amount of a resource in a quota. As in Mesos, 2^40 for resources counted in megabytes.
const fn amount_max(name: &str) -> Milli {
    match name.as_bytes() {
        b"mem" | b"disk" => Milli::INPUT_MAX,
        _ => Milli::from_units(1_000_000_000_000),
    }
}

/// A defect in a role's name, quota, weight or pool policy, with field and value. The text is part of the verdict of an
/// entry, so masters of all versions must produce the same.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRoleConfig(pub(super) String);

/// The guarantees and limits of a top-level role together with the roles below it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Quota {
    /// The guaranteed amounts.
    pub guarantees: Quantities,
    /// The limits by resource name, zero included; a resource that is not named is unlimited.
    pub limits: BTreeMap<String, Milli>,
}

impl Quota {
    /// Whether the quota has neither guarantees nor limits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.guarantees.is_empty() && self.limits.is_empty()
    }

    /// The limits as text, `cpus:4; mem:1024`.
    #[must_use]
    pub fn limits_text(&self) -> String {
        let all: Vec<String> = self
            .limits
            .iter()
            .map(|(name, amount)| format!("{name}:{amount}"))
            .collect();
        all.join("; ")
    }

    /// Whether this can be the quota of the role, at the feature level `level`, which decides the valid names.
    ///
    /// # Errors
    /// The first thing that is wrong, with field and value.
    pub fn check(&self, name: &str, level: u32) -> Result<(), InvalidRoleConfig> {
        role_name::check(name, level)?;
        self.check_amounts(name)
    }

    /// Checks the quota without validating the role's name, which is known to have been accepted for a quota.
    pub(crate) fn check_amounts(&self, name: &str) -> Result<(), InvalidRoleConfig> {
        if role::parent(name).is_some() {
            return Err(InvalidRoleConfig(format!(
                "quota on nested role '{name}' is not supported, only on top-level roles"
            )));
        }
        let limits = self.limits.iter().map(|(n, a)| ("limits", n.as_str(), *a));
        let guarantees = self.guarantees.iter().map(|(n, a)| ("guarantees", n, a));
        for (field, resource, amount) in guarantees.chain(limits) {
            if resource.is_empty() {
                return Err(InvalidRoleConfig(format!(
                    "'{field}' of role '{name}' names no resource"
                )));
            }
            let max = amount_max(resource);
            if amount.0 < 0 || amount > max {
                return Err(InvalidRoleConfig(format!(
                    "'{field}' of role '{name}' has '{resource}:{amount}', which is not within 0 \
                     and {max}"
                )));
            }
        }
        let n = self.guarantees.iter().count().max(self.limits.len());
        if n > bounds::QUOTA_RESOURCES_MAX {
            return Err(InvalidRoleConfig(format!(
                "the quota of role '{name}' names {n} resources, more than {}",
                bounds::QUOTA_RESOURCES_MAX
            )));
        }
        for (resource, guarantee) in self.guarantees.iter() {
            if let Some(limit) = self.limits.get(resource)
                && guarantee > *limit
            {
                return Err(InvalidRoleConfig(format!(
                    "guarantees '{}' of role '{name}' exceed its limits '{}'",
                    self.guarantees,
                    self.limits_text()
                )));
            }
        }
        Ok(())
    }
}

/// Whether a role can have this weight, at the feature level `level`, which decides the valid names.
///
/// # Errors
/// What is wrong, with field and value.
pub fn check_weight(name: &str, weight: Milli, level: u32) -> Result<(), InvalidRoleConfig> {
    role_name::check(name, level)?;
    check_weight_range(name, weight)
}

/// Checks the weight without validating the role's name, which is known to have been accepted for a weight.
pub(crate) fn check_weight_range(name: &str, weight: Milli) -> Result<(), InvalidRoleConfig> {
    if weight < WEIGHT_MIN || weight > WEIGHT_MAX {
        return Err(InvalidRoleConfig(format!(
            "'weight' of role '{name}' is {weight}, which is not within {WEIGHT_MIN} and \
             {WEIGHT_MAX}"
        )));
    }
    Ok(())
}

/// The operators' configuration of one role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleConfig {
    /// The role.
    pub role: String,
    /// Its weight among its siblings, when it was given one. Without it, it weighs 1.
    pub weight: Option<Milli>,
    /// Its quota; empty when it has none.
    pub quota: Quota,
    /// Its policy as a pool, when it was given one. Only top-level roles have one.
    pub pool: Option<PoolPolicy>,
}

impl RoleConfig {
    /// A role without weight, quota or policy.
    #[must_use]
    pub fn new(role: &str) -> Self {
        Self {
            role: role.to_owned(),
            weight: None,
            quota: Quota::default(),
            pool: None,
        }
    }

    /// Whether it has neither weight, quota nor policy.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.weight.is_none() && self.quota.is_empty() && self.pool.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(guarantees: &[(&str, i64)], limits: &[(&str, i64)]) -> Quota {
        let amounts = |list: &[(&str, i64)]| -> BTreeMap<String, Milli> {
            list.iter()
                .map(|(name, units)| ((*name).to_owned(), Milli::from_units(*units)))
                .collect()
        };
        Quota {
            guarantees: amounts(guarantees).into(),
            limits: amounts(limits),
        }
    }

    #[test]
    fn quotas_that_mesos_refuses_are_refused() {
        let fine = quota(&[("cpus", 1)], &[("cpus", 1), ("mem", 0)]);
        assert_eq!(fine.check("eng", 2), Ok(()));
        assert_eq!(fine.check("*", 2), Ok(()));
        assert_eq!(quota(&[], &[("mem", 1 << 40)]).check("eng", 2), Ok(()));
        for (role, quota, named) in [
            ("eng/web", &fine, "nested role 'eng/web'"),
            ("", &fine, "'role'"),
            ("a b", &fine, "'a b'"),
            ("eng", &quota(&[("cpus", 2)], &[("cpus", 1)]), "'cpus:2'"),
            ("eng", &quota(&[], &[("cpus", -1)]), "'cpus:-1'"),
            ("eng", &quota(&[], &[("cpus", 1_000_000_000_001)]), "limits"),
            ("eng", &quota(&[("disk", (1 << 40) + 1)], &[]), "guarantees"),
            ("eng", &quota(&[("", 1)], &[]), "names no resource"),
        ] {
            let error = quota.check(role, 2).expect_err(named).to_string();
            assert!(error.contains(named), "{named}: {error}");
        }
        let limits = (0..=bounds::QUOTA_RESOURCES_MAX)
            .map(|n| (format!("r{n}"), Milli(1)))
            .collect();
        let many = Quota {
            limits,
            ..Quota::default()
        };
        assert!(
            many.check("eng", 2)
                .is_err_and(|e| e.to_string().contains("more than"))
        );
    }

    #[test]
    fn weights_are_above_zero() {
        for good in [WEIGHT_MIN, Milli(1500), WEIGHT_MAX] {
            assert_eq!(check_weight("eng/web", good, 2), Ok(()));
        }
        for bad in [Milli(0), Milli(-1), Milli(WEIGHT_MAX.0 + 1)] {
            let error = check_weight("eng", bad, 2)
                .expect_err("no weight")
                .to_string();
            assert!(error.contains(&bad.to_string()), "{error}");
        }
        assert!(check_weight("-a", WEIGHT_MIN, 2).is_err());
    }
}
