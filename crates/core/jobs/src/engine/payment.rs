//! The payment for the tasks of one launch, in a pool that has a price.
//!
//! The run's *award* is the price that it won. Each task takes a *deposit* at that price from the
//! budget of the run's payer, and the launch is recorded as a *sale* of the pool.

use super::Inputs;
use crate::draft::Draft;
use crate::market::{Bid, Budget, Deposit, Sale};
use crate::run::{Run, short_message};
use crate::spec::RunSpec;

/// The deposits of one launch. Nothing is stored before [`Self::record`].
pub(super) struct Payment<'a> {
    pool: &'a str,
    has_price: bool,
    /// `None` if the tasks cost nothing.
    pub(super) deposit_per_task: Option<Deposit>,
    /// The payer's budget, less the deposits so far.
    budget: Option<Budget>,
}

impl<'a> Payment<'a> {
    pub(super) fn new(
        inputs: Inputs<'_>,
        spec: &RunSpec,
        run: &Run,
        pool: &'a str,
        draft: &Draft<'_>,
    ) -> Self {
        let pricing = inputs.catalog.state.policy_of(pool).pricing;
        let deposit = match (pricing, run.award) {
            (Some(pricing), Some(award)) => {
                Some(Bid::new(spec, &pricing).deposit(award.price, inputs.now))
            }
            _ => None,
        };
        let stored_budget = draft.budget(run.payer());
        Self {
            pool,
            has_price: pricing.is_some(),
            deposit_per_task: deposit.filter(|deposit| deposit.amount.0 > 0),
            budget: stored_budget.map(|budget| budget.refilled_until(inputs.now)),
        }
    }

    /// Takes the deposit of one more task. Returns false if the budget does not cover it.
    pub(super) fn try_pay_for_task(&mut self) -> bool {
        let Some(deposit) = self.deposit_per_task else {
            return true;
        };
        let Some(budget) = self.budget else {
            return false;
        };
        let Some(remaining_budget) = budget.after_deposit(deposit.amount) else {
            return false;
        };
        self.budget = Some(remaining_budget);
        true
    }

    /// Adds the reduced budget and the sale of `n_tasks` tasks to the writes in `draft`.
    pub(super) fn record(self, inputs: Inputs<'_>, run: &Run, n_tasks: u32, draft: &mut Draft<'_>) {
        if self.deposit_per_task.is_some()
            && let Some(budget) = self.budget
        {
            draft.put_budget(run.payer(), budget);
        }
        if self.has_price
            && let Some(award) = run.award
        {
            let sale = Sale {
                wall: inputs.wall,
                at: inputs.now,
                job: run.key.job.to_string(),
                payer: short_message(run.payer()),
                tasks: n_tasks,
                award,
            };
            draft.add_sale(inputs.limits, self.pool, sale);
        }
    }
}
