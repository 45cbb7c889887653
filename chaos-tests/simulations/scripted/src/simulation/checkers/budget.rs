//! The checker of one budget without refills: no credit is made or lost, and every bidder runs at a price within its bid.

use regency_api::jobs::RunState;
use regency_api::pools::Budget;

use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::definitions::PRICE_FLOOR;
use crate::simulation::world::World;

const ROUNDING: f64 = 1e-6;

#[derive(Default)]
pub(super) struct BudgetChecker {
    credits: f64,
}

impl Checker for BudgetChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::BudgetSet(credits) => self.credits = credits as f64,
            Event::Tick => self.check_balance(world)?,
            Event::Settled => check_bidders(world)?,
            _ => {}
        }
        Ok(())
    }
}

impl BudgetChecker {
    fn check_balance(&self, world: &World) -> CheckResult {
        let budget = budget(world);
        let total = budget.balance + budget.deposits + budget.spent;
        let paid: f64 = world.runs().iter().map(|it| it.paid).sum();
        require(
            (total - self.credits).abs() < ROUNDING && (budget.spent - paid).abs() < ROUNDING,
            "charges do not balance",
            || {
                format!(
                    "{budget:?} began with {}, and the runs paid {paid}",
                    self.credits
                )
            },
        )
    }
}

fn check_bidders(world: &World) -> CheckResult {
    for run in world.runs() {
        require(
            run.state == RunState::Succeeded,
            "bidder does not run",
            || format!("{}: {:?}", run.job, run.reason),
        )?;
        let bid = world.job_spec(&run).bid.unwrap().per_cpu() as f64;
        if run.price > Some(PRICE_FLOOR) {
            world.count("a bidder pays more than the floor");
        }
        require(
            run.paid > 0.0
                && run
                    .price
                    .is_some_and(|it| (PRICE_FLOOR..=bid).contains(&it)),
            "wrong price",
            || {
                format!(
                    "{} bid {bid}, and paid {} at {:?}",
                    run.job, run.paid, run.price
                )
            },
        )?;
    }
    let budget = budget(world);
    require(budget.deposits == 0.0, "deposit is kept", || {
        format!("{budget:?}")
    })
}

fn budget(world: &World) -> Budget {
    world
        .masters
        .job_view(world.wall)
        .budgets(true)
        .budgets
        .remove(0)
}
