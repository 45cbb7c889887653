//! Preemption by which the planner enforces a quota, without serving a particular app or run.
//!
//! A *pool* is a top-level role, whose quota has a guarantee and limits. A *victim* is a task of a job that may be
//! preempted, or a gang of such tasks that run only together. The planner kills victims in two cases:
//!
//! - Their pool is above its limits.
//! - An *outside* framework, one that is not built in, wants offers in a pool whose guaranteed resources other pools
//!   use. The resources that must then be freed are called *scarce*.
//!
//! Each victim is returned with a text that explains its kill.

use std::collections::BTreeSet;

use regency_resources::Quantities;

use super::Kills;
use crate::cluster::{Cluster, Horizon, PoolName, VictimIndex};
use crate::loans::pools_wanted_by_frameworks;

impl Cluster<'_> {
    /// Chooses the victims that bring each pool below its limits, as far as they can.
    pub(crate) fn preempt_above_limits(&mut self) -> Kills {
        let accounts = self.accounts.iter();
        let above = accounts.filter(|(_, account)| !account.excess_over_limits().is_empty());
        let pools: Vec<_> = above.map(|(pool, _)| *pool).collect();
        let mut kills = Kills::new();
        for pool in pools {
            let is_own = |victim: VictimIndex| self.attempts.victims[victim].pool == pool;
            // `victims_in_order` uses the scarce resources only to protect the guarantees of other pools. All of these
            // victims are in `pool` itself, so it needs none.
            let no_scarce_resources = &[];
            let candidates = self.victims_in_order(pool, no_scarce_resources, is_own);
            let limits = self.account(pool).quota.limits_text();
            let explanation = format!("because pool '{pool}' is above its limit {limits}");
            let excess_over_limits = |cluster: &Self| cluster.account(pool).excess_over_limits();
            let any_victim = |_: &Self, _: VictimIndex| true;
            let victims = self.preempt_until_freed(&candidates, any_victim, excess_over_limits);
            kills.extend(
                victims
                    .into_iter()
                    .map(|victim| (victim, explanation.clone())),
            );
        }
        kills
    }

    /// Chooses the victims that free the guarantees of the pools in which outside frameworks want offers. Their demand
    /// is unknown, so all that those guarantees lack is freed.
    pub(crate) fn preempt_for_frameworks(&mut self) -> Kills {
        let wanted = pools_wanted_by_frameworks(self.state);
        let missing = |cluster: &Self| cluster.missing_for_guarantees(&wanted);
        // The names of the resources that must be freed, such as `cpus`.
        let scarce: Vec<String> = missing(self)
            .iter()
            .map(|(name, _)| name.to_owned())
            .collect();
        let is_owed_scarce_resource = |pool: &PoolName<'_>| {
            scarce
                .iter()
                .any(|name| self.account(*pool).unused_guarantee().has(name))
        };
        // The kills serve all wanted pools. They are made in the name of the first that lacks something.
        let Some(pool) = wanted
            .iter()
            .copied()
            .map(PoolName::from_role)
            .find(is_owed_scarce_resource)
        else {
            return Kills::new();
        };
        let explanation =
            format!("for the guarantee of pool '{pool}', in which a framework wants offers");
        let is_other = |victim: VictimIndex| self.attempts.victims[victim].pool != pool;
        let candidates = self.victims_in_order(pool, &scarce, is_other);
        // A pool with a guarantee loses victims only while it is above that guarantee.
        let may_kill = |cluster: &Self, victim| cluster.is_unprotected(victim, pool, &scarce);
        let victims = self.preempt_until_freed(&candidates, may_kill, missing);
        victims
            .into_iter()
            .map(|victim| (victim, explanation.clone()))
            .collect()
    }

    /// The part of the unused guarantees of the `wanted` pools that will not be free even when pending
    /// kills and offers have ended. The guarantees of other pools that do not lend are set aside first:
    /// with 4 cpus owed to wanted pools, 3 to such a pool, and 5 free, 2 are missing.
    fn missing_for_guarantees(&self, wanted: &BTreeSet<&str>) -> Quantities {
        let mut owed_to_frameworks = Quantities::new();
        let mut owed_in_total = Quantities::new();
        for (pool, account) in &self.accounts {
            let is_wanted = wanted.contains(pool.as_str());
            if is_wanted {
                owed_to_frameworks.add_all(&account.unused_guarantee());
            }
            if is_wanted || !account.policy.lend {
                owed_in_total.add_all(&account.unused_guarantee());
            }
        }
        // For each resource, `less` subtracts without going below zero, and `least` takes the smaller amount.
        let missing_in_total = owed_in_total.less(&self.headroom(Horizon::Soon));
        owed_to_frameworks.least(&missing_in_total)
    }

    /// Counts the candidates that `may_kill` allows as killed, in order, until `excess`, the amount
    /// still to be freed, is empty. Returns the victims that were needed.
    fn preempt_until_freed(
        &mut self,
        candidates: &[VictimIndex],
        may_kill: impl Fn(&Self, VictimIndex) -> bool,
        excess: impl Fn(&Self) -> Quantities,
    ) -> Vec<VictimIndex> {
        let mut victims = Vec::new();
        let mut remaining_excess = excess(self);
        for victim in candidates {
            if remaining_excess.is_empty() {
                break;
            }
            if may_kill(self, *victim) {
                self.count_as_killed(&[*victim]);
                victims.push(*victim);
                remaining_excess = excess(self);
            }
        }
        // A large victim may have made an earlier, small one unnecessary. So each kill is taken back in turn, and made
        // again only if the excess has grown as a result.
        for victim in victims.iter().rev() {
            self.undo_kills(&[*victim]);
            let excess_if_spared = excess(self);
            let has_excess_grown = !remaining_excess.contains(&excess_if_spared);
            if has_excess_grown {
                self.count_as_killed(&[*victim]);
            }
        }
        victims.retain(|victim| self.attempts.victims[*victim].counts_as_killed);
        victims
    }
}
