//! The reason why a run does not start in a pool with a price: its bid or its budget.
//!
//! A job bids credits per task and hour. Bids are compared by their *rate*, the credits per cpu and hour. A rate below
//! the pool's *floor* wins nothing, and a rate above the pool's *cap* counts only as the cap. To start, each task needs
//! a *deposit* from its payer's budget: its cost until its timeout.
//!
//! A *sale* is the record of a launch at a price. The recent sales of a pool show whether a waiting run was outbid.

use regency_planner::PoolName;
use regency_resources::Milli;
use regency_state::model::Pricing;

use super::View;
use crate::market::{Bid, Budget, Credits, WAIT_UNTIL_FIRST_IN_LINE};
use crate::planning::{n_tasks_wanted, waiting_since};
use crate::run::Run;
use crate::spec::RunSpec;

impl View<'_> {
    /// The reason why a run can start in none of its pools until a user raises its bid or budget.
    pub(super) fn payment_obstacle(&self, run: &Run, spec: &RunSpec) -> Option<String> {
        let reasons: Vec<String> = self
            .priced_pools(spec)
            .filter_map(|(pool, pricing)| self.unaffordable_reason(run, spec, pool, &pricing))
            .collect();
        // A job has one role for each pool that it may run in. A pool that is free or affordable yields no reason.
        let is_barred_from_all_pools = reasons.len() == spec.roles().len();
        is_barred_from_all_pools.then(|| reasons.join("; "))
    }

    pub(super) fn priced_pools<'s>(
        &'s self,
        spec: &'s RunSpec,
    ) -> impl Iterator<Item = (PoolName<'s>, Pricing)> {
        let pools = spec.roles().iter().map(|it| PoolName::from_role(it));
        pools.filter_map(|pool| Some((pool, self.catalog.state.policy_of(pool.as_str()).pricing?)))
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
                bid.task_bid_for_rate(pricing.floor)
            ));
        }
        let payer = run.payer();
        // The tasks of a gang start together or not at all, so the budget must cover all their deposits.
        let n_starting_together = spec.gang.unwrap_or(1) as usize;
        let deposit_per_task = bid.deposit(pricing.floor, self.reader.now).amount;
        let deposit = deposit_per_task.times(n_starting_together);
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
    pub(super) fn outbid_reason(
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
            .map(|it| it.refilled_until(now).balance)
            .unwrap_or_default();
        let n_starting_together = spec.gang.unwrap_or(1) as usize;
        // The effective rate is less than the bid if the cap or the balance limits it.
        let Some(effective_rate) =
            bid.effective_rate(balance, n_starting_together, n_tasks_wanted(spec, run, now))
        else {
            let deposit = bid
                .deposit(pricing.floor, now)
                .amount
                .times(n_starting_together);
            return Some(if bid.rate < pricing.floor {
                format!("its bid is below the floor of pool '{pool}'")
            } else {
                format!(
                    "the budget of '{payer}' has {:.2} of the {:.2} credits that its deposit in pool '{pool}' needs",
                    balance.to_f64(),
                    deposit.to_f64()
                )
            });
        };
        self.lost_sale_reason(run, pool, pricing, &bid, effective_rate)
    }

    /// The last launch in a pool that another job won while the run waited, and what would have won it.
    fn lost_sale_reason(
        &self,
        run: &Run,
        pool: PoolName<'_>,
        pricing: &Pricing,
        bid: &Bid,
        effective_rate: Milli,
    ) -> Option<String> {
        let now = self.reader.now;
        let payer = run.payer();
        let since = waiting_since(self.catalog, run);
        let mut sales = self.catalog.sales.get(pool.as_str())?.iter().rev();
        let lost_sale = sales.find(|sale| {
            let went_to_other_job = sale.job != run.key.job.as_str();
            let winning_rate = sale.award.bid;
            sale.at >= since && went_to_other_job && winning_rate >= effective_rate
        })?;
        let winning_rate = lost_sale.award.bid;
        // The smallest step between two rates is a thousandth of a credit.
        let rate_to_win = Milli(winning_rate.0 + 1);
        // A run that has waited for `WAIT_UNTIL_FIRST_IN_LINE` goes before all bids.
        let minutes = WAIT_UNTIL_FIRST_IN_LINE
            .0
            .saturating_sub(now.since(since).0)
            .div_ceil(60_000);
        let remedy = if rate_to_win > pricing.cap {
            "at the cap, priority decides".to_owned()
        } else if bid.rate >= rate_to_win {
            // The bid was high enough, so it was the balance that lowered the effective rate.
            format!("the budget of '{payer}' covers no more")
        } else {
            format!(
                "it would have needed {rate_to_win}, a bid of {}",
                bid.task_bid_for_rate(rate_to_win)
            )
        };
        Some(format!(
            "was outbid in pool '{pool}' at {effective_rate} for each cpu: {remedy}; in {minutes} min it goes first"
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
