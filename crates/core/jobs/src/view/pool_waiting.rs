//! The reason why a run that waits only for resources gets none: its pool, a claim, a price or its budget.

use regency_resources::Milli;
use regency_state::model::Pricing;
use regency_types::ClusterTime;
use regency_workload::explain::agents;
use regency_workload::fit::SCALARS;

use super::View;
use crate::Definition;
use crate::market::{AGING, Bid};
use crate::pools::{
    Access, Claimant, Cluster, Deference, Demand, Horizon, PoolName, Shortage, fit_test, n_wanted,
    waiting_since,
};
use crate::run::Run;
use crate::spec::RunSpec;

/// The pools or claims that one reason names.
const NAMED_MAX: usize = 3;

impl<'a> View<'a> {
    pub(super) fn why_unplaced(&self, run: &Run, definition: &Definition) -> String {
        let (state, spec) = (&self.catalog.state, &definition.job.run);
        let claim = state.claim(&Claimant::Run(run.key.clone()).to_string());
        let priority = Some(run.priority).filter(|_| !run.is_preempted);
        let mut parts = Vec::new();
        if let Some(claim) = claim {
            let pool = PoolName::from_role(&claim.role);
            let n = claim.parts.len();
            let place = agents(n, "", "");
            parts.push(match claim.is_assured {
                true => format!("has a claim in pool '{pool}' on {}, and starts when the tasks that are being killed there have ended", place.trim_end()),
                false => format!("is first in pool '{pool}', and has a claim on {} that keeps what becomes free there", place.trim_end()),
            });
        }
        if claim.is_none_or(|it| !it.is_assured) {
            let mut known = self.shortages.borrow_mut();
            let shortage = known
                .entry((run.key.job.clone(), run.version, priority))
                .or_insert_with(|| {
                    let in_role = |role: &String| match spec.roles() {
                        [_] => self.pool_shortage(definition, role, priority),
                        _ => format!(
                            "'{role}': {}",
                            self.pool_shortage(definition, role, priority)
                        ),
                    };
                    spec.roles()
                        .iter()
                        .map(in_role)
                        .collect::<Vec<_>>()
                        .join("; ")
                });
            parts.push(shortage.clone());
            parts.extend(
                self.priced_pools(spec)
                    .filter_map(|(pool, pricing)| self.why_outbid(run, spec, pool, &pricing)),
            );
        }
        if let Some(last) = run.preemptions.last().filter(|_| run.is_preempted) {
            parts.push(format!("was preempted {}", self.preemption(last).cause));
        }
        parts.join("; ")
    }

    /// `priority` is `None` for a run that may not preempt.
    fn pool_shortage(&self, definition: &Definition, role: &str, priority: Option<u8>) -> String {
        let state = &self.catalog.state;
        let spec = &definition.job.run;
        let pool = PoolName::from_role(role);
        let uses_pools = spec.uses_pools()
            || !self.catalog.pool_jobs.is_empty()
            || state.claims().len() > 0
            || state.role_configs().next().is_some();
        let needs = definition.requirements(role, self.reader.default_roles, self.reader.region);
        let Some(needs) = needs.ok().filter(|_| uses_pools) else {
            return self.shortage(definition, role);
        };
        let needs_amounts = needs.amounts();
        let (fit, size) = (fit_test(needs), spec.gang.unwrap_or(1) as usize);
        let demand = Demand {
            role,
            required: size,
            wanted: size,
            is_gang: spec.gang.is_some(),
            fit: &*fit,
        };
        let access = Access {
            deference: Deference::None,
            borrows: spec.preemptible,
            ..Access::default()
        };
        let mut cluster = self.cluster.borrow_mut();
        let cluster = cluster.get_or_insert_with(|| self.model());
        let ever = cluster.place(
            &demand,
            Access {
                horizon: Horizon::AfterJobs,
                ..access
            },
        );
        let shortage = match cluster.place(&demand, access) {
            Ok(_)
                if cluster
                    .place(
                        &demand,
                        Access {
                            deference: Deference::All,
                            ..access
                        },
                    )
                    .is_err() =>
            {
                return format!(
                    "waits for what is kept by the claim of {}",
                    self.claim_owners()
                );
            }
            Ok(_) if spec.takes_offers(state) => return self.shortage(definition, role),
            Ok(_) => return format!("pool '{pool}' has room for it"),
            Err(shortage) => ever.clone().err().unwrap_or(shortage),
        };
        let lacks_agents = shortage == Shortage::Agents;
        let text = match shortage {
            Shortage::Limit(name) => {
                let used = state.consumed_quota(pool.as_str()).without_offers();
                let limits = state.quota_of(pool.as_str()).limits;
                let limit = limits.get(&name).copied().unwrap_or_default();
                let each = SCALARS
                    .into_iter()
                    .zip(needs_amounts)
                    .find(|(it, _)| *it == name);
                let outlook = match each.filter(|_| ever.is_err()) {
                    Some((_, each)) => format!(
                        ", and it needs {}, which would not fit if all jobs ended; raise it with 'regency pool set'",
                        Milli(each.0.saturating_mul(size as i64))
                    ),
                    None => String::new(),
                };
                format!(
                    "waits at the limit of pool '{pool}', which uses {} of {limit} {name}{outlook}",
                    used.get(&name)
                )
            }
            Shortage::Guarantees(name) => {
                let can_borrow = !spec.preemptible
                    && cluster
                        .place(
                            &demand,
                            Access {
                                borrows: true,
                                ..access
                            },
                        )
                        .is_ok();
                let hint = if can_borrow {
                    "; with 'preemptible' it could borrow them"
                } else {
                    ""
                };
                format!(
                    "waits because the free {name} are kept for the guarantee of {}{hint}",
                    self.guarantee_holders(pool, &name)
                )
            }
            Shortage::Agents | Shortage::OwnGuarantee => {
                self.agent_shortage(cluster, definition, &demand, access)
            }
        };
        match priority.and_then(|it| cluster.n_preempted_for(&demand, it, access)) {
            Some(n) => format!(
                "{text}; it preempts {n} task(s) when they have had the minimum run time of their pool, by default 60 s"
            ),
            None if lacks_agents && ever.is_ok() && !text.contains("claim") => format!(
                "{text}; it can preempt nothing, and waits for jobs to end, after the more urgent and earlier runs of its pool"
            ),
            None => text,
        }
    }

    fn agent_shortage(
        &self,
        cluster: &Cluster<'_>,
        definition: &Definition,
        demand: &Demand<'_>,
        access: Access,
    ) -> String {
        let room = |horizon| {
            let some = Demand {
                required: 1,
                is_gang: false,
                ..*demand
            };
            cluster
                .place(&some, Access { horizon, ..access })
                .map_or(0, |it| it.len())
        };
        let (size, now, ever) = (
            demand.required,
            room(Horizon::Now),
            room(Horizon::AfterJobs),
        );
        let for_one = self.shortage(definition, demand.role);
        match demand.is_gang {
            true if now == size => format!(
                "waits for a free port for its gang, on one of the agents with room for its {size} members"
            ),
            true if ever < size && ever > 0 => format!(
                "waits for room for its gang of {size}, each with {} cpus and {} mem; only {ever} would fit if all jobs ended, so it needs more agents",
                definition.job.run.cpus, definition.job.run.mem
            ),
            _ if ever == 0 && for_one.contains("the nearest is") => format!(
                "{for_one}; it would not fit if all jobs ended, so it needs a larger agent, or what services and frameworks use"
            ),
            true if ever == size => {
                format!("waits for room for its gang of {size}; {now} would fit now")
            }
            _ if for_one.starts_with("waits for an offer")
                && self.catalog.state.claims().len() > 0 =>
            {
                format!(
                    "waits for what is kept by the claim of {}",
                    self.claim_owners()
                )
            }
            _ => for_one,
        }
    }

    /// The model without the leader's memory: all agents count as attached, and all attempts as old enough.
    fn model(&self) -> Cluster<'a> {
        let mut cluster =
            Cluster::new(self.catalog, ClusterTime(u64::MAX), &|_| true, &|_, _| true);
        for claim in self.catalog.state.claims() {
            cluster.add_claim(claim);
        }
        cluster
    }

    fn claim_owners(&self) -> String {
        let name = |owner: &str| match self.may_see_claimant(owner) {
            true => owner.to_owned(),
            false => "another user".to_owned(),
        };
        let claims = self.catalog.state.claims();
        some_of(claims.map(|it| {
            format!(
                "{} in pool '{}'",
                name(&it.owner),
                PoolName::from_role(&it.role)
            )
        }))
    }

    pub(super) fn may_see_claimant(&self, owner: &str) -> bool {
        let rights = self.reader.rights;
        let is_visible_run = |it| matches!(it, Claimant::Run(key) if self.catalog.visible_job(&key.job, rights).is_ok());
        rights.may_view(None) || Claimant::parse(owner).is_some_and(is_visible_run)
    }

    fn guarantee_holders(&self, own: PoolName<'_>, resource: &str) -> String {
        let state = &self.catalog.state;
        let holders = state.role_configs().filter(|it| {
            it.role != own.as_str()
                && it.quota.guarantees.get(resource)
                    > state
                        .consumed_quota(&it.role)
                        .without_offers()
                        .get(resource)
        });
        some_of(holders.map(|it| match it.pool.is_some_and(|it| it.lend) {
            true => format!(
                "pool '{}', which lends while no framework wants offers in it",
                it.role
            ),
            false => format!("pool '{}', which does not lend", it.role),
        }))
    }

    pub(super) fn priced_pools<'s>(
        &'s self,
        spec: &'s RunSpec,
    ) -> impl Iterator<Item = (PoolName<'s>, Pricing)> {
        let pools = spec.roles().iter().map(|it| PoolName::from_role(it));
        pools.filter_map(|pool| Some((pool, self.catalog.state.policy_of(pool.as_str()).pricing?)))
    }

    /// The reason why a run can start in none of its pools until somebody acts.
    pub(super) fn why_cannot_pay(&self, run: &Run, spec: &RunSpec) -> Option<String> {
        let (payer, required) = (run.payer(), spec.gang.unwrap_or(1) as usize);
        let budget = self.catalog.budgets.get(payer);
        let reasons = self.priced_pools(spec).filter_map(|(pool, pricing)| {
            let bid = Bid::new(spec, &pricing);
            let deposit = bid.deposit(pricing.floor, self.reader.now).amount.times(required);
            let most = budget.map(|it| if it.refill.0 > 0 { it.max } else { it.balance.plus(it.deposits) });
            match most {
                _ if bid.rate < pricing.floor => Some(format!(
                    "pool '{pool}' has the floor {}, so its job must bid {} or more",
                    pricing.floor,
                    bid.for_task(pricing.floor)
                )),
                _ if deposit <= most.unwrap_or_default() => None,
                None => Some(format!("pool '{pool}' has a price, and '{payer}' has no budget; see 'regency budget set'")),
                Some(most) => Some(format!(
                    "its deposit in pool '{pool}' is {} credits for its timeout, and the budget of '{payer}' never has more than {}",
                    deposit.to_f64(),
                    most.to_f64()
                )),
            }
        });
        let reasons: Vec<String> = reasons.collect();
        (reasons.len() == spec.roles().len()).then(|| reasons.join("; "))
    }

    fn why_outbid(
        &self,
        run: &Run,
        spec: &RunSpec,
        pool: PoolName<'_>,
        pricing: &Pricing,
    ) -> Option<String> {
        let (bid, now, payer) = (Bid::new(spec, pricing), self.reader.now, run.payer());
        let balance = self
            .catalog
            .budgets
            .get(payer)
            .map(|it| it.at(now).balance)
            .unwrap_or_default();
        let required = spec.gang.unwrap_or(1) as usize;
        let Some(rate) = bid.effective(balance, required, n_wanted(spec, run, now)) else {
            let deposit = bid.deposit(pricing.floor, now).amount.times(required);
            return Some(match bid.rate < pricing.floor {
                true => format!("its bid is below the floor of pool '{pool}'"),
                false => format!(
                    "the budget of '{payer}' has {:.2} of the {:.2} credits that its deposit in pool '{pool}' needs",
                    balance.to_f64(),
                    deposit.to_f64()
                ),
            });
        };
        let since = waiting_since(self.catalog, run);
        let mut sales = self.catalog.sales.get(pool.as_str())?.iter().rev();
        let lost = sales
            .find(|it| it.at >= since && it.award.bid >= rate && it.job != run.key.job.as_str())?;
        let needed = Milli(lost.award.bid.0 + 1);
        let minutes = AGING.0.saturating_sub(now.since(since).0).div_ceil(60_000);
        let remedy = match needed > pricing.cap {
            true => "at the cap, priority decides".to_owned(),
            false if bid.rate >= needed => format!("the budget of '{payer}' covers no more"),
            false => format!(
                "it would have needed {needed}, a bid of {}",
                bid.for_task(needed)
            ),
        };
        Some(format!(
            "was outbid in pool '{pool}' at {rate} for each cpu: {remedy}; in {minutes} min it goes first"
        ))
    }
}

fn some_of(mut names: impl Iterator<Item = String>) -> String {
    let named: Vec<String> = names.by_ref().take(NAMED_MAX).collect();
    match names.count() {
        0 => named.join(", and "),
        n => format!("{}, and {n} more", named.join(", ")),
    }
}
