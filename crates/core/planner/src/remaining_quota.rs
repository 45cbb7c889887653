//! The remaining quota of a pool, which the planner checks before it gives room to the pool's tasks.
//!
//! A *pool* is a top-level role. It may take more resources as long as it stays within its limits, and leaves enough
//! for the unused guarantees of the other pools. These are also the rules for offers to frameworks. In addition, a pool
//! may lend its unused guarantee to *borrowers*, the preemptible runs of other pools.
//!
//! For example, 10 cpus are free in the cluster (the *headroom*), and another pool has 6 unused cpus of a guarantee
//! that it does not lend. That leaves a *surplus* of 4. A pool may take those 4, or the unused part of its own
//! guarantee if that is more, but never more than its limit leaves.
//!
//! All amounts are computed for a *horizon*, the time for which the planner looks for room: now, *soon* (when offers
//! have returned and pending kills have taken effect), or after all jobs have ended.

use std::collections::BTreeMap;

use regency_resources::{Milli, Quantities};

use crate::cluster::{Cluster, Horizon, PoolAccount, PoolName};
use crate::loans::reclaimable;
use crate::room_rules::{EnforcedQuotas, RoomRules};

/// The reason why tasks get no room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// Too few agents have room.
    Agents,
    /// The pool would exceed its limit of this resource.
    Limit(String),
    /// This resource is kept for the guarantees of other pools.
    Guarantees(String),
    /// The pool would exceed its own guarantee, which [`RoomRules::within_own_guarantee_of`] forbids.
    OwnGuarantee,
}

/// Amounts by resource, which may be negative. A resource without an entry is not bounded.
type Bounds = BTreeMap<String, Milli>;

/// The bounds on what one pool may take in addition to its current use.
#[derive(Debug, Default)]
pub(crate) struct RemainingQuota {
    /// For each limited resource, the limit minus the pool's use.
    below_limits: Bounds,
    /// For each resource of the pool's guarantee, the unused part.
    below_guarantee: Bounds,
    /// For each resource that is guaranteed to other pools, the free amount beyond their
    /// guarantees.
    surplus: Bounds,
    /// Set if the pool preempts to get its guarantee back. It must then stay within its guarantee of
    /// these resources, which the waiting work lacks.
    within_own_guarantee_of: Option<Vec<String>>,
}

impl RemainingQuota {
    pub(crate) fn new(cluster: &Cluster<'_>, pool: PoolName<'_>, rules: RoomRules<'_>) -> Self {
        if rules.quota == EnforcedQuotas::None {
            return Self::default();
        }
        let account = cluster.account(pool);
        let mut usage = usage_at(account, rules.horizon);
        // The pool's *waiting claim* collects room for an app or run that does not fit yet. If the rules let that work
        // go first, its claim counts as used. Otherwise later tasks would take the quota that it needs.
        if let Some((claim_pool, claim)) = cluster.waiting_claims.get_key_value(&pool)
            && rules.avoids_waiting_claim(cluster, pool, *claim_pool, claim)
        {
            usage.add_all(&claim.amounts);
        }
        let remaining = |name: &str, amount: Milli| (name.to_owned(), amount - usage.get(name));
        let limits = account.quota.limits.iter();
        let guarantees = account.quota.guarantees.iter();
        Self {
            below_limits: limits
                .map(|(name, limit)| remaining(name, *limit))
                .collect(),
            below_guarantee: guarantees
                .map(|(name, guarantee)| remaining(name, guarantee))
                .collect(),
            surplus: match rules.quota {
                EnforcedQuotas::All => lasting_surplus(cluster, pool, rules),
                EnforcedQuotas::Limits | EnforcedQuotas::None => Bounds::new(),
            },
            within_own_guarantee_of: rules.within_own_guarantee_of.map(<[String]>::to_vec),
        }
    }

    /// Checks that the pool may take these amounts in all.
    pub(crate) fn check(&self, amounts: &Quantities) -> Result<(), Shortage> {
        for (name, amount) in amounts.iter() {
            if self.is_over_limit(name, amount) {
                return Err(Shortage::Limit(name.to_owned()));
            }
        }
        for (name, amount) in amounts.iter() {
            if self.is_needed_for_guarantees(name, amount) {
                return Err(Shortage::Guarantees(name.to_owned()));
            }
        }
        match &self.within_own_guarantee_of {
            Some(scarce) if !self.is_within_guarantee(scarce, amounts) => {
                Err(Shortage::OwnGuarantee)
            }
            _ => Ok(()),
        }
    }

    /// Whether the pool may not take this amount of a resource.
    pub(crate) fn is_short_of(&self, name: &str, amount: Milli) -> bool {
        self.is_over_limit(name, amount) || self.is_needed_for_guarantees(name, amount)
    }

    fn is_over_limit(&self, name: &str, amount: Milli) -> bool {
        self.below_limits.get(name).is_some_and(|it| amount > *it)
    }

    /// Whether the amount exceeds both the pool's unused guarantee and the surplus.
    fn is_needed_for_guarantees(&self, name: &str, amount: Milli) -> bool {
        let unused_guarantee = self.below_guarantee.get(name);
        if unused_guarantee.is_some_and(|unused| amount <= *unused) {
            return false;
        }
        let surplus = self.surplus.get(name);
        surplus.is_some_and(|surplus| amount > *surplus)
    }

    /// Whether `amounts` fit into the unused part of the pool's guarantee, and take at least some of it.
    ///
    /// `scarce` names the resources that the waiting work lacks. If the guarantee covers any of them, only those are
    /// checked. Otherwise all resources of the guarantee are checked. For example, with a guarantee of cpus and mem,
    /// work that lacks only cpus may exceed the guarantee of mem, but work that lacks only gpus must stay within both.
    fn is_within_guarantee(&self, scarce: &[String], amounts: &Quantities) -> bool {
        let checks_only_scarce = scarce
            .iter()
            .any(|name| self.below_guarantee.contains_key(name));
        let mut uses_guarantee = false;
        for (name, unused) in &self.below_guarantee {
            if checks_only_scarce && !scarce.contains(name) {
                continue;
            }
            if amounts.get(name) > *unused {
                return false;
            }
            uses_guarantee = uses_guarantee || amounts.has(name);
        }
        uses_guarantee
    }

    /// The cpus that the pool could take of `headroom`.
    pub(crate) fn available_cpus(&self, headroom: &Quantities) -> Milli {
        let cpus_of = |bounds: &Bounds| bounds.get("cpus").copied();
        let mut cpus = headroom.get("cpus");
        if let Some(below_limit) = cpus_of(&self.below_limits) {
            cpus = cpus.min(below_limit);
        }
        if let Some(surplus) = cpus_of(&self.surplus) {
            let unused_guarantee = cpus_of(&self.below_guarantee).unwrap_or_default();
            cpus = cpus.min(surplus.max(unused_guarantee));
        }
        cpus
    }
}

/// The amounts that count against a pool's quota at `horizon`. The account stores the use at the horizon `Soon`. The
/// use now also includes the offers that will return, and the tasks that are being killed (`ending`).
fn usage_at(account: &PoolAccount, horizon: Horizon) -> Quantities {
    let mut used = account.used_soon.clone();
    match horizon {
        Horizon::Now => {
            used.add_all(&account.offered);
            used.add_all(&account.ending);
            used
        }
        Horizon::Soon => used,
        Horizon::AfterJobs => used.less(&account.used_by_runs),
    }
}

/// Like [`surplus`], but a launch must also leave enough for the time when pending kills have taken effect. A pool may
/// meet its guarantee now only with tasks that are being killed, and whose room is claimed already.
fn lasting_surplus(cluster: &Cluster<'_>, pool: PoolName<'_>, rules: RoomRules<'_>) -> Bounds {
    let mut bounds = surplus(cluster, pool, rules);
    let mut accounts = cluster.accounts.values();
    if rules.horizon == Horizon::Now && accounts.any(|account| !account.ending.is_empty()) {
        let after_kills = RoomRules {
            horizon: Horizon::Soon,
            ..rules
        };
        for (name, later_amount) in surplus(cluster, pool, after_kills) {
            let amount = bounds.entry(name).or_insert(later_amount);
            *amount = later_amount.min(*amount);
        }
    }
    bounds
}

/// The free amounts beyond the unused guarantees of the other pools.
///
/// A guarantee that is lent does not restrict a borrower. It restricts other work only by the part
/// that preempting the borrowers would not recover. Otherwise the loan would count twice: as used
/// by the borrower, and as held back for the lender.
///
/// For example, 5 cpus are free, a lender has 6 unused cpus, and preempting its borrowers would
/// recover 4. Only 6 - 4 = 2 are protected, so work that does not borrow has a surplus of 3.
fn surplus(cluster: &Cluster<'_>, pool: PoolName<'_>, rules: RoomRules<'_>) -> Bounds {
    let mut protected = Quantities::new();
    let mut lent = Quantities::new();
    for (other_pool, account) in &cluster.accounts {
        let guarantee = &account.quota.guarantees;
        if *other_pool == pool || guarantee.is_empty() {
            continue;
        }
        let unused = guarantee.less(&usage_at(account, rules.horizon));
        if account.lends {
            lent.add_all(&unused);
        } else {
            protected.add_all(&unused);
        }
    }
    if !rules.may_borrow_guarantees && !lent.is_empty() {
        protected.add_all(&unrecoverable_part(cluster, lent, rules.horizon));
    }
    if protected.is_empty() {
        return Bounds::new();
    }
    let headroom = cluster.headroom(rules.horizon);
    protected
        .iter()
        .map(|(name, amount)| (name.to_owned(), headroom.get(name) - amount))
        .collect()
}

/// The part of the `lent` guarantees that preempting all borrowers would not recover.
fn unrecoverable_part(cluster: &Cluster<'_>, mut lent: Quantities, horizon: Horizon) -> Quantities {
    // When all jobs have ended, no borrower is left to preempt.
    if horizon == Horizon::AfterJobs {
        return lent;
    }
    for account in cluster.accounts.values() {
        let guarantee = &account.quota.guarantees;
        // Preemption recovers a pool's preemptible use, as far as that is above the pool's guarantee.
        lent = lent.less(&reclaimable(
            guarantee,
            &account.used_soon,
            &account.preemptible,
        ));
    }
    lent
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn a_pool_stays_below_its_limit() {
        let mut site = Site::new(&["cpus:4"]);
        site.set_pool(Pool::new("batch").limit("cpus:3"));
        site.want(Work::run("array", 1, 9).in_role("batch"));
        site.settle();
        assert_eq!(site.running(), json!({"array": 3}));
    }

    #[test]
    fn an_unused_guarantee_is_kept_unless_it_is_lent_to_a_preemptible_run() {
        for (lends, is_preemptible, n_tasks) in
            [(false, true, 1), (true, false, 1), (true, true, 4)]
        {
            let mut site = Site::new(&["cpus:4"]);
            site.set_pool(Pool {
                lends,
                ..Pool::new("ml").guarantee("cpus:3")
            });
            site.want(Work {
                is_preemptible,
                ..Work::run("array", 1, 9)
            });
            site.settle();
            assert_eq!(site.running(), json!({"array": n_tasks}));
        }
    }
}
