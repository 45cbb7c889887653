//! The candidates of a pass that neither fit nor preempt, and the waiting claim of the first in each pool.

use regency_resources::Quantities;
use regency_state::charged;
use regency_types::DurationMs;
use regency_workload::pool::wanted_pools;

use super::{DemandKey, Pass, access};
use crate::pools::allowance::{Allowance, Shortage};
use crate::pools::candidate::Head;
use crate::pools::cluster::WaitingClaim;
use crate::pools::fit::{Access, Deference, Demand, Horizon};
use crate::pools::name::PoolName;

/// After this time as the first of its pool, a run may wait with a claim against smaller runs of pools with lower shares.
const STARVATION: DurationMs = DurationMs::from_secs(300);

impl<'a> Pass<'a, '_> {
    /// Records that a candidate waits in a role, and gives it the waiting claim of the pool if that is its due.
    pub(super) fn wait(&mut self, at: usize, head: &Head<'a>, role: &'a str) {
        let pool = PoolName::from_role(role);
        let access = Access {
            deference: Deference::None,
            ..access(head)
        };
        let smallest = self.with_demand(at, head, role, |cluster, demand| {
            let demand = Demand {
                wanted: demand.required,
                ..demand
            };
            cluster
                .place(
                    &demand,
                    Access {
                        horizon: Horizon::AfterJobs,
                        ..access
                    },
                )
                .ok()
        });
        // One that can never fit claims nothing, and raises no price.
        let Some(smallest) = smallest else {
            let key = DemandKey {
                owner: head.owner.clone(),
                role: role.to_owned(),
            };
            self.timers.unfit.insert(key, self.inputs.now);
            return;
        };
        if let Some(Some(tender)) = head.tender(self.inputs, role, &self.balances) {
            self.plan.leave_waiting(pool, &head.owner, tender);
        }
        let mut amounts = Quantities::new();
        smallest
            .iter()
            .for_each(|(_, it)| amounts.add_resources(it));
        let is_at_limit = matches!(
            Allowance::new(&self.cluster, pool, access).check(&amounts),
            Err(Shortage::Limit(_))
        );
        let has_claim = !self.decided.contains(&pool) && self.claim(at, head, role, &amounts);
        let wants_more =
            !has_claim || head.wanted > head.required || self.candidates[at].n_following() > 0;
        if wants_more && !is_at_limit {
            self.unserved.entry(pool).or_insert(Some(amounts));
        }
    }

    /// Confirms or makes the waiting claim of the first candidate of a pool. Returns whether it has one.
    fn claim(&mut self, at: usize, head: &Head<'a>, role: &'a str, amounts: &Quantities) -> bool {
        let pool = PoolName::from_role(role);
        let access = access(head);
        let now = self.inputs.now;
        if self
            .cluster
            .waiting
            .iter()
            .any(|(holder, it)| *holder != pool && it.owner == head.owner)
        {
            return false;
        }
        self.decided.push(pool);
        // The end of any attempt makes room for it, so nothing can starve it, and a claim would only keep resources idle.
        if self
            .cluster
            .smallest_attempt
            .as_ref()
            .is_some_and(|it| it.contains(amounts))
        {
            return false;
        }
        let since = self.earlier.first.get(&head.owner).copied().unwrap_or(now);
        self.timers.first.insert(head.owner.clone(), since);
        let old = self
            .cluster
            .waiting
            .remove(&pool)
            .filter(|it| it.owner == head.owner);
        if old.is_none() && self.is_outranked(pool, amounts, now.since(since) >= STARVATION) {
            return false;
        }
        let later = Access {
            horizon: Horizon::AfterJobs,
            ..access
        };
        let mut claim = old.filter(|it| {
            it.parts
                .iter()
                .all(|(node, part)| self.cluster.usable(*node, pool, later).contains(part))
                && self.spares_guarantees(pool, it)
        });
        // The agents with the most free are soonest ready. Those with the least take nothing from a guarantee.
        for is_freest_first in [true, false] {
            claim = claim.or_else(|| {
                let placement = self.with_demand(at, head, role, |cluster, demand| {
                    cluster
                        .place_after_jobs(
                            &Demand {
                                wanted: demand.required,
                                ..demand
                            },
                            access,
                            is_freest_first,
                        )
                        .ok()
                });
                Some(WaitingClaim::new(head.owner.clone(), placement?))
                    .filter(|it| self.spares_guarantees(pool, it))
            });
        }
        let Some(claim) = claim else {
            return false;
        };
        self.plan.wait(&self.cluster, head, role, &claim.parts);
        self.cluster.waiting.insert(
            pool,
            WaitingClaim {
                is_confirmed: true,
                ..claim
            },
        );
        true
    }

    /// Whether the claim leaves enough free for the guarantees of the other pools in which external frameworks want
    /// offers. Unlike runs and apps, these cannot take from a claim.
    fn spares_guarantees(&self, pool: PoolName<'_>, claim: &WaitingClaim) -> bool {
        let (cluster, mut owed) = (&self.cluster, Quantities::new());
        let others = wanted_pools(cluster.state)
            .into_keys()
            .map(PoolName::from_role)
            .filter(|it| *it != pool);
        others.for_each(|it| owed.add_all(&cluster.account(it).lack()));
        let held = |claim: &WaitingClaim| {
            let mut sum = Quantities::new();
            claim.parts.iter().for_each(|(at, it)| {
                sum.add_all(&charged(it).least(&charged(&cluster.nodes[*at].free)))
            });
            sum
        };
        let confirmed = cluster.waiting.values().filter(|it| it.is_confirmed);
        let open = confirmed.fold(cluster.headroom.clone(), |open, it| open.less(&held(it)));
        cluster.class_of_claim(pool, claim).0
            || open.less(&held(claim)).contains(&owed.least(&open))
    }

    /// Whether a new claim would take what a pool that ranks before this one is waiting for. Without this, pools would
    /// take turns, whatever their weights and priorities are.
    fn is_outranked(&self, pool: PoolName<'_>, amounts: &Quantities, is_starving: bool) -> bool {
        let rank = self.cluster.rank(pool);
        self.unserved.iter().any(|(other, theirs)| {
            let is_larger = theirs.as_ref().is_none_or(|it| !it.contains(amounts));
            let other = self.cluster.rank(*other);
            other > rank && (other.0 > rank.0 || !(is_starving && is_larger))
        })
    }
}
