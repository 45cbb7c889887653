//! The tasks of runs that wait only for resources, for which agent groups may grow.
//!
//! Tasks with the same needs have the same *shape*, and are counted together.
//!
//! In a pool with a price, a task pays a *deposit* at its launch. More agents can lower the price only to the pool's
//! *floor*, so tasks whose payer cannot afford even that are not counted.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use regency_planner::{Owner, PendingTasks, Shape};

use super::View;
use crate::Definition;
use crate::engine::shape;
use crate::market::{Bid, Credits};
use crate::planning::n_tasks_wanted;
use crate::precondition::blocker;
use crate::run::Run;
use crate::spec::RunSpec;

impl<'a> View<'a> {
    /// One entry for each priority and shape of task, the highest priority first.
    #[must_use]
    pub fn pending_tasks(&self) -> Vec<PendingTasks<'a>> {
        self.pending_tasks_of(&|_| true)
    }

    pub(crate) fn pending_tasks_of(
        &self,
        is_selected: &dyn Fn(&Run) -> bool,
    ) -> Vec<PendingTasks<'a>> {
        let catalog = self.catalog;
        let mut digest_by_version = BTreeMap::new();
        let mut groups = BTreeMap::new();
        let mut balances = BTreeMap::new();
        let job_ids = catalog.jobs.keys();
        let unfinished = job_ids.flat_map(|id| catalog.unfinished_runs(id));
        for run in unfinished.filter(|run| is_selected(run)) {
            let Some(definition) = catalog
                .definition_of(run)
                .filter(|definition| self.lacks_only_resources(run, definition))
            else {
                continue;
            };
            let balance = balances.entry(run.payer()).or_insert_with(|| {
                let budget = catalog.budgets.get(run.payer());
                budget
                    .map(|it| it.refilled_until(self.reader.now).balance)
                    .unwrap_or_default()
            });
            let count = self.take_deposits(run, &definition.job.run, balance);
            if count == 0 {
                continue;
            }
            let shape_digest = *digest_by_version
                .entry((&run.key.job, run.version))
                .or_insert_with(|| shape(definition));
            let tasks = groups
                .entry((Reverse(run.priority), shape_digest))
                .or_insert_with(|| self.empty_pending_tasks(definition));
            tasks.count += count;
        }
        groups.into_values().collect()
    }

    /// Returns how many waiting tasks of a run `balance` covers at the lowest floor of its pools, and deducts their
    /// deposits. Nothing is charged: `balance` is a copy, which keeps two runs from counting on the same credits.
    fn take_deposits(&self, run: &Run, spec: &RunSpec, balance: &mut Credits) -> usize {
        let now = self.reader.now;
        let wanted = n_tasks_wanted(spec, run, now);
        let has_free_pool = self.priced_pools(spec).count() < spec.roles().len();
        if has_free_pool {
            return wanted;
        }
        let deposit_at_floor = |bid: &Bid| bid.deposit(bid.floor(), now).amount;
        let cheapest_sufficient_bid = self
            .priced_pools(spec)
            .map(|(_, pricing)| Bid::new(spec, &pricing))
            .filter(|bid| bid.rate >= bid.floor())
            .min_by_key(deposit_at_floor);
        let Some(bid) = cheapest_sufficient_bid else {
            return 0;
        };
        let count = wanted.min(bid.n_affordable(bid.floor(), *balance));
        // The tasks of a gang start together or not at all.
        if spec.gang.is_some() && count < wanted {
            return 0;
        }
        *balance = balance.less(deposit_at_floor(&bid).times(count));
        count
    }

    fn lacks_only_resources(&self, run: &Run, definition: &Definition) -> bool {
        let spec = &definition.job.run;
        let is_ending = run.stop_request.is_some() || run.gang_abort.is_some();
        let is_gang_running = spec.gang.is_some() && !run.active.is_empty();
        if is_ending || is_gang_running {
            return false;
        }
        run.next_attempt(spec.slots(), self.reader.now).is_some()
            && blocker(self.catalog, run).is_none()
            && !self.catalog.is_held_after_restore(run)
            && (self.reader.authorize)(definition).is_ok()
    }

    /// The description of a job's tasks for the planner, with a count of 0. It has one shape for each role that the
    /// tasks may run in.
    pub(crate) fn empty_pending_tasks(&self, definition: &'a Definition) -> PendingTasks<'a> {
        let spec = &definition.job.run;
        let needs = |role: &'a String| {
            definition
                .requirements(role, self.reader.default_roles, self.reader.region)
                .ok()
        };
        PendingTasks {
            owner: Owner::job(definition.job.id.as_str()),
            shapes: spec
                .roles()
                .iter()
                .filter_map(needs)
                .map(Shape::for_run)
                .collect(),
            predecessor: None,
            count: 0,
            gang_size: spec.gang.unwrap_or(1) as usize,
            may_borrow_guarantees: spec.preemptible,
        }
    }
}
