//! The count of job tasks that wait only for resources, from which the leader decides whether agent groups should grow.
//!
//! Tasks that have the same priority and the same needs are counted together.
//!
//! In a pool with a price, a job has a *bid*, the price that it offers, and each task pays a *deposit* from its payer's
//! budget at launch. More agents can lower the price only to the pool's minimum, its *floor*. Tasks whose bid or budget
//! does not cover even the floor are not counted, because more agents would not help them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use regency_planner::{Owner, PendingTasks, Shape};

use super::View;
use crate::Definition;
use crate::engine::shape as digest_of_needs;
use crate::market::{Bid, Credits};
use crate::planning::n_tasks_wanted;
use crate::precondition::blocker;
use crate::run::Run;
use crate::spec::RunSpec;

impl<'a> View<'a> {
    /// Returns one entry for each combination of priority and needs, the highest priority first.
    #[must_use]
    pub fn pending_tasks(&self) -> Vec<PendingTasks<'a>> {
        self.pending_tasks_of(&|_| true)
    }

    /// Like [`Self::pending_tasks`], but counts only the runs that match `is_selected`.
    pub(crate) fn pending_tasks_of(
        &self,
        is_selected: &dyn Fn(&Run) -> bool,
    ) -> Vec<PendingTasks<'a>> {
        let catalog = self.catalog;
        // All runs of one version of a job have the same needs, so the digest is computed once for each version.
        let mut digest_by_version = BTreeMap::new();
        let mut tasks_by_priority_and_needs = BTreeMap::new();
        let mut remaining_balance_by_payer = BTreeMap::new();
        let job_ids = catalog.jobs.keys();
        let unfinished = job_ids.flat_map(|id| catalog.unfinished_runs(id));
        for run in unfinished.filter(|run| is_selected(run)) {
            let Some(definition) = catalog
                .definition_of(run)
                .filter(|definition| self.lacks_only_resources(run, definition))
            else {
                continue;
            };
            let balance = remaining_balance_by_payer
                .entry(run.payer())
                .or_insert_with(|| {
                    let budget = catalog.budgets.get(run.payer());
                    budget
                        .map(|it| it.refilled_until(self.reader.now).balance)
                        .unwrap_or_default()
                });
            let count = self.count_affordable_and_deduct(run, &definition.job.run, balance);
            if count == 0 {
                continue;
            }
            let needs_digest = *digest_by_version
                .entry((&run.key.job, run.version))
                .or_insert_with(|| digest_of_needs(definition));
            let tasks = tasks_by_priority_and_needs
                .entry((Reverse(run.priority), needs_digest))
                .or_insert_with(|| self.empty_pending_tasks(definition));
            tasks.count += count;
        }
        tasks_by_priority_and_needs.into_values().collect()
    }

    /// Returns how many waiting tasks of a run `balance` covers at the lowest floor of its pools, and deducts their
    /// deposits. Nothing is charged: `balance` is a copy, which keeps two runs from counting on the same credits.
    fn count_affordable_and_deduct(
        &self,
        run: &Run,
        spec: &RunSpec,
        balance: &mut Credits,
    ) -> usize {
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

    /// Describes a job's tasks for the planner, with a count of 0. A `Shape` is what a task needs from an agent in one
    /// role, so there is one for each role that the tasks may run in.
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
