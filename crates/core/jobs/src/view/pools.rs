//! The responses of `/regency/pools` and `/regency/budgets`, which are computed for each request.
//!
//! A *pool* is a top-level role, and its *guarantee* is the amount of resources that it is promised. The unused part of
//! a guarantee may be *lent* to preemptible runs of other pools. That part is *unmet* as far as the pool's own work is
//! waiting for it and finds no room.
//!
//! A pool may also sell its room. A *sale* is a launch of tasks at a price, which is paid from the *budget* of a
//! principal.

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_api::pools::{self as api, Amounts, BudgetList, Pool, PoolList, PoolPrice};
use regency_planner::{Owner, PoolName, WaitingApp, pools_wanted_by_frameworks, reclaimable};
use regency_resources::{Quantities, role};
use regency_state::model::{Claim, Pricing, RoleConfig};
use regency_state::{State, quota_amounts};

use super::View;
use super::pool_backlog::{Backlog, Shortfall};
use crate::market::{ANONYMOUS, Sale};
use crate::{JobId, RunKey};

impl View<'_> {
    /// Describes all pools. `apps` are the apps that are waiting for resources; the waiting runs come from the catalog.
    ///
    /// `state` is a parameter because the catalog's own copy of the state stays empty while the cluster has no jobs.
    #[must_use]
    pub fn pools(&self, state: &State, apps: &[WaitingApp]) -> PoolList {
        let configs: Vec<_> = state
            .role_configs()
            .filter(|it| role::parent(&it.role).is_none())
            .collect();
        if configs.is_empty() {
            return PoolList::default();
        }
        let free = free_resources(state);
        let loans = self.loans_by_pool(state, &configs, &free);
        let backlogs = self.backlogs(state, apps);
        let wanted_by_frameworks = pools_wanted_by_frameworks(state);
        let empty_backlog = Backlog::default();
        let pools = configs.into_iter().zip(loans).map(|(config, lent)| {
            let backlog = backlogs.get(&*config.role).unwrap_or(&empty_backlog);
            let mut unmet = self.unmet_for_backlog(state, config, backlog);
            if wanted_by_frameworks.contains(config.role.as_str()) {
                // A Mesos framework does not say how much it needs, so it is taken to want the whole guarantee.
                let unavailable = unused_guarantee_of(state, config).less(&free);
                raise_to_at_least(&mut unmet.amounts, &unavailable);
            }
            self.describe_pool(state, config, backlog, &lent, unmet)
        });
        PoolList {
            pools: pools.collect(),
        }
    }

    fn describe_pool(
        &self,
        state: &State,
        config: &RoleConfig,
        backlog: &Backlog<'_>,
        lent: &Quantities,
        unmet: Shortfall,
    ) -> Pool {
        let name = &config.role;
        let policy = config.pool.unwrap_or_default();
        let used = state.consumed_quota(name).without_offers();
        let sales = self.catalog.sales.get(name).map_or(&[][..], Vec::as_slice);
        // The last sale sets the price only while runs are waiting. Otherwise the price returns to the pool's
        // minimum, its floor.
        let price_setting_sale = if backlog.n_runs > 0 {
            sales.last()
        } else {
            None
        };

        Pool {
            name: name.clone(),
            guarantee: amounts(&config.quota.guarantees),
            limit: limit_amounts(config),
            weight: state.weight_of(name).to_f64(),
            priority: policy.priority,
            lend: policy.lend,
            lend_after_seconds: policy.lend_after.to_std().as_secs_f64(),
            min_run_time_seconds: policy.min_run_time.to_std().as_secs_f64(),
            price: policy.pricing.map(|it| price(&it, price_setting_sale)),
            overhang: amounts(&use_above_limits(config, &used)),
            used: amounts(&used),
            lent: amounts(lent),
            unmet: amounts(&unmet.amounts),
            unmet_cause: unmet.cause.filter(|_| !unmet.amounts.is_empty()),
            waiting_apps: backlog
                .apps
                .iter()
                .map(|it| it.id.clone().unwrap_or_default())
                .collect(),
            waiting_runs: backlog.n_runs,
            waiting: amounts(&backlog.amounts),
            claims: self.claims_in_pool(state, name),
            sales: sales.iter().map(|it| self.sale(it)).collect(),
        }
    }

    /// What a pool's waiting apps and runs lack, although its guarantee would let each of them start. Together they may
    /// need more than is left of the guarantee, so the amounts are capped at that.
    fn unmet_for_backlog(
        &self,
        state: &State,
        config: &RoleConfig,
        backlog: &Backlog<'_>,
    ) -> Shortfall {
        let shortfall = self.shortfall(state, &config.role, backlog);
        Shortfall {
            amounts: unused_guarantee_of(state, config).least(&shortfall.amounts),
            cause: shortfall.cause,
        }
    }

    /// What each of `configs` lends, in the same order. Loans are not recorded, so they are derived from `free`.
    ///
    /// Say two lending pools each leave 4 cpus of their guarantees unused, and only 2 cpus are free. Then 6 count as
    /// borrowed, provided that preemption could recover them. The first pool is reported to lend 4, and the second 2.
    fn loans_by_pool(
        &self,
        state: &State,
        configs: &[&Arc<RoleConfig>],
        free: &Quantities,
    ) -> Vec<Quantities> {
        let mut unused_guarantees = Quantities::new();
        for config in configs {
            unused_guarantees.add_all(&unused_guarantee_of(state, config));
        }
        let mut unattributed = unused_guarantees
            .less(free)
            .least(&self.total_reclaimable(state));
        let mut loans = Vec::new();
        for config in configs {
            let lent = if config.pool.unwrap_or_default().lend {
                unused_guarantee_of(state, config).least(&unattributed)
            } else {
                Quantities::new()
            };
            unattributed = unattributed.less(&lent);
            loans.push(lent);
        }
        loans
    }

    /// The resources of preemptible attempts that are above the guarantees of their pools.
    fn total_reclaimable(&self, state: &State) -> Quantities {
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
        // A task is "charged" while it counts towards the quota of its role. This has nothing to do with budgets.
        for task in tasks
            .flat_map(|(_, it)| it.values())
            .filter(|it| it.is_charged())
        {
            by_pool
                .entry(PoolName::from_role(&task.role))
                .or_default()
                .add_all(&quota_amounts(&task.resources));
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

    /// The resources that the planner keeps for the waiting apps and runs of a pool.
    fn claims_in_pool(&self, state: &State, pool: &str) -> Vec<api::Claim> {
        state
            .claims()
            .filter(|it| PoolName::from_role(&it.role).as_str() == pool)
            .map(|it| self.claim(state, it))
            .collect()
    }

    fn claim(&self, state: &State, claim: &Claim) -> api::Claim {
        let mut sum = Quantities::new();
        claim
            .parts
            .values()
            .for_each(|it| sum.add_resources(&it.resources));
        api::Claim {
            owner: if self.may_see_owner(&Owner::from_text(&claim.owner)) {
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
        let sees_all_jobs = rights.may_view(None);
        let is_visible = sees_all_jobs
            || JobId::new(&sale.job).is_ok_and(|it| self.catalog.visible_job(&it, rights).is_ok());
        let if_visible = |text: &String| {
            if is_visible {
                text.clone()
            } else {
                String::new()
            }
        };
        api::Sale {
            time_ms: sale.wall.0,
            job: if_visible(&sale.job),
            payer: if_visible(&sale.payer),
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
            balance: it.refilled_until(self.reader.now).balance.to_f64(),
            deposits: it.deposits.to_f64(),
            spent: it.spent.to_f64(),
        });
        BudgetList {
            budgets: budgets.collect(),
        }
    }
}

fn unused_guarantee_of(state: &State, config: &RoleConfig) -> Quantities {
    let used = state.consumed_quota(&config.role).without_offers();
    config.quota.guarantees.less(&used)
}

fn limit_amounts(config: &RoleConfig) -> Amounts {
    let limits = config.quota.limits.iter();
    limits
        .map(|(name, it)| (name.clone(), it.to_f64()))
        .collect()
}

fn raise_to_at_least(quantities: &mut Quantities, minimum: &Quantities) {
    let missing = minimum.less(quantities);
    quantities.add_all(&missing);
}

/// The unallocated resources of active agents, without reserved, revocable and shared ones.
fn free_resources(state: &State) -> Quantities {
    let mut free = Quantities::new();
    for agent in state.agents().filter(|agent| agent.is_active()) {
        free.add_all(&quota_amounts(
            &agent.total.saturating_sub(&agent.allocated),
        ));
    }
    free
}

/// The amounts by which a pool's use is above its limits. `Quantities` drops negative amounts.
fn use_above_limits(config: &RoleConfig, used: &Quantities) -> Quantities {
    let limits = config.quota.limits.iter();
    limits
        .map(|(name, limit)| (name.clone(), used.get(name) - *limit))
        .collect()
}

/// A pool's price: that of the `last` sale, and at least its floor.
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

fn amounts(quantities: &Quantities) -> Amounts {
    quantities
        .iter()
        .map(|(name, it)| (name.to_owned(), it.to_f64()))
        .collect()
}
