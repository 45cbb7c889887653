//! The choice of the attempts that are killed: for a demand, for a lower limit, or for a guarantee that an outside
//! framework wants back.
//!
//! Victims that leave their pool its guarantee go first, then the lowest priority, then the youngest. Afterwards every
//! victim that is not needed is spared. Guarantees are judged by the resources that are short.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use regency_resources::{Milli, Quantities};
use regency_types::TaskId;
use regency_workload::fit::SCALARS;

use crate::allowance::Allowance;
use crate::cluster::{Cluster, Horizon, PoolName};
use crate::demand::Owner;
use crate::loans::wanted_pools;
use crate::placement::{Access, Placement, QuotaRules, Request};

/// Most tasks that are killed for one claim, and the bytes that their records may have. One log entry holds them.
const TASKS_MAX: usize = 2_000;
const RECORD_BYTES_MAX: usize = 3 << 20;

/// Attempts of one run that are killed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preemption {
    /// Their tasks.
    pub tasks: Vec<TaskId>,
    /// The app or run that gets their room, if any does.
    pub claimant: Option<Owner>,
    /// The rule that allows it, in words that follow the claimant or stand alone.
    pub rule: String,
}

/// Victims by their index in the model, each with the rule that allows its kill.
pub(crate) type Kills = Vec<(usize, String)>;

impl<'a> Cluster<'a> {
    /// Chooses the victims that make room for a request, and counts them as killed. `None` if none do. `priority` is
    /// that of the request in its pool, and `None` for an app.
    pub(crate) fn preempt_for(
        &mut self,
        request: Request<'_, 'a>,
        priority: Option<u8>,
        access: Access<'_>,
    ) -> Option<(Kills, Placement)> {
        let pool = request.pool();
        if !self.has_victims_for(pool, priority) {
            return None;
        }
        let short = self.short_resources(request, access);
        let has_guarantee = !self.account(pool).quota.guarantees.is_empty();
        let mut options = Vec::new();
        for is_for_guarantee in [true, false].into_iter().filter(|it| has_guarantee || !it) {
            let candidates = self.victims_in_order(pool, &short, |victim| {
                self.may_lose_to(victim, pool, priority, is_for_guarantee)
                    && self.may_lose(victim, pool, &short)
            });
            let access = Access {
                bound_by_guarantee: is_for_guarantee.then_some(&short[..]),
                ..access
            };
            let Some((victims, placement)) =
                self.choose_fairly(&candidates, &short, request, access)
            else {
                continue;
            };
            self.set_chosen(&victims, false);
            if !self.fits_one_entry(&victims) {
                continue;
            }
            // Its own attempts may have been chosen only to bring the pool back within its guarantee.
            let has_own_victims = victims
                .iter()
                .any(|it| self.attempts.victims[*it].pool == pool);
            options.push((is_for_guarantee, victims, placement));
            if !has_own_victims {
                break;
            }
        }
        let (is_for_guarantee, victims, placement) = options
            .into_iter()
            .min_by_key(|(_, victims, placement)| (Reverse(placement.len()), victims.len()))?;
        self.set_chosen(&victims, true);
        let kill = |victim| (victim, self.rule(victim, pool, priority, is_for_guarantee));
        Some((victims.into_iter().map(kill).collect(), placement))
    }

    /// False if a demand of this priority can certainly preempt nobody.
    pub(crate) fn has_victims_for(&self, pool: PoolName<'_>, priority: Option<u8>) -> bool {
        let has_guarantee = !self.account(pool).quota.guarantees.is_empty();
        (0..self.attempts.victims.len()).any(|victim| {
            !self.attempts.victims[victim].is_chosen
                && self.may_lose_to(victim, pool, priority, has_guarantee)
        })
    }

    /// Whether priorities and prices let a demand of `pool` preempt a victim.
    fn may_lose_to(
        &self,
        victim: usize,
        pool: PoolName<'_>,
        priority: Option<u8>,
        is_for_guarantee: bool,
    ) -> bool {
        let victim = &self.attempts.victims[victim];
        let policy = || self.account(pool).policy;
        match victim.pool == pool {
            true => priority.is_none_or(|it| it > victim.priority) && policy().pricing.is_none(),
            false => {
                is_for_guarantee || self.account(victim.pool).policy.priority < policy().priority
            }
        }
    }

    /// Whether a victim is of the pool `own`, or of one that is above its guarantee.
    fn may_lose(&self, victim: usize, own: PoolName<'_>, short: &[String]) -> bool {
        let victim = &self.attempts.victims[victim];
        let account = self.account(victim.pool);
        let guarantee = &account.quota.guarantees;
        victim.pool == own
            || guarantee.is_empty()
            || self.judged_resources(victim.pool, short).any(|name| {
                victim.amounts.has(name) && account.used.get(name) > guarantee.get(name)
            })
    }

    /// The resources by which a pool counts as above its guarantee: those that are short and guaranteed to any pool,
    /// or without such, all that its guarantee names. So a guarantee of cpus alone protects the memory of its tasks,
    /// but not the GPUs that they have borrowed.
    fn judged_resources<'s>(
        &'s self,
        pool: PoolName<'_>,
        short: &'s [String],
    ) -> impl Iterator<Item = &'s str> {
        let is_guaranteed = |name: &&str| {
            self.accounts
                .values()
                .any(|it| it.quota.guarantees.has(name))
        };
        let short = short.iter().map(String::as_str).filter(is_guaranteed);
        let has_short = short.clone().next().is_some();
        let named = self.account(pool).quota.guarantees.iter();
        short.chain(named.map(|(name, _)| name).filter(move |_| !has_short))
    }

    /// The scalars that keep a request from its room: those that its pool may not take, and those of which agents with
    /// victims have too little for a further task.
    fn short_resources(&self, request: Request<'_, 'a>, access: Access<'_>) -> Vec<String> {
        let amounts = request.shape.amounts_with_new_volumes();
        let allowance = Allowance::new(self, request.pool(), access);
        let needed = || {
            SCALARS
                .into_iter()
                .zip(amounts)
                .filter(|(_, it)| !it.is_zero())
        };
        let in_all = |each: Milli| Milli(each.0.saturating_mul(request.required as i64));
        let mut short: BTreeSet<&str> = needed()
            .filter(|(name, each)| allowance.is_short_of(name, in_all(*each)))
            .map(|(name, _)| name)
            .collect();
        let on_agents = Access {
            quota: QuotaRules::None,
            ..access
        };
        if self.place(request.smallest(), on_agents).is_err() {
            let tasks = self.attempts.victims.iter().flat_map(|it| &it.tasks);
            let nodes: BTreeSet<usize> = tasks.filter_map(|it| self.node_of(&it.agent)).collect();
            for at in nodes {
                let later = self.room(at, request.pool(), access.after_jobs());
                if self.fit(at, request.shape, &later, 0).is_err() {
                    continue;
                }
                let room = self.room(at, request.pool(), access);
                let n_fitting = |(name, each): (&str, Milli)| room.scalar(name).0 / each.0;
                let fewest = needed().map(n_fitting).min();
                let scarcest = needed().filter(|it| Some(n_fitting(*it)) == fewest);
                short.extend(scarcest.map(|(name, _)| name));
            }
        }
        short.into_iter().map(str::to_owned).collect()
    }

    fn rule(
        &self,
        victim: usize,
        pool: PoolName<'_>,
        priority: Option<u8>,
        is_for_guarantee: bool,
    ) -> String {
        let victim = &self.attempts.victims[victim];
        match (victim.pool == pool, priority) {
            (true, Some(it)) => format!("whose priority {it} is above {}", victim.priority),
            (true, None) => "which comes before the jobs of its pool".to_owned(),
            _ if is_for_guarantee => format!("which is within the guarantee of pool '{pool}'"),
            _ => format!(
                "whose pool '{pool}' has a higher priority than '{}'",
                victim.pool
            ),
        }
    }

    fn fits_one_entry(&self, victims: &[usize]) -> bool {
        let victims = victims.iter().map(|it| &self.attempts.victims[*it]);
        let records: BTreeMap<_, _> = victims
            .clone()
            .map(|it| (it.run, it.record_bytes))
            .collect();
        victims.map(|it| it.tasks.len()).sum::<usize>() <= TASKS_MAX
            && records.values().sum::<usize>() <= RECORD_BYTES_MAX
    }

    fn victims_in_order(
        &self,
        for_pool: PoolName<'_>,
        short: &[String],
        is_eligible: impl Fn(usize) -> bool,
    ) -> Vec<usize> {
        let victims = &self.attempts.victims;
        let mut found: Vec<usize> = (0..victims.len())
            .filter(|it| !victims[*it].is_chosen && is_eligible(*it))
            .collect();
        found.sort_by_cached_key(|it| {
            let victim = &victims[*it];
            let account = self.account(victim.pool);
            let breaks_guarantee = victim.pool != for_pool
                && !account.quota.guarantees.is_empty()
                && self.judged_resources(victim.pool, short).any(|name| {
                    let rest = account.used.get(name) - victim.amounts.get(name);
                    victim.amounts.has(name) && rest < account.quota.guarantees.get(name)
                });
            (
                breaks_guarantee,
                account.policy.priority,
                victim.pool == for_pool,
                victim.priority,
                Reverse(victim.tasks[0].generation),
            )
        });
        found
    }

    /// As [`Self::choose`], but another pool loses an attempt only while it is above its guarantee. All candidates are
    /// tried first, because the few that a pool can lose may be on agents that are of no use.
    fn choose_fairly(
        &mut self,
        candidates: &[usize],
        short: &[String],
        request: Request<'_, 'a>,
        access: Access<'_>,
    ) -> Option<(Vec<usize>, Placement)> {
        let (victims, placement) = self.choose(candidates, request, access)?;
        self.set_chosen(&victims, false);
        if self.above_guarantees(&victims, request.pool(), short) == victims {
            self.set_chosen(&victims, true);
            return Some((victims, placement));
        }
        let others = candidates.iter().filter(|it| !victims.contains(it));
        let order: Vec<usize> = victims.iter().chain(others).copied().collect();
        let fair = self.above_guarantees(&order, request.pool(), short);
        self.choose(&fair, request, access)
    }

    /// Those victims whose pool is `own`, or still above its guarantee when the earlier ones are gone.
    fn above_guarantees(
        &mut self,
        victims: &[usize],
        own: PoolName<'_>,
        short: &[String],
    ) -> Vec<usize> {
        let mut fair = Vec::new();
        for victim in victims {
            if self.may_lose(*victim, own, short) {
                self.set_chosen(&[*victim], true);
                fair.push(*victim);
            }
        }
        self.set_chosen(&fair, false);
        fair
    }

    /// The victims that let the most tasks fit: the shortest beginning of `candidates`, without those it does not need.
    fn choose(
        &mut self,
        candidates: &[usize],
        request: Request<'_, 'a>,
        access: Access<'_>,
    ) -> Option<(Vec<usize>, Placement)> {
        if candidates.is_empty() {
            return None;
        }
        let mut with_first = |n: usize, request: Request<'_, 'a>| {
            self.set_chosen(&candidates[..n], true);
            self.set_chosen(&candidates[n..], false);
            self.place(request, access).ok()
        };
        let Some(mut placement) = with_first(candidates.len(), request) else {
            self.set_chosen(candidates, false);
            return None;
        };
        let request = Request {
            required: placement.len(),
            wanted: placement.len(),
            ..request
        };
        let mut too_few = 0;
        let mut enough = candidates.len();
        while too_few + 1 < enough {
            let middle = usize::midpoint(too_few, enough);
            if let Some(found) = with_first(middle, request) {
                enough = middle;
                placement = found;
            } else {
                too_few = middle;
            }
        }
        self.set_chosen(&candidates[..enough], true);
        self.set_chosen(&candidates[enough..], false);
        let nodes: BTreeSet<usize> = placement.iter().map(|(at, _)| *at).collect();
        let mut victims = candidates[..enough].to_vec();
        for victim in candidates[..enough].iter().rev() {
            self.set_chosen(&[*victim], false);
            match self.place_on(nodes.iter().copied(), request, access) {
                Ok(found) => placement = found,
                Err(_) => self.set_chosen(&[*victim], true),
            }
        }
        victims.retain(|it| self.attempts.victims[*it].is_chosen);
        Some((victims, placement))
    }

    /// Chooses the victims that bring each pool below its limits, as far as they can.
    pub(crate) fn preempt_overhang(&mut self) -> Kills {
        let accounts = self.accounts.iter();
        let above = accounts.filter(|(_, it)| !it.overhang().is_empty());
        let pools: Vec<_> = above.map(|(pool, _)| *pool).collect();
        let mut kills = Kills::new();
        for pool in pools {
            let is_own = |victim: usize| self.attempts.victims[victim].pool == pool;
            let candidates = self.victims_in_order(pool, &[], is_own);
            let limits = self.account(pool).quota.limits_text();
            let rule = format!("because pool '{pool}' is above its limit {limits}");
            let overhang = |cluster: &Self| cluster.account(pool).overhang();
            let victims = self.shed(&candidates, |_, _| true, overhang);
            kills.extend(victims.into_iter().map(|it| (it, rule.clone())));
        }
        kills
    }

    /// Chooses the victims that free the guarantees of the pools in which outside frameworks want offers. Their demand
    /// is unknown, so all that those guarantees lack is freed.
    pub(crate) fn preempt_for_frameworks(&mut self) -> Kills {
        let wanted = wanted_pools(self.state);
        let missing = |cluster: &Self| {
            let mut of_wanted = Quantities::new();
            let mut kept = Quantities::new();
            for (pool, account) in &cluster.accounts {
                let is_wanted = wanted.contains(pool.as_str());
                if is_wanted {
                    of_wanted.add_all(&account.lack());
                }
                if is_wanted || !account.policy.lend {
                    kept.add_all(&account.lack());
                }
            }
            of_wanted.least(&kept.less(&cluster.headroom(Horizon::Soon)))
        };
        let short: Vec<String> = missing(self).iter().map(|(it, _)| it.to_owned()).collect();
        let lacks = |pool: &PoolName<'_>| short.iter().any(|it| self.account(*pool).lack().has(it));
        let Some(pool) = wanted.iter().copied().map(PoolName::from_role).find(lacks) else {
            return Kills::new();
        };
        let rule = format!("for the guarantee of pool '{pool}', in which a framework wants offers");
        let is_other = |victim: usize| self.attempts.victims[victim].pool != pool;
        let candidates = self.victims_in_order(pool, &short, is_other);
        let may_lose = |cluster: &Self, victim| cluster.may_lose(victim, pool, &short);
        let victims = self.shed(&candidates, may_lose, missing);
        victims.into_iter().map(|it| (it, rule.clone())).collect()
    }

    /// Chooses victims that lower an `excess` until there is none.
    fn shed(
        &mut self,
        candidates: &[usize],
        may_lose: impl Fn(&Self, usize) -> bool,
        excess: impl Fn(&Self) -> Quantities,
    ) -> Vec<usize> {
        let mut victims = Vec::new();
        let mut left = excess(self);
        for victim in candidates {
            if left.is_empty() {
                break;
            }
            if may_lose(self, *victim) {
                self.set_chosen(&[*victim], true);
                victims.push(*victim);
                left = excess(self);
            }
        }
        for victim in victims.iter().rev() {
            self.set_chosen(&[*victim], false);
            self.set_chosen(&[*victim], !left.contains(&excess(self)));
        }
        victims.retain(|it| self.attempts.victims[*it].is_chosen);
        victims
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn the_example_of_the_first_page() {
        let mut site = Site::new(&["cpus:4", "cpus:4"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:4").lending());
        site.want(Work::run("render", 1, 7).in_role("batch").preemptible());
        site.settle();
        site.want(Work::run("train", 4, 1).in_role("ml"));
        site.want(Work::app("web", 1, 1).in_role("batch"));
        site.settle();
        assert_eq!(site.running(), json!({"render": 3, "train": 1, "web": 1}));
    }

    #[test]
    fn lent_gpus_return_from_a_pool_within_its_guarantee_of_cpus() {
        let mut site = Site::new(&["cpus:8;gpus:2"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:2;gpus:2").lending());
        site.set_pool(Pool::new("web").guarantee("cpus:4"));
        site.want(
            Work::run("borrower", 1, 2)
                .in_role("web")
                .preemptible()
                .with_gpus(1),
        );
        site.settle();
        assert_eq!(site.running(), json!({"borrower": 2}));
        // Its third cpu is above its guarantee, but cpus are not short.
        site.want(Work::run("train", 3, 1).in_role("ml").with_gpus(2));
        site.settle();
        assert_eq!(site.running(), json!({"train": 1}));
    }

    #[test]
    fn lent_disk_returns_for_a_volume() {
        let mut site = Site::new(&["cpus:4;disk:4000"]);
        site.set_pool(Pool::new("a").guarantee("disk:3000").lending());
        site.set_pool(Pool::new("b").guarantee("cpus:2"));
        site.want(Work {
            disk: 4000,
            ..Work::run("borrower", 1, 1).in_role("b").preemptible()
        });
        site.settle();
        assert_eq!(site.running(), json!({"borrower": 1}));
        site.want(Work {
            volume: 2000,
            ..Work::app("database", 1, 1).in_role("a")
        });
        site.settle();
        assert_eq!(site.running(), json!({"database": 1}));
    }

    #[test]
    fn a_victim_that_leaves_its_pool_the_guarantee_goes_before_a_younger_one() {
        let mut site = Site::new(&["cpus:4"]);
        site.set_pool(Pool::new("a").guarantee("cpus:1").lending());
        site.set_pool(Pool::new("b").guarantee("cpus:3"));
        for (name, cpus) in [("small", 1), ("large", 3)] {
            site.want(Work::run(name, cpus, 1).in_role("b").preemptible());
            site.settle();
        }
        site.want(Work::run("owner", 1, 1).in_role("a"));
        site.settle();
        assert_eq!(site.running(), json!({"large": 1, "owner": 1}));
    }

    #[test]
    fn a_victim_on_a_deactivated_agent_frees_the_limit_of_its_pool() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool::new("p").limit("cpus:2"));
        site.want(Work::run("low", 1, 2).in_role("p").preemptible());
        site.settle();
        site.add_agent("cpus:2");
        site.deactivate(0);
        site.want(Work {
            priority: Some(90),
            ..Work::run("urgent", 1, 1).in_role("p")
        });
        site.settle();
        assert_eq!(site.running(), json!({"low": 1, "urgent": 1}));
    }

    #[test]
    fn nothing_is_killed_for_a_demand_that_would_not_fit() {
        let mut site = Site::new(&["cpus:2", "cpus:2"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("low", 1, 4).in_role("p").preemptible());
        site.settle();
        site.want(Work::app("large", 3, 1).in_role("p"));
        site.settle();
        assert_eq!(site.n_killed, 0);
    }

    #[test]
    fn a_pool_above_its_guarantee_preempts_no_more_of_its_own_work_than_needed() {
        let mut site = Site::new(&["cpus:6"]);
        site.set_pool(Pool::new("p").guarantee("cpus:2"));
        site.want(Work::run("batch", 1, 6).in_role("p").preemptible());
        site.settle();
        site.want(Work::app("web", 2, 1).in_role("p"));
        site.settle();
        assert_eq!(site.running(), json!({"batch": 4, "web": 1}));
        assert_eq!(site.n_killed, 2);
    }

    #[test]
    fn a_borrower_on_an_agent_that_is_out_of_use_covers_no_loan() {
        let mut site = Site::new(&["cpus:2", "cpus:2"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:2").lending());
        site.want(Work::run("borrower", 2, 1).in_role("batch").preemptible());
        site.settle();
        site.deactivate(0);
        site.want(Work::app("web", 2, 1).in_role("web"));
        site.settle();
        assert_eq!(site.running(), json!({"borrower": 1}));
    }
}
