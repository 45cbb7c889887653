//! The amounts that one pool may take beside its use: below its limits, and without the unused guarantees of others.
//! The rules are those of the allocator, plus lending.

use std::collections::BTreeMap;

use regency_resources::{Milli, Quantities};
use regency_workload::pool::reclaimable;

use super::cluster::{Account, Cluster};
use super::fit::{Access, Horizon};
use super::name::PoolName;

/// The reason why a demand gets no resources.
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

#[derive(Debug)]
pub(super) struct Allowance {
    below_limits: BTreeMap<String, Milli>,
    /// For each resource of the pool's guarantee, the unused part; negative above it.
    below_guarantee: BTreeMap<String, Milli>,
    /// For each resource that is kept for other pools, what is free beyond that.
    surplus: BTreeMap<String, Milli>,
    stays_within_guarantee: bool,
}

impl Allowance {
    pub(super) fn new(cluster: &Cluster<'_>, pool: PoolName<'_>, access: Access) -> Self {
        let used = |account: &Account| match access.horizon {
            Horizon::Now => account.used.clone(),
            Horizon::AfterJobs => account.used.less(&account.of_jobs),
        };
        let mut headroom = cluster.headroom.clone();
        let [mut kept, mut lendable, mut cover] = [const { Quantities::new() }; 3];
        for (name, account) in &cluster.accounts {
            let guarantee = &account.quota.guarantees;
            match access.horizon {
                Horizon::Now => {
                    cover.add_all(&reclaimable(guarantee, &account.used, &account.preemptible))
                }
                Horizon::AfterJobs => headroom.add_all(&account.of_jobs),
            }
            if *name != pool && !guarantee.is_empty() {
                let sum = if account.lends {
                    &mut lendable
                } else {
                    &mut kept
                };
                sum.add_all(&guarantee.less(&used(account)));
            }
        }
        if !access.borrows {
            kept.add_all(&lendable.less(&cover));
        }
        let account = cluster.account(pool);
        let mut own = used(account);
        let claim = cluster
            .waiting
            .get(&pool)
            .filter(|it| access.respects(cluster, pool, pool, it));
        claim.inspect(|it| own.add_all(&it.amounts));
        let left = |(name, amount): (&str, Milli)| (name.to_owned(), amount - own.get(name));
        Self {
            below_limits: account
                .quota
                .limits
                .iter()
                .map(|(name, it)| left((name, *it)))
                .collect(),
            below_guarantee: account.quota.guarantees.iter().map(left).collect(),
            surplus: kept
                .iter()
                .map(|(name, it)| (name.to_owned(), headroom.get(name) - it))
                .collect(),
            stays_within_guarantee: access.stays_within_guarantee,
        }
    }

    /// Checks that the pool may take these amounts in all.
    pub(super) fn check(&self, amounts: &Quantities) -> Result<(), Shortage> {
        let exceeds = |room: &BTreeMap<String, Milli>, name: &str| {
            room.get(name).map(|it| amounts.get(name) > *it)
        };
        for (name, _) in amounts.iter() {
            if exceeds(&self.below_limits, name) == Some(true) {
                return Err(Shortage::Limit(name.to_owned()));
            }
        }
        for (name, _) in amounts.iter() {
            if exceeds(&self.below_guarantee, name) != Some(false)
                && exceeds(&self.surplus, name) == Some(true)
            {
                return Err(Shortage::Guarantees(name.to_owned()));
            }
        }
        let mut named = self.below_guarantee.iter();
        let is_within = named.clone().any(|(name, _)| amounts.has(name))
            && named.all(|(name, it)| amounts.get(name) <= *it);
        match is_within || !self.stays_within_guarantee {
            true => Ok(()),
            false => Err(Shortage::OwnGuarantee),
        }
    }

    /// The cpus that the pool could take of `headroom`.
    pub(super) fn cpus(&self, headroom: &Quantities) -> Milli {
        let get = |room: &BTreeMap<String, Milli>| room.get("cpus").copied();
        let unkept =
            get(&self.surplus).map(|it| it.max(get(&self.below_guarantee).unwrap_or_default()));
        [get(&self.below_limits), unkept]
            .into_iter()
            .flatten()
            .fold(headroom.get("cpus"), Milli::min)
    }
}
