//! The reason why a run that waits only for resources gets none: its pool, a claim, a price or its budget.
//!
//! A *claim* keeps room on agents for one run; an *assured* claim waits only for killed tasks to
//! end. In a pool with a price, a run *bids* a rate between the pool's *floor* and *cap*, each task
//! needs a *deposit* from its payer's budget, and each launch is recorded as a *sale*. A *gang*
//! needs room for all its members at once.

use regency_planner::{Cause, Cluster, Diagnosis, Owner, PoolName, Rival, Shape};
use regency_resources::Milli;
use regency_state::model::Pricing;
use regency_workload::constraint::ConstraintError;
use regency_workload::explain::agents;

use super::{View, WaitingKind};
use crate::market::{AGING, Bid, Budget, Credits};
use crate::planning::{active_runs, demand, n_wanted, waiting_since};
use crate::run::Run;
use crate::spec::RunSpec;
use crate::{Definition, RunKey};

/// The reason why the planner cannot diagnose a run.
#[derive(Debug, thiserror::Error)]
pub(super) enum DiagnosisError {
    #[error("its definition cannot be read")]
    UnreadableDefinition,
    #[error(transparent)]
    Constraint(#[from] ConstraintError),
}

impl<'a> View<'a> {
    /// All reasons in one text: the run's claim, its lack of room, its lost bids and its last
    /// preemption.
    pub(super) fn placement_obstacle(&self, run: &Run, definition: &Definition) -> String {
        let state = &self.catalog.state;
        let spec = &definition.job.run;
        let claim = state.claim(run.key.owner().as_str());
        let priority = Some(run.priority).filter(|_| !run.is_preempted);
        let mut parts = Vec::new();
        if let Some(claim) = claim {
            let pool = PoolName::from_role(&claim.role);
            let n_agents = claim.parts.len();
            // "1 agent " or "3 agents ": the empty strings stand in for a verb.
            let agents_text = agents(n_agents, "", "");
            parts.push(match claim.is_assured {
                true => format!("has a claim in pool '{pool}' on {}, and starts when the tasks that are being killed there have ended", agents_text.trim_end()),
                false => format!("is first in pool '{pool}', and has a claim on {} that keeps what becomes free there", agents_text.trim_end()),
            });
        }
        if claim.is_none_or(|it| !it.is_assured) {
            // Runs that agree in these fields share one text, which is computed once.
            let mut cache = self.shortages.borrow_mut();
            let kind = WaitingKind {
                job: run.key.job.clone(),
                version: run.version,
                priority,
                has_claim: claim.is_some(),
            };
            let shortage = cache
                .entry(kind)
                .or_insert_with(|| self.shortage_in_all_roles(run, definition));
            parts.push(shortage.clone());
            parts.extend(
                self.priced_pools(spec)
                    .filter_map(|(pool, pricing)| self.outbid_reason(run, spec, pool, &pricing)),
            );
        }
        if let Some(last) = run.preemptions.last().filter(|_| run.is_preempted) {
            parts.push(format!("was preempted {}", self.preemption(last).cause));
        }
        parts.join("; ")
    }

    /// The planner's model of the state.
    pub(crate) fn survey(&self) -> Cluster<'a> {
        let catalog = self.catalog;
        let runs = active_runs(catalog);
        let mut cluster = Cluster::survey(
            &catalog.state,
            &catalog.hosts,
            self.reader.conditions,
            &runs,
        );
        cluster.add_claims(|_| true);
        cluster
    }

    /// What keeps a run from its room in one role.
    ///
    /// # Errors
    /// If its constraints are invalid.
    pub(super) fn diagnose(&self, key: &RunKey, role: &str) -> Result<Diagnosis, DiagnosisError> {
        let catalog = self.catalog;
        let lookup = catalog.runs.get(key).and_then(|run| {
            let definition = catalog.definition_of(run)?;
            let role = definition.job.run.roles().iter().find(|it| *it == role)?;
            Some((run, definition, role))
        });
        let (run, definition, role) = lookup.ok_or(DiagnosisError::UnreadableDefinition)?;
        let needs = definition.requirements(role, self.reader.default_roles, self.reader.region)?;
        let demand = demand(definition, run, self.reader.now);
        let mut cluster = self.cluster.borrow_mut();
        let cluster = cluster.get_or_insert_with(|| self.survey());
        Ok(cluster.diagnose(&Shape::for_run(needs), &demand, Some(run.priority)))
    }

    /// The lack of room in each role of a job. The roles are named if there are several.
    fn shortage_in_all_roles(&self, run: &Run, definition: &Definition) -> String {
        let roles = definition.job.run.roles();
        if let [role] = roles {
            return self.shortage(run, definition, role);
        }
        let in_role = |role: &String| format!("'{role}': {}", self.shortage(run, definition, role));
        roles.iter().map(in_role).collect::<Vec<_>>().join("; ")
    }

    fn shortage(&self, run: &Run, definition: &Definition, role: &str) -> String {
        let diagnosis = match self.diagnose(&run.key, role) {
            Ok(diagnosis) => diagnosis,
            Err(error) => return error.to_string(),
        };
        let text = self.describe_cause(&diagnosis.cause, &definition.job.run);
        let lacks_agents = matches!(diagnosis.cause, Cause::Agents { .. });
        match diagnosis.n_victims {
            Some(n) => format!(
                "{text}; it preempts {n} task(s) when they have had the minimum run time of their pool, by default 60 s"
            ),
            None if lacks_agents && diagnosis.fits_after_jobs && self.uses_pools() => format!(
                "{text}; it can preempt nothing, and waits for jobs to end, after the more urgent and earlier runs of its pool"
            ),
            None => text,
        }
    }

    fn uses_pools(&self) -> bool {
        !self.catalog.pool_jobs.is_empty() || self.catalog.state.role_configs().next().is_some()
    }

    /// A cause in words, with what it means for the job.
    pub(super) fn describe_cause(&self, cause: &Cause, spec: &RunSpec) -> String {
        let text = cause.describe(&|rival| self.may_see_rival(rival));
        let size = spec.gang.map(|it| it as usize);
        match *cause {
            // Clients recognize this prefix as an ordinary short wait.
            Cause::Room { .. } | Cause::Offered(_) => format!("waits for an offer; {text}"),
            Cause::Guarantees {
                could_borrow: true, ..
            } => format!("{text}; with 'preemptible' it could borrow them"),
            Cause::Agents {
                ref nearest,
                n_fitting,
                n_fitting_after_jobs,
            } => match size {
                Some(size) if n_fitting == size => format!(
                    "waits for a free port for its gang, on one of the agents with room for its {size} members"
                ),
                Some(size) if n_fitting_after_jobs == size => {
                    format!("waits for room for its gang of {size}; {n_fitting} would fit now")
                }
                Some(size) if n_fitting_after_jobs > 0 => format!(
                    "waits for room for its gang of {size}, each with {} cpus and {} mem; only {n_fitting_after_jobs} would fit if all jobs ended, so it needs more agents",
                    spec.cpus, spec.mem
                ),
                _ if n_fitting_after_jobs == 0
                    && self.uses_pools()
                    && nearest.contains("the nearest is") =>
                {
                    format!(
                        "waits for resources: {text}; it would not fit if all jobs ended, so it needs a larger agent, or what services and frameworks use"
                    )
                }
                _ => format!("waits for resources: {text}"),
            },
            _ => text,
        }
    }

    pub(super) fn may_see_rival(&self, rival: Rival<'_>) -> bool {
        rival.is_visible(self.reader.rights, |owner| self.may_see(owner))
    }

    /// Whether the reader may know the owner of a claim.
    pub(super) fn may_see(&self, owner: &Owner) -> bool {
        let rights = self.reader.rights;
        let is_visible = |key: RunKey| self.catalog.visible_job(&key.job, rights).is_ok();
        rights.may_view(None) || RunKey::from_owner(owner.as_str()).is_some_and(is_visible)
    }

    pub(super) fn priced_pools<'s>(
        &'s self,
        spec: &'s RunSpec,
    ) -> impl Iterator<Item = (PoolName<'s>, Pricing)> {
        let pools = spec.roles().iter().map(|it| PoolName::from_role(it));
        pools.filter_map(|pool| Some((pool, self.catalog.state.policy_of(pool.as_str()).pricing?)))
    }

    /// The reason why a run can start in none of its pools until somebody acts.
    pub(super) fn payment_obstacle(&self, run: &Run, spec: &RunSpec) -> Option<String> {
        let reasons: Vec<String> = self
            .priced_pools(spec)
            .filter_map(|(pool, pricing)| self.unaffordable_reason(run, spec, pool, &pricing))
            .collect();
        let is_barred_from_all_pools = reasons.len() == spec.roles().len();
        is_barred_from_all_pools.then(|| reasons.join("; "))
    }

    /// The reason why a run will never be able to pay the floor of a pool, if there is one.
    fn unaffordable_reason(
        &self,
        run: &Run,
        spec: &RunSpec,
        pool: PoolName<'_>,
        pricing: &Pricing,
    ) -> Option<String> {
        let bid = Bid::new(spec, pricing);
        if bid.rate < pricing.floor {
            return Some(format!(
                "pool '{pool}' has the floor {}, so its job must bid {} or more",
                pricing.floor,
                bid.for_task(pricing.floor)
            ));
        }
        let payer = run.payer();
        let n_required = spec.gang.unwrap_or(1) as usize;
        let deposit_per_task = bid.deposit(pricing.floor, self.reader.now).amount;
        let deposit = deposit_per_task.times(n_required);
        let balance_max = self.catalog.budgets.get(payer).map(highest_balance);
        if deposit <= balance_max.unwrap_or_default() {
            return None;
        }
        Some(match balance_max {
            None => format!(
                "pool '{pool}' has a price, and '{payer}' has no budget; see 'regency budget set'"
            ),
            Some(balance_max) => format!(
                "its deposit in pool '{pool}' is {} credits for its timeout, and the budget of '{payer}' never has more than {}",
                deposit.to_f64(),
                balance_max.to_f64()
            ),
        })
    }

    /// The reason why a run cannot bid in a pool, or the last sale that it lost to another job
    /// while it waited.
    fn outbid_reason(
        &self,
        run: &Run,
        spec: &RunSpec,
        pool: PoolName<'_>,
        pricing: &Pricing,
    ) -> Option<String> {
        let bid = Bid::new(spec, pricing);
        let now = self.reader.now;
        let payer = run.payer();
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
        let lost_sale = sales
            .find(|it| it.at >= since && it.award.bid >= rate && it.job != run.key.job.as_str())?;
        // The least rate that would have beaten the winner.
        let needed = Milli(lost_sale.award.bid.0 + 1);
        // A run that has waited for `AGING` goes before all bids.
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

/// The most that a budget will ever hold. Without refills it can only get its deposits back.
fn highest_balance(budget: &Budget) -> Credits {
    if budget.refill.0 > 0 {
        budget.max
    } else {
        budget.balance.plus(budget.deposits)
    }
}

/// Removes the name of a pool that the reader may not see from the stored text of a preemption
/// rule. The text names at most one other pool, and a role has no spaces.
pub(super) fn without_hidden_pool(rule: &str, may_view: impl Fn(&str) -> bool) -> String {
    let Some((head, rest)) = rule.split_once("pool '") else {
        return rule.to_owned();
    };
    let word = rest.split(' ').next().unwrap_or_default();
    // A long rule was cut, and lacks the closing quote.
    let pool = word.rsplit_once('\'').map_or(word, |(pool, _)| pool);
    match may_view(pool) {
        true => rule.to_owned(),
        false => format!(
            "{head}pool (hidden){}",
            rest.get(pool.len() + 1..).unwrap_or_default()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_of_a_preemption_names_no_hidden_pool() {
        for (rule, expected) in [
            ("of pool 'bank', in which", "of pool (hidden), in which"),
            ("of pool 'ban", "of pool (hidden)"),
            ("pool 'shop' is above", "pool 'shop' is above"),
        ] {
            assert_eq!(without_hidden_pool(rule, |it| it == "shop"), expected);
        }
    }
}
