//! Pools and budgets, as `/regency/pools` and `/regency/budgets` show them.

use std::collections::BTreeMap;

use regency_api::pools::{self as api, Amounts, BudgetList, Pool, PoolList, PoolPrice};
use regency_resources::{Milli, Quantities, role};
use regency_state::model::{Claim, Pricing, RoleConfig};
use regency_state::{State, charged};
use regency_workload::fit::SCALARS;
use regency_workload::pool::{reclaimable, wanted_pools};

use super::View;
use crate::market::{ANONYMOUS, Sale};
use crate::pools::{PoolName, n_wanted};
use crate::precondition::blocker;
use crate::{JobId, RunKey};

/// The runs that wait for resources in one pool.
#[derive(Default)]
struct Backlog {
    n_runs: usize,
    amounts: Quantities,
    /// Of those whose tasks are small enough for the unused part of the guarantee.
    guaranteed: Quantities,
}

impl View<'_> {
    /// The pools of a state. The catalog has none of its own before the first job.
    #[must_use]
    pub fn pools(&self, state: &State) -> PoolList {
        let configs: Vec<_> = state
            .role_configs()
            .filter(|it| role::parent(&it.role).is_none())
            .collect();
        if configs.is_empty() {
            return PoolList::default();
        }
        let lack = |config: &RoleConfig| {
            config
                .quota
                .guarantees
                .less(&state.consumed_quota(&config.role).without_offers())
        };
        let (mut free, mut lacking) = (Quantities::new(), Quantities::new());
        let agents = state.agents().filter(|it| it.is_active());
        agents.for_each(|it| free.add_all(&charged(&it.total.less(&it.allocated))));
        configs.iter().for_each(|it| lacking.add_all(&lack(it)));
        let mut borrowed = lacking.less(&free).least(&self.reclaimable(state));
        let (backlogs, wanted, none) = (
            self.backlogs(state),
            wanted_pools(state),
            Backlog::default(),
        );
        let pools = configs.into_iter().map(|config| {
            let (policy, backlog) = (
                config.pool.unwrap_or_default(),
                backlogs.get(&*config.role).unwrap_or(&none),
            );
            let (name, lack) = (&config.role, lack(config));
            let used = state.consumed_quota(name).without_offers();
            let lent = if policy.lend {
                lack.least(&borrowed)
            } else {
                Quantities::new()
            };
            borrowed = borrowed.less(&lent);
            let awaited = if wanted.contains_key(&**name) {
                lack
            } else {
                lack.least(&backlog.guaranteed)
            };
            let limits = config.quota.limits.iter();
            let sales = self.catalog.sales.get(name).map_or(&[][..], Vec::as_slice);
            Pool {
                name: name.clone(),
                guarantee: amounts(&config.quota.guarantees),
                limit: limits
                    .clone()
                    .map(|(name, it)| (name.clone(), it.to_f64()))
                    .collect(),
                weight: state.weight_of(name).to_f64(),
                priority: policy.priority,
                lend: policy.lend,
                lend_after_seconds: policy.lend_after.to_std().as_secs_f64(),
                min_run_time_seconds: policy.min_run_time.to_std().as_secs_f64(),
                price: policy
                    .pricing
                    .map(|it| price(&it, sales.last().filter(|_| backlog.n_runs > 0))),
                overhang: amounts(
                    &limits
                        .map(|(name, it)| (name.clone(), used.get(name) - *it))
                        .collect(),
                ),
                used: amounts(&used),
                lent: amounts(&lent),
                unmet: amounts(&awaited.less(&free)),
                waiting_runs: backlog.n_runs,
                waiting: amounts(&backlog.amounts),
                claims: state
                    .claims()
                    .filter(|it| PoolName::from_role(&it.role).as_str() == name)
                    .map(|it| self.claim(state, it))
                    .collect(),
                sales: sales.iter().map(|it| self.sale(it)).collect(),
            }
        });
        PoolList {
            pools: pools.collect(),
        }
    }

    /// The resources of preemptible attempts that are above the guarantees of their pools.
    fn reclaimable(&self, state: &State) -> Quantities {
        let is_preemptible = |key: &RunKey| {
            let definition = self
                .catalog
                .runs
                .get(key)
                .and_then(|it| self.catalog.definition_of(it));
            definition.is_some_and(|it| it.job.run.preemptible)
        };
        let mut by_pool: BTreeMap<PoolName<'_>, Quantities> = BTreeMap::new();
        let tasks = self
            .catalog
            .tasks
            .iter()
            .filter(|(key, _)| is_preemptible(key));
        for task in tasks
            .flat_map(|(_, it)| it.values())
            .filter(|it| it.is_charged())
        {
            by_pool
                .entry(PoolName::from_role(&task.role))
                .or_default()
                .add_all(&charged(&task.resources));
        }
        let mut sum = Quantities::new();
        for (pool, preemptible) in by_pool {
            let used = state.consumed_quota(pool.as_str()).without_offers();
            sum.add_all(&reclaimable(
                &state.quota_of(pool.as_str()).guarantees,
                &used,
                &preemptible,
            ));
        }
        sum
    }

    fn backlogs(&self, state: &State) -> BTreeMap<PoolName<'_>, Backlog> {
        let catalog = self.catalog;
        let mut all = BTreeMap::<_, Backlog>::new();
        for run in catalog
            .runs
            .values()
            .filter(|it| it.end.is_none() && it.stop.is_none() && it.n_waiting() > 0)
        {
            let Some(spec) = catalog.definition_of(run).map(|it| &it.job.run) else {
                continue;
            };
            let n_tasks = n_wanted(spec, run, self.reader.now);
            if n_tasks == 0 || run.abort.is_some() || blocker(catalog, run).is_some() {
                continue;
            }
            let times = |n: usize| -> Quantities {
                let each = [spec.cpus, spec.mem, spec.disk, spec.gpus.into()];
                let sums =
                    each.map(|it| Milli::from_f64(it * n as f64).unwrap_or(Milli::INPUT_MAX));
                SCALARS.map(str::to_owned).into_iter().zip(sums).collect()
            };
            for pool in spec.roles().iter().map(|it| PoolName::from_role(it)) {
                let (backlog, smallest) = (
                    all.entry(pool).or_default(),
                    times(spec.gang.unwrap_or(1) as usize),
                );
                backlog.n_runs += 1;
                backlog.amounts.add_all(&times(n_tasks));
                let guarantee = state.quota_of(pool.as_str()).guarantees;
                let used = state.consumed_quota(pool.as_str()).without_offers();
                if guarantee
                    .iter()
                    .all(|(name, it)| used.get(name) + smallest.get(name) <= it)
                {
                    backlog.guaranteed.add_all(&times(n_tasks));
                }
            }
        }
        all
    }

    fn claim(&self, state: &State, claim: &Claim) -> api::Claim {
        let mut sum = Quantities::new();
        claim
            .parts
            .values()
            .for_each(|it| sum.add_resources(&it.resources));
        api::Claim {
            owner: if self.may_see_claimant(&claim.owner) {
                claim.owner.clone()
            } else {
                String::new()
            },
            assured: claim.is_assured,
            resources: amounts(&sum),
            agents: claim
                .parts
                .keys()
                .filter_map(|it| Some(state.agent(it)?.spec.hostname.clone()))
                .collect(),
        }
    }

    fn sale(&self, sale: &Sale) -> api::Sale {
        let rights = self.reader.rights;
        let is_visible = rights.may_view(None)
            || JobId::new(&sale.job).is_ok_and(|it| self.catalog.visible_job(&it, rights).is_ok());
        let shown = |text: &String| {
            if is_visible {
                text.clone()
            } else {
                String::new()
            }
        };
        api::Sale {
            time_ms: sale.wall.0,
            job: shown(&sale.job),
            payer: shown(&sale.payer),
            tasks: sale.tasks,
            price: sale.award.price.to_f64(),
        }
    }

    /// The reader's own budget; with `sees_all`, every one.
    #[must_use]
    pub fn budgets(&self, sees_all: bool) -> BudgetList {
        let own = self.reader.rights.principal().unwrap_or(ANONYMOUS);
        let visible = self
            .catalog
            .budgets
            .iter()
            .filter(|(principal, _)| sees_all || *principal == own);
        let budgets = visible.map(|(principal, it)| api::Budget {
            principal: principal.clone(),
            refill: it.refill.to_f64(),
            max: it.max.to_f64(),
            balance: it.at(self.reader.now).balance.to_f64(),
            deposits: it.deposits.to_f64(),
            spent: it.spent.to_f64(),
        });
        BudgetList {
            budgets: budgets.collect(),
        }
    }
}

fn price(pricing: &Pricing, last: Option<&Sale>) -> PoolPrice {
    PoolPrice {
        current: last
            .map_or(pricing.floor, |it| it.award.price.max(pricing.floor))
            .to_f64(),
        floor: pricing.floor.to_f64(),
        cap: (pricing.cap < Pricing::MAX).then(|| pricing.cap.to_f64()),
        mem_rate: pricing.mem_rate.to_f64(),
        gpu_rate: pricing.gpu_rate.to_f64(),
    }
}

fn amounts(all: &Quantities) -> Amounts {
    all.iter()
        .map(|(name, it)| (name.to_owned(), it.to_f64()))
        .collect()
}
