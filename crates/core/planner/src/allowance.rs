//! The amounts that one pool may take beside its use: below its limits, and without the unused guarantees of others.
//! The rules are those of the allocator, plus lending.

use std::collections::BTreeMap;

use regency_resources::{Milli, Quantities};

use crate::cluster::{Account, Cluster, Horizon, PoolName};
use crate::loans::reclaimable;
use crate::placement::{Access, QuotaRules};

/// The reason why tasks get no room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// Too few agents have room.
    Agents,
    /// The pool would exceed its limit of this resource.
    Limit(String),
    /// This resource is kept for the guarantees of other pools.
    Guarantees(String),
    /// The pool would exceed its own guarantee, and was to stay within it.
    OwnGuarantee,
}

/// Amounts by resource, which may be negative. A resource without an entry is not bounded.
type Bounds = BTreeMap<String, Milli>;

#[derive(Debug, Default)]
pub(crate) struct Allowance {
    below_limits: Bounds,
    /// For each resource of the pool's guarantee, the unused part.
    below_guarantee: Bounds,
    /// For each resource that is kept for other pools, the room beyond that.
    surplus: Bounds,
    /// The resources of which the pool must stay within its guarantee.
    bound_by_guarantee: Option<Vec<String>>,
}

impl Allowance {
    pub(crate) fn new(cluster: &Cluster<'_>, pool: PoolName<'_>, access: Access<'_>) -> Self {
        if access.quota == QuotaRules::None {
            return Self::default();
        }
        let account = cluster.account(pool);
        let mut own = use_at(account, access.horizon);
        if let Some(claim) = cluster.waiting.get(&pool)
            && access.respects(cluster, pool, pool, claim)
        {
            own.add_all(&claim.amounts);
        }
        let rest = |name: &str, amount: Milli| (name.to_owned(), amount - own.get(name));
        let limits = account.quota.limits.iter();
        let guarantees = account.quota.guarantees.iter();
        Self {
            below_limits: limits.map(|(name, it)| rest(name, *it)).collect(),
            below_guarantee: guarantees.map(|(name, it)| rest(name, it)).collect(),
            surplus: match access.quota {
                QuotaRules::All => surplus(cluster, pool, access),
                QuotaRules::Limits | QuotaRules::None => Bounds::new(),
            },
            bound_by_guarantee: access.bound_by_guarantee.map(<[String]>::to_vec),
        }
    }

    /// Checks that the pool may take these amounts in all.
    pub(crate) fn check(&self, amounts: &Quantities) -> Result<(), Shortage> {
        if let Some((name, _)) = amounts
            .iter()
            .find(|(name, it)| self.is_over_limit(name, *it))
        {
            return Err(Shortage::Limit(name.to_owned()));
        }
        if let Some((name, _)) = amounts.iter().find(|(name, it)| self.is_kept(name, *it)) {
            return Err(Shortage::Guarantees(name.to_owned()));
        }
        match &self.bound_by_guarantee {
            Some(short) if !self.is_within_guarantee(short, amounts) => Err(Shortage::OwnGuarantee),
            _ => Ok(()),
        }
    }

    /// Whether the pool may not take this amount of a resource.
    pub(crate) fn is_short_of(&self, name: &str, amount: Milli) -> bool {
        self.is_over_limit(name, amount) || self.is_kept(name, amount)
    }

    fn is_over_limit(&self, name: &str, amount: Milli) -> bool {
        self.below_limits.get(name).is_some_and(|it| amount > *it)
    }

    fn is_kept(&self, name: &str, amount: Milli) -> bool {
        self.below_guarantee.get(name).is_none_or(|it| amount > *it)
            && self.surplus.get(name).is_some_and(|it| amount > *it)
    }

    /// It is judged by the `short` resources that the guarantee names, or by all that it names if there are none.
    fn is_within_guarantee(&self, short: &[String], amounts: &Quantities) -> bool {
        let names_short = short.iter().any(|it| self.below_guarantee.contains_key(it));
        let mut judged = self
            .below_guarantee
            .iter()
            .filter(|(name, _)| !names_short || short.contains(name));
        judged.clone().any(|(name, _)| amounts.has(name))
            && judged.all(|(name, it)| amounts.get(name) <= *it)
    }

    /// The cpus that the pool could take of `headroom`.
    pub(crate) fn cpus(&self, headroom: &Quantities) -> Milli {
        let cpus = |bounds: &Bounds| bounds.get("cpus").copied();
        let guaranteed = cpus(&self.below_guarantee).unwrap_or_default();
        let not_kept = cpus(&self.surplus).map(|it| it.max(guaranteed));
        [cpus(&self.below_limits), not_kept]
            .into_iter()
            .flatten()
            .fold(headroom.get("cpus"), Milli::min)
    }
}

fn use_at(account: &Account, horizon: Horizon) -> Quantities {
    let mut used = account.used.clone();
    match horizon {
        Horizon::Now => {
            used.add_all(&account.offered);
            used.add_all(&account.ending);
            used
        }
        Horizon::Soon => used,
        Horizon::AfterJobs => used.less(&account.of_runs),
    }
}

/// The room beyond the unused guarantees of other pools. A lent guarantee is not kept from a borrower. From others it
/// is kept only as far as preemption could not give it back, or borrowers would keep them from room that is nobody's.
fn surplus(cluster: &Cluster<'_>, pool: PoolName<'_>, access: Access<'_>) -> Bounds {
    let mut kept = Quantities::new();
    let mut lent = Quantities::new();
    for (name, account) in &cluster.accounts {
        let guarantee = &account.quota.guarantees;
        if *name != pool && !guarantee.is_empty() {
            let sum = if account.lends { &mut lent } else { &mut kept };
            sum.add_all(&guarantee.less(&use_at(account, access.horizon)));
        }
    }
    if !access.borrows && !lent.is_empty() {
        let borrowers = cluster.accounts.values();
        for account in borrowers.filter(|_| access.horizon != Horizon::AfterJobs) {
            let guarantee = &account.quota.guarantees;
            lent = lent.less(&reclaimable(guarantee, &account.used, &account.preemptible));
        }
        kept.add_all(&lent);
    }
    if kept.is_empty() {
        return Bounds::new();
    }
    let headroom = cluster.headroom(access.horizon);
    kept.iter()
        .map(|(name, it)| (name.to_owned(), headroom.get(name) - it))
        .collect()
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
