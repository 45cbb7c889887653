//! The name of a pool, and its account in the planner's model of the cluster.
//!
//! A pool's *limit* is the most that it may use, and its *guarantee* is kept free for it. Its
//! *account* has that configuration, and what the pool uses once the planned changes take effect.

use std::borrow::Borrow;
use std::fmt;

use regency_resources::{Milli, Quantities, role};
use regency_state::State;
use regency_state::model::{PoolPolicy, Quota};

/// The name of a pool: a top-level role, never one below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PoolName<'a>(&'a str);

impl<'a> PoolName<'a> {
    /// The pool that a role belongs to.
    #[must_use]
    pub fn from_role(role: &'a str) -> Self {
        Self(role::top(role))
    }

    /// Its text.
    #[must_use]
    pub const fn as_str(self) -> &'a str {
        self.0
    }
}

impl Borrow<str> for PoolName<'_> {
    fn borrow(&self) -> &str {
        self.0
    }
}

impl fmt::Display for PoolName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The precedence of a pool. The greater is served first; among equals, fair shares decide.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PoolPrecedence {
    pub(crate) is_below_guarantee: bool,
    pub(crate) priority: u32,
}

/// The configuration and use of one pool. Amounts are those that count against quotas.
#[derive(Debug, Default)]
pub(crate) struct PoolAccount {
    pub(crate) policy: PoolPolicy,
    pub(crate) quota: Quota,
    pub(crate) weight: Milli,
    /// The use once pending kills have ended. It includes resources that are set aside for its apps and runs or
    /// offered to them, and excludes tasks that are being killed.
    pub(crate) used_soon: Quantities,
    /// The offers that are not included in `used_soon`.
    pub(crate) offered: Quantities,
    /// Its tasks that are being killed.
    pub(crate) ending: Quantities,
    /// The part of `used_soon` that returns when all runs have ended.
    pub(crate) used_by_runs: Quantities,
    /// The part of `used_soon` that preemptible runs have on agents where other tasks could take their
    /// place.
    pub(crate) preemptible: Quantities,
    /// Whether others may borrow its unused guarantee now.
    pub(crate) lends: bool,
}

impl PoolAccount {
    pub(super) fn new(state: &State, pool: PoolName<'_>) -> Self {
        let consumed = state.consumed_quota(pool.as_str());
        Self {
            policy: state.policy_of(pool.as_str()),
            quota: state.quota_of(pool.as_str()),
            weight: state.weight_of(pool.as_str()),
            used_soon: consumed.without_offers(),
            offered: consumed.offered,
            ..Self::default()
        }
    }

    pub(crate) fn unused_guarantee(&self) -> Quantities {
        self.quota.guarantees.less(&self.used_soon)
    }

    /// A pool is below its guarantee only if that holds for each guaranteed resource.
    pub(crate) fn precedence(&self) -> PoolPrecedence {
        let guarantees = &self.quota.guarantees;
        PoolPrecedence {
            is_below_guarantee: !guarantees.is_empty()
                && guarantees
                    .iter()
                    .all(|(name, it)| self.used_soon.get(name) < it),
            priority: self.policy.priority,
        }
    }

    /// Its use above its limits. Resources within their limit are absent, since `Quantities` drops
    /// amounts of zero or less.
    pub(crate) fn excess_over_limits(&self) -> Quantities {
        let limits = self.quota.limits.iter();
        limits
            .map(|(name, limit)| (name.clone(), self.used_soon.get(name) - *limit))
            .collect()
    }

    /// Whether its limits allow these further amounts.
    pub(crate) fn limits_allow(&self, amounts: &Quantities) -> bool {
        amounts.iter().all(|(name, amount)| {
            let limit = self.quota.limits.get(name);
            limit.is_none_or(|it| self.used_soon.get(name) + amount <= *it)
        })
    }
}
