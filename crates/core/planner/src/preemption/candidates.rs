//! The candidates for preemption: which *victims* (tasks of jobs, or whole gangs) may be killed for a
//! *demand* (the tasks that an app or run lacks). The *scarce* resources are those that the demand lacks.
//!
//! A victim is a candidate if the demand outranks it and no guarantee protects it. First go those
//! whose pool keeps its guarantee without them, then the lowest priority, then the youngest. `node_ranking` may put the
//! victims on better agents before the youngest.

use std::cmp::Reverse;

use super::Justification;
use crate::cluster::{Cluster, PoolName, VictimIndex};

/// The place of a victim in the order of preemption. The fields are compared in order, and the
/// lowest rank is killed first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VictimRank {
    /// Its kill would leave another pool below its guarantee.
    breaks_guarantee: bool,
    pool_priority: u32,
    /// It is in the pool for which room is made.
    is_in_own_pool: bool,
    run_priority: u8,
}

impl Cluster<'_> {
    /// False if a demand can certainly preempt nobody. `run_priority` is `None` for an app.
    pub(crate) fn has_victims_for(&self, pool: PoolName<'_>, run_priority: Option<u8>) -> bool {
        // The best case is assumed: the demand stays within the guarantee, if its pool has one.
        let justification = if self.account(pool).quota.guarantees.is_empty() {
            Justification::Priority
        } else {
            Justification::Guarantee
        };
        (0..self.attempts.victims.len()).any(|victim| {
            !self.attempts.victims[victim].counts_as_killed
                && self.is_outranked_by(victim, pool, run_priority, justification)
        })
    }

    /// Whether priorities and prices let a demand of `pool` preempt a victim.
    pub(super) fn is_outranked_by(
        &self,
        victim: VictimIndex,
        pool: PoolName<'_>,
        run_priority: Option<u8>,
        justification: Justification,
    ) -> bool {
        let victim = &self.attempts.victims[victim];
        let policy = || self.account(pool).policy;
        if victim.pool == pool {
            // An app has no priority, and goes before all runs.
            let goes_first = run_priority.is_none_or(|run_priority| run_priority > victim.priority);
            // In a pool with a price, work never preempts other work of that pool.
            goes_first && policy().pricing.is_none()
        } else {
            // A demand within its pool's guarantee may preempt in pools of any priority.
            justification == Justification::Guarantee
                || self.account(victim.pool).policy.priority < policy().priority
        }
    }

    /// Whether no guarantee protects a victim: it is in `own_pool`, or in a pool above its
    /// guarantee.
    pub(super) fn is_unprotected(
        &self,
        victim: VictimIndex,
        own_pool: PoolName<'_>,
        scarce: &[String],
    ) -> bool {
        let victim = &self.attempts.victims[victim];
        let account = self.account(victim.pool);
        let guarantee = &account.quota.guarantees;
        if victim.pool == own_pool || guarantee.is_empty() {
            return true;
        }
        self.contested_resources(victim.pool, scarce).any(|name| {
            let used_after_pending_kills = account.used_soon.get(name);
            victim.amounts.has(name) && used_after_pending_kills > guarantee.get(name)
        })
    }

    /// Whether the end of a victim gives `own_pool` anything. On an agent that takes no tasks, as when it drains, a kill
    /// frees only quota. In another pool that even does harm, since free room must then be kept for its guarantee.
    pub(super) fn frees_room_or_quota(&self, victim: VictimIndex, own_pool: PoolName<'_>) -> bool {
        let victim = &self.attempts.victims[victim];
        let mut tasks = victim.tasks.iter();
        victim.pool == own_pool
            || tasks.any(|task| self.usable_node_index_of(&task.agent).is_some())
    }

    /// The resources in which the use of `pool` is compared with its guarantee: the scarce ones that any pool is
    /// guaranteed, or if there are none, those that `pool` is guaranteed.
    ///
    /// Example: `pool` is guaranteed only cpus, and stays within that. If a demand lacks GPUs that another pool is
    /// guaranteed, GPUs are compared, and `pool` may lose tasks. If it lacks memory that nobody is guaranteed, cpus are
    /// compared, and `pool` is safe.
    fn contested_resources<'s>(
        &'s self,
        pool: PoolName<'_>,
        scarce: &'s [String],
    ) -> impl Iterator<Item = &'s str> {
        let is_guaranteed = |name: &&str| {
            let mut accounts = self.accounts.values();
            accounts.any(|account| account.quota.guarantees.has(name))
        };
        let guaranteed_scarce = scarce.iter().map(String::as_str).filter(is_guaranteed);
        let needs_fallback = guaranteed_scarce.clone().next().is_none();
        let own_guarantee = self.account(pool).quota.guarantees.iter();
        let fallback = own_guarantee.map(|(name, _)| name);
        guaranteed_scarce.chain(fallback.filter(move |_| needs_fallback))
    }

    /// Whether the pool of a victim would use less than its guarantee once the victim is killed.
    fn is_below_guarantee_without(&self, victim: VictimIndex, scarce: &[String]) -> bool {
        let victim = &self.attempts.victims[victim];
        let account = self.account(victim.pool);
        let guarantee = &account.quota.guarantees;
        if guarantee.is_empty() {
            return false;
        }
        self.contested_resources(victim.pool, scarce).any(|name| {
            let rest = account.used_soon.get(name) - victim.amounts.get(name);
            victim.amounts.has(name) && rest < guarantee.get(name)
        })
    }

    /// The eligible victims that the plan does not kill yet, in the order in which they are preempted.
    pub(super) fn victims_in_order(
        &self,
        for_pool: PoolName<'_>,
        scarce: &[String],
        is_eligible: impl Fn(VictimIndex) -> bool,
    ) -> Vec<VictimIndex> {
        let victims = &self.attempts.victims;
        let mut candidates: Vec<VictimIndex> = (0..victims.len())
            .filter(|index| !victims[*index].counts_as_killed && is_eligible(*index))
            .collect();
        candidates.sort_by_cached_key(|index| {
            // Generations number the launches. A victim has at least one task, and the first stands for a gang.
            let youngest_first = Reverse(victims[*index].tasks[0].generation);
            (self.victim_rank(*index, for_pool, scarce), youngest_first)
        });
        candidates
    }

    pub(super) fn victim_rank(
        &self,
        index: VictimIndex,
        for_pool: PoolName<'_>,
        scarce: &[String],
    ) -> VictimRank {
        let victim = &self.attempts.victims[index];
        VictimRank {
            breaks_guarantee: victim.pool != for_pool
                && self.is_below_guarantee_without(index, scarce),
            pool_priority: self.account(victim.pool).policy.priority,
            is_in_own_pool: victim.pool == for_pool,
            run_priority: victim.priority,
        }
    }

    /// The rule that allows the kill of a victim, in words that follow the name of the app or run
    /// for which it is killed.
    pub(super) fn describe_rule(
        &self,
        victim: VictimIndex,
        pool: PoolName<'_>,
        run_priority: Option<u8>,
        justification: Justification,
    ) -> String {
        let victim = &self.attempts.victims[victim];
        if victim.pool == pool {
            return match run_priority {
                Some(priority) => format!("whose priority {priority} is above {}", victim.priority),
                None => "which comes before the jobs of its pool".to_owned(),
            };
        }
        match justification {
            Justification::Guarantee => format!("which is within the guarantee of pool '{pool}'"),
            Justification::Priority => format!(
                "whose pool '{pool}' has a higher priority than '{}'",
                victim.pool
            ),
        }
    }
}
