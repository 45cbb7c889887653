//! Accessors of [`State`] for quotas and weights, and each role's consumption of its quota.
//!
//! A *claim* sets resources on named agents aside for waiting work: as they become free, nobody else is offered them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_resources::{Milli, Quantities, Resource, Resources, role};

use crate::model::{PoolPolicy, Quota, RoleConfig};
use crate::state::State;

/// The resources that count against the quota of a top-level role, including those of the roles below it.
///
/// Only non-revocable scalars count. Resources on an agent that is not registered do not, just as they are not part of
/// the cluster's capacity.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumedQuota {
    /// Reserved resources, used or not.
    pub reserved: Quantities,
    /// Unreserved resources that tasks and executors use.
    pub allocated: Quantities,
    /// Unreserved resources that are offered.
    pub offered: Quantities,
}

impl ConsumedQuota {
    /// The role's reservations plus its other usage, without offers.
    #[must_use]
    pub fn without_offers(&self) -> Quantities {
        let mut sum = self.reserved.clone();
        sum.add_all(&self.allocated);
        sum
    }

    /// The role's consumption including its offers, which it may accept at any moment.
    #[must_use]
    pub fn including_offers(&self) -> Quantities {
        let mut sum = self.without_offers();
        sum.add_all(&self.offered);
        sum
    }
}

/// Whether offering or using this resource adds to a role's consumed quota. A reserved one counts already, used or not.
#[must_use]
pub fn is_charged(entry: &Resource) -> bool {
    entry.key.reservations.is_empty() && !entry.key.revocable && !entry.key.shared
}

/// Returns the part of `resources` that counts against the quota of the role that is offered or uses them.
#[must_use]
pub fn quota_amounts(resources: &Resources) -> Quantities {
    Quantities::from(&resources.filter(is_charged))
}

impl State {
    /// Returns the configuration of each role that has a quota, a weight or a pool policy, in name order.
    pub fn role_configs(&self) -> impl DoubleEndedIterator<Item = &Arc<RoleConfig>> {
        self.role_configs.values()
    }

    /// The configuration of one role.
    #[must_use]
    pub fn role_config(&self, role: &str) -> Option<&Arc<RoleConfig>> {
        self.role_configs.get(role)
    }

    /// The policy of the pool that a role is, or belongs to.
    #[must_use]
    pub fn policy_of(&self, role: &str) -> PoolPolicy {
        let config = self.role_configs.get(role::top(role));
        config.and_then(|config| config.pool).unwrap_or_default()
    }

    /// The consumed quota of one top-level role.
    #[must_use]
    pub fn consumed_quota(&self, role: &str) -> ConsumedQuota {
        self.indexes.consumed_quota(role)
    }

    /// The amounts that count against the limits of a top-level role: its consumption, its offers and its claims.
    #[must_use]
    pub fn quota_usage_with_offers_and_claims(&self, role: &str) -> Quantities {
        let mut sum = self.consumed_quota(role).including_offers();
        let claims = self.claims().filter(|claim| role::top(&claim.role) == role);
        // The offered parts of claims are in `sum` already.
        for (_, part) in claims.flat_map(|claim| self.unoffered_parts(claim)) {
            sum.add_all(&quota_amounts(&part.resources));
        }
        sum
    }

    /// The quota of a role; empty when it has none.
    #[must_use]
    pub fn quota_of(&self, role: &str) -> Quota {
        let config = self.role_configs.get(role);
        config
            .map(|config| config.quota.clone())
            .unwrap_or_default()
    }

    /// The weight of a role among its siblings: 1 when it was given none.
    #[must_use]
    pub fn weight_of(&self, role: &str) -> Milli {
        let weight = self.role_configs.get(role).and_then(|config| config.weight);
        weight.unwrap_or(Milli::from_units(1))
    }

    /// Returns the consumed quota of these top-level roles. The result has an entry for each of them.
    #[must_use]
    pub fn consumed_quotas<'a>(
        &self,
        roles: &BTreeSet<&'a str>,
    ) -> BTreeMap<&'a str, ConsumedQuota> {
        let consumed = |role: &&'a str| (*role, self.indexes.consumed_quota(role));
        roles.iter().map(consumed).collect()
    }

    /// All non-revocable scalars of the agents that are registered.
    #[must_use]
    pub fn capacity(&self) -> Quantities {
        self.indexes.capacity().quantities()
    }
}

/// The remaining quota limits of roles while offers are issued, by top-level role and resource name.
pub(crate) struct RemainingLimits(BTreeMap<String, BTreeMap<String, Milli>>);

impl RemainingLimits {
    /// Computes what remains of the limits of these roles, for those that have limits.
    pub(crate) fn for_roles<'a>(state: &State, roles: impl Iterator<Item = &'a str>) -> Self {
        let limited: BTreeSet<&str> = roles
            .map(role::top)
            .filter(|role| {
                let config = state.role_configs.get(*role);
                config.is_some_and(|config| !config.quota.limits.is_empty())
            })
            .collect();
        let left = limited.into_iter().map(|role| {
            let usage = state.quota_usage_with_offers_and_claims(role);
            let limits = &state.role_configs[role].quota.limits;
            let left = limits
                .iter()
                .map(|(name, limit)| (name.clone(), *limit - usage.get(name)))
                .collect();
            (role.to_owned(), left)
        });
        Self(left.collect())
    }

    /// Deducts an offer from the remaining limits of its role. Returns `false` and deducts nothing if it exceeds them.
    pub(crate) fn try_deduct(&mut self, role: &str, resources: &Resources) -> bool {
        let Some(left) = self.0.get_mut(role::top(role)) else {
            return true;
        };
        let amounts = quota_amounts(resources);
        let enough = amounts
            .iter()
            .all(|(name, amount)| left.get(name).is_none_or(|left| amount <= *left));
        if enough {
            for (name, amount) in amounts.iter() {
                if let Some(left) = left.get_mut(name) {
                    *left = *left - amount;
                }
            }
        }
        enough
    }
}
