//! The choice of the attempts that are killed: for a waiting run or app, for a lower limit, or for a guarantee that an
//! external framework wants back.
//!
//! The lowest priority goes first, then the youngest; then every victim that is not needed is spared.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use regency_resources::Quantities;
use regency_workload::pool::wanted_pools;

use super::cluster::{Cluster, Placement};
use super::fit::{Access, Demand};
use super::name::{ClaimOwner, PoolName};
use crate::run::Cause;

/// Most tasks that are killed for one claim, and the bytes that their runs may have. One log entry holds them.
const TASKS_MAX: usize = 2_000;
const RUN_BYTES_MAX: usize = 3 << 20;

/// Attempts to kill, as indexes of [`Cluster::victims`], each with the cause for its history.
pub(super) type Kills = Vec<(usize, Cause)>;

/// The run or app that preempts.
pub(super) struct Preemptor<'a> {
    /// `None` in a dry run.
    pub(super) owner: Option<&'a ClaimOwner>,
    /// Its priority in its pool; `None` for an app, which comes before all jobs.
    pub(super) priority: Option<u8>,
    pub(super) access: Access,
}

impl Cluster<'_> {
    /// Chooses the victims that make room for a demand, and counts them as killed. `None` if none do.
    pub(super) fn preempt_for(
        &mut self,
        demand: &Demand<'_>,
        preemptor: &Preemptor<'_>,
    ) -> Option<(Kills, Placement)> {
        let pool = demand.pool();
        let (policy, has_guarantee) = (
            self.account(pool).policy,
            !self.account(pool).quota.guarantees.is_empty(),
        );
        for is_for_guarantee in [true, false].into_iter().filter(|it| has_guarantee || !it) {
            let candidates = self.victims_in_order(pool, |victim| {
                let (victim, account) = (
                    &self.victims[victim],
                    self.account(self.victims[victim].pool),
                );
                match victim.pool == pool {
                    true => {
                        policy.pricing.is_none()
                            && preemptor.priority.is_none_or(|it| it > victim.run.priority)
                    }
                    false => {
                        account.is_above_guarantee()
                            && (is_for_guarantee || account.policy.priority < policy.priority)
                    }
                }
            });
            let access = Access {
                stays_within_guarantee: is_for_guarantee,
                ..preemptor.access
            };
            let Some((victims, placement)) = self.choose_fairly(&candidates, demand, access) else {
                continue;
            };
            if !self.fits_one_entry(&victims) {
                self.set_all_chosen(&victims, false);
                continue;
            }
            let cause = |victim: usize| {
                let victim = &self.victims[victim];
                let rule = match (victim.pool == pool, preemptor.priority) {
                    (true, Some(it)) => {
                        format!("whose priority {it} is above {}", victim.run.priority)
                    }
                    (true, None) => "which comes before the jobs of its pool".to_owned(),
                    _ if is_for_guarantee => {
                        format!("which is within the guarantee of pool '{pool}'")
                    }
                    _ => format!(
                        "whose pool '{pool}' has a higher priority than '{}'",
                        victim.pool
                    ),
                };
                Cause {
                    claimant: preemptor.owner.map(|it| it.as_str().to_owned()),
                    rule,
                }
            };
            return Some((
                victims.into_iter().map(|it| (it, cause(it))).collect(),
                placement,
            ));
        }
        None
    }

    /// The number of tasks that a run of this priority would preempt, if that would help. The model stays as it is.
    pub(crate) fn n_preempted_for(
        &mut self,
        demand: &Demand<'_>,
        priority: u8,
        access: Access,
    ) -> Option<usize> {
        let preemptor = Preemptor {
            owner: None,
            priority: Some(priority),
            access,
        };
        let (kills, _) = self.preempt_for(demand, &preemptor)?;
        kills
            .iter()
            .for_each(|(victim, _)| self.set_chosen(*victim, false));
        Some(
            kills
                .iter()
                .map(|(victim, _)| self.victims[*victim].tasks.len())
                .sum(),
        )
    }

    fn fits_one_entry(&self, victims: &[usize]) -> bool {
        let victims = victims.iter().map(|it| &self.victims[*it]);
        let runs: BTreeMap<_, _> = victims
            .clone()
            .map(|it| (&it.run.key, it.run.reserved))
            .collect();
        victims.map(|it| it.tasks.len()).sum::<usize>() <= TASKS_MAX
            && runs.values().sum::<usize>() <= RUN_BYTES_MAX
    }

    fn victims_in_order(
        &self,
        for_pool: PoolName<'_>,
        is_eligible: impl Fn(usize) -> bool,
    ) -> Vec<usize> {
        let all = 0..self.victims.len();
        let mut found: Vec<usize> = all
            .filter(|it| !self.victims[*it].is_chosen && is_eligible(*it))
            .collect();
        found.sort_by_cached_key(|it| {
            let victim = &self.victims[*it];
            let pool_priority = self.account(victim.pool).policy.priority;
            (
                pool_priority,
                victim.pool == for_pool,
                victim.run.priority,
                Reverse(victim.tasks[0].1.generation),
            )
        });
        found
    }

    /// As [`Self::choose`], but another pool loses an attempt only while it is above its guarantee. All candidates are
    /// tried first, because the few that a pool can lose may be on agents that are of no use.
    fn choose_fairly(
        &mut self,
        candidates: &[usize],
        demand: &Demand<'_>,
        access: Access,
    ) -> Option<(Vec<usize>, Placement)> {
        let (victims, placement) = self.choose(candidates, demand, access)?;
        self.set_all_chosen(&victims, false);
        let fair = self.above_guarantees(&victims, demand.pool());
        if fair == victims {
            self.set_all_chosen(&victims, true);
            return Some((victims, placement));
        }
        let others = candidates.iter().filter(|it| !victims.contains(it));
        let order: Vec<usize> = victims.iter().chain(others).copied().collect();
        let fair = self.above_guarantees(&order, demand.pool());
        self.choose(&fair, demand, access)
    }

    /// Those victims whose pool is `own`, or still above its guarantee when the earlier ones are gone.
    fn above_guarantees(&mut self, victims: &[usize], own: PoolName<'_>) -> Vec<usize> {
        let mut fair = Vec::new();
        for victim in victims {
            let pool = self.victims[*victim].pool;
            if pool == own || self.account(pool).is_above_guarantee() {
                self.set_chosen(*victim, true);
                fair.push(*victim);
            }
        }
        self.set_all_chosen(&fair, false);
        fair
    }

    /// The victims that let the most tasks fit: the shortest beginning of `candidates`, without those it does not need.
    fn choose(
        &mut self,
        candidates: &[usize],
        demand: &Demand<'_>,
        access: Access,
    ) -> Option<(Vec<usize>, Placement)> {
        let mut with_first = |n: usize, demand: &Demand<'_>| {
            self.set_all_chosen(&candidates[..n], true);
            self.set_all_chosen(&candidates[n..], false);
            self.place(demand, access).ok()
        };
        let Some(mut placement) =
            with_first(candidates.len(), demand).filter(|_| !candidates.is_empty())
        else {
            self.set_all_chosen(candidates, false);
            return None;
        };
        let demand = Demand {
            required: placement.len(),
            wanted: placement.len(),
            ..*demand
        };
        let (mut too_few, mut enough) = (0, candidates.len());
        while too_few + 1 < enough {
            let middle = usize::midpoint(too_few, enough);
            match with_first(middle, &demand) {
                Some(found) => (enough, placement) = (middle, found),
                None => too_few = middle,
            }
        }
        self.set_all_chosen(&candidates[..enough], true);
        self.set_all_chosen(&candidates[enough..], false);
        let nodes: BTreeSet<usize> = placement.iter().map(|(at, _)| *at).collect();
        let mut victims = candidates[..enough].to_vec();
        for victim in candidates[..enough].iter().rev() {
            self.set_chosen(*victim, false);
            match self.place_on(nodes.iter().copied(), &demand, access) {
                Ok(found) => placement = found,
                Err(_) => self.set_chosen(*victim, true),
            }
        }
        victims.retain(|it| self.victims[*it].is_chosen);
        Some((victims, placement))
    }

    fn set_all_chosen(&mut self, victims: &[usize], is_chosen: bool) {
        victims
            .iter()
            .for_each(|it| self.set_chosen(*it, is_chosen));
    }

    /// Chooses the victims that bring each pool below its limits, as far as they can.
    pub(super) fn preempt_overhang(&mut self) -> Kills {
        let above = self
            .accounts
            .iter()
            .filter(|(_, it)| !it.overhang().is_empty());
        let pools: Vec<_> = above.map(|(pool, _)| *pool).collect();
        let mut kills = Kills::new();
        for pool in pools {
            let candidates = self.victims_in_order(pool, |it| self.victims[it].pool == pool);
            let rule = format!(
                "because pool '{pool}' is above its limit {}",
                self.account(pool).quota.limits_text()
            );
            let cause = Cause {
                claimant: None,
                rule,
            };
            let victims = self.shed(&candidates, Some(pool), |cluster| {
                cluster.account(pool).overhang()
            });
            kills.extend(victims.into_iter().map(|it| (it, cause.clone())));
        }
        kills
    }

    /// Chooses the victims that free the guarantees of the pools in which external frameworks want offers. Their demand
    /// is unknown, so all that those guarantees lack is freed.
    pub(super) fn preempt_for_frameworks(&mut self) -> Kills {
        let wanted = wanted_pools(self.state);
        let missing = |cluster: &Self| {
            let [mut of_wanted, mut kept] = [const { Quantities::new() }; 2];
            for (pool, account) in &cluster.accounts {
                let is_wanted = wanted.contains_key(pool.as_str());
                of_wanted.add_all(&if is_wanted {
                    account.lack()
                } else {
                    Quantities::new()
                });
                kept.add_all(&if is_wanted || !account.policy.lend {
                    account.lack()
                } else {
                    Quantities::new()
                });
            }
            of_wanted.least(&kept.less(&cluster.headroom))
        };
        let names = missing(self);
        let lacks = |pool: PoolName<'_>| {
            names
                .iter()
                .any(|(name, _)| self.account(pool).lack().has(name))
        };
        let mut pools = wanted.keys().copied().map(PoolName::from_role);
        let Some(pool) = pools.find(|pool| lacks(*pool)) else {
            return Kills::new();
        };
        let rule = format!("for the guarantee of pool '{pool}', in which a framework wants offers");
        let cause = Cause {
            claimant: None,
            rule,
        };
        let candidates = self.victims_in_order(pool, |_| true);
        self.shed(&candidates, None, missing)
            .into_iter()
            .map(|it| (it, cause.clone()))
            .collect()
    }

    /// Chooses victims that lower an `excess` until there is none. Pools other than `own` keep their guarantee.
    fn shed(
        &mut self,
        candidates: &[usize],
        own: Option<PoolName<'_>>,
        excess: impl Fn(&Self) -> Quantities,
    ) -> Vec<usize> {
        let (mut victims, mut left) = (Vec::new(), excess(self));
        for victim in candidates {
            let pool = self.victims[*victim].pool;
            if left.is_empty() {
                break;
            }
            if Some(pool) == own || self.account(pool).is_above_guarantee() {
                self.set_chosen(*victim, true);
                victims.push(*victim);
                left = excess(self);
            }
        }
        for victim in victims.iter().rev() {
            self.set_chosen(*victim, false);
            self.set_chosen(*victim, !left.contains(&excess(self)));
        }
        victims.retain(|it| self.victims[*it].is_chosen);
        victims
    }
}
