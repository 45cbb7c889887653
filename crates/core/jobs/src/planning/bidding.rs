//! The bids of waiting runs in pools with a price, as the planner queries them.
//!
//! In such a pool, runs pay credits for their cpus, and a higher bid goes first. The launch of each
//! task takes a *deposit* from the balance of the run's payer.
//!
//! A run that wins gets a *claim*, which keeps room on agents until the run launches there, and an *award*, which
//! records the price that it will pay. This module charges nothing: it works on a copy of the balances.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use regency_planner::{BidStatus, Bidder, EffectiveBid};
use regency_resources::Milli;
use regency_types::ClusterTime;

use super::{Claimant, Inputs};
use crate::Catalog;
use crate::market::{Bid, Credits, WAIT_UNTIL_FIRST_IN_LINE};
use crate::run::Run;
use crate::spec::RunSpec;

/// The balance of each principal, less the deposits that its runs will pay for the room that they have already won. All
/// `RunBidder`s share and update this one map, since two runs of one payer could otherwise bid the same credits.
pub(super) type Balances<'a> = Rc<RefCell<BTreeMap<&'a str, Credits>>>;

/// The balances that bids can count on.
///
/// A run with an *assured claim* has won room on agents, and launches when the tasks that were killed
/// there have ended. It pays only then, so its deposits are deducted here to keep other bids from
/// spending the same credits.
pub(super) fn balances<'a>(inputs: Inputs<'a>, claimants: &[Claimant<'a>]) -> Balances<'a> {
    let budgets = inputs.catalog.budgets.iter();
    let mut balances: BTreeMap<&str, Credits> = budgets
        .map(|(principal, it)| (principal.as_str(), it.refilled_until(inputs.now).balance))
        .collect();
    for Claimant { claim, run, spec } in claimants.iter().filter(|it| it.claim.is_assured) {
        if let Some(pricing) = inputs.catalog.state.policy_of(&claim.role).pricing
            && let Some(award) = run.award
            && let Some(balance) = balances.get_mut(run.payer())
        {
            let claimed_cpus: Milli = claim
                .parts
                .values()
                .map(|it| it.resources.scalar("cpus"))
                .sum();
            let deposit_per_task = Bid::new(spec, &pricing)
                .deposit(award.price, inputs.now)
                .amount;
            // A claim records its resources, but not its number of tasks.
            let n_tasks = (claimed_cpus.to_f64() / spec.cpus).round() as usize;
            *balance = balance.less(deposit_per_task.times(n_tasks));
        }
    }
    Rc::new(RefCell::new(balances))
}

/// The bid and budget of one run, as the planner queries them.
pub(super) struct RunBidder<'a> {
    pub(super) inputs: Inputs<'a>,
    pub(super) run: &'a Run,
    pub(super) spec: &'a RunSpec,
    pub(super) balances: Balances<'a>,
}

impl RunBidder<'_> {
    fn bid(&self, role: &str) -> Option<Bid> {
        let pricing = self.inputs.catalog.state.policy_of(role).pricing?;
        Some(Bid::new(self.spec, &pricing))
    }
}

impl Bidder for RunBidder<'_> {
    /// The run needs `required` tasks to start at all, and could use `wanted`.
    fn bid_status(&self, role: &str, required: usize, wanted: usize) -> BidStatus {
        let Some(bid) = self.bid(role) else {
            return BidStatus::Free;
        };
        let balance = self
            .balances
            .borrow()
            .get(self.run.payer())
            .copied()
            .unwrap_or_default();
        let Some(rate) = bid.effective_rate(balance, required, wanted) else {
            return BidStatus::Unaffordable;
        };
        let since = waiting_since(self.inputs.catalog, self.run);
        let is_first_in_line = self.inputs.now.since(since) >= WAIT_UNTIL_FIRST_IN_LINE;
        if is_first_in_line {
            // So that a low bid does not starve, the run now goes first at the pool's lowest price, but
            // only with the tasks that it needs to start.
            return BidStatus::Priced(EffectiveBid {
                rate: bid.floor(),
                aged_since: Some(since),
                n_tasks: required,
            });
        }
        BidStatus::Priced(EffectiveBid {
            rate,
            aged_since: None,
            n_tasks: wanted.min(bid.n_affordable(rate, balance)),
        })
    }

    /// Deducts the deposits of `n_tasks` tasks from the copy of the payer's balance, so that later bids cannot count on
    /// them. The stored budget is charged only when the tasks are launched.
    fn pay(&self, role: &str, rate: Milli, n_tasks: usize) {
        if let Some(bid) = self.bid(role)
            && let Some(balance) = self.balances.borrow_mut().get_mut(self.run.payer())
        {
            *balance = balance.less(bid.deposit(rate, self.inputs.now).amount.times(n_tasks));
        }
    }
}

/// The time since which a run has been ready to launch: its submission, the end of its dependencies, or the time of
/// its next retry, whichever is last.
///
/// Each launch on the room of a claim restarts the wait. Otherwise a run of many tasks would wait for
/// `WAIT_UNTIL_FIRST_IN_LINE` once, and then get all of them at the lowest price.
pub(crate) fn waiting_since(catalog: &Catalog, run: &Run) -> ClusterTime {
    let parents = run
        .parents
        .iter()
        .filter_map(|parent| catalog.runs.get(&run.key.sibling(&parent.id))?.end);
    let last_launch_from_claim = run
        .last_claim
        .as_ref()
        .map(|(_pool, launched_at)| *launched_at);
    let first_retry = run.retrying.iter().map(|retry| retry.at).min();
    let parent_ends = parents.map(|end| end.at);
    parent_ends
        .chain(last_launch_from_claim)
        .chain(first_retry)
        .fold(run.submitted, ClusterTime::max)
}
