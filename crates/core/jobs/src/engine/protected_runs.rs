//! The rules by which cleanup spares a finished run that is old enough to be removed.
//!
//! A *workflow* is the runs that were started together, its *steps*. A *backfill* is a user's
//! request to run past due times of a schedule.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use regency_types::WallTime;

use super::Inputs;
use super::run_retention::PruneReason;
use crate::conditions::all_ancestors;
use crate::run::Run;
use crate::{JobId, RunKey};

/// The finished runs of one job that stay although they are old enough to be removed.
pub(super) struct ProtectedRuns<'a> {
    inputs: Inputs<'a>,
    job: &'a JobId,
    reason: PruneReason,
    /// The job's newest run and its newest failure, computed on first use.
    newest_run_and_failure: OnceCell<[Option<&'a RunKey>; 2]>,
    /// The due times of the job's unsuccessful runs, computed on first use.
    failed_due_times: OnceCell<BTreeSet<WallTime>>,
}

impl<'a> ProtectedRuns<'a> {
    pub(super) fn new(inputs: Inputs<'a>, job: &'a JobId, reason: PruneReason) -> Self {
        Self {
            inputs,
            job,
            reason,
            newest_run_and_failure: OnceCell::new(),
            failed_due_times: OnceCell::new(),
        }
    }

    pub(super) fn contains(&self, run: &Run) -> bool {
        self.is_newest_run_or_failure(run)
            || self.is_input_of_retry(run)
            || self.is_in_failed_backfill(run)
            || self.makes_up_for_failure(run)
    }

    fn is_newest_run_or_failure(&self, run: &Run) -> bool {
        let keys = self
            .newest_run_and_failure
            .get_or_init(|| newest_run_and_failure(self.inputs, self.job));
        keys.contains(&Some(&run.key))
    }

    /// Whether the retry of a failure in the same workflow may need this run. A retried run
    /// inherits *outputs*, the variables that the runs before it have written.
    fn is_input_of_retry(&self, run: &Run) -> bool {
        let catalog = self.inputs.catalog;
        let workflow = || catalog.workflow_runs(&run.key.id);
        let has_outputs = workflow().any(|step| !step.outputs.is_empty());
        if !has_outputs {
            return false;
        }
        let mut failures = workflow().filter(|step| step.is_unsuccessful());
        if !run.is_unsuccessful() {
            // A run that did not fail stays for any failure in its workflow.
            return failures.next().is_some();
        }
        // A run that failed itself stays only for failures that depend on it. Otherwise the
        // failures of one workflow would keep each other forever.
        failures.any(|failure| {
            let dependencies = all_ancestors(catalog, failure);
            dependencies.iter().any(|ancestor| ancestor.key == run.key)
        })
    }

    /// A workflow that has recently failed in a backfill stays whole so that it can be retried,
    /// unless the store needs the room.
    fn is_in_failed_backfill(&self, run: &Run) -> bool {
        if matches!(self.reason, PruneReason::Room { .. }) {
            return false;
        }
        let mut workflow = self.inputs.catalog.workflow_runs(&run.key.id);
        workflow.any(|step| step.is_recent_backfill_failure(self.inputs.now))
    }

    /// If Monday's run failed and a backfill of Monday succeeded, the backfill stays as long as the
    /// failed run. Otherwise Monday would be reported as a problem again.
    fn makes_up_for_failure(&self, run: &Run) -> bool {
        if !run.origin.is_backfill || run.is_unsuccessful() {
            return false;
        }
        let Some(due) = &run.origin.due else {
            return false;
        };
        let failed_times = self
            .failed_due_times
            .get_or_init(|| failed_due_times(self.inputs, self.job));
        failed_times.contains(&due.time)
    }
}

/// The finished runs of a job that always stay: the newest, and the newest failure among the last
/// `runs_kept`. Runs of backfills do not count as either.
fn newest_run_and_failure<'a>(inputs: Inputs<'a>, id: &'a JobId) -> [Option<&'a RunKey>; 2] {
    let catalog = inputs.catalog;
    let newest_first = || {
        catalog
            .finished_runs(id)
            .rev()
            .filter(|run| !run.origin.is_backfill)
    };
    let failure = newest_first()
        .take(inputs.limits.runs_kept)
        .find(|run| run.is_unsuccessful());
    let newest = newest_first().next();
    [newest.map(|run| &run.key), failure.map(|run| &run.key)]
}

/// The due times of a job's scheduled runs that failed, timed out or were stopped.
fn failed_due_times(inputs: Inputs<'_>, id: &JobId) -> BTreeSet<WallTime> {
    let finished = inputs.catalog.finished_runs(id);
    finished
        .filter(|run| run.is_unsuccessful())
        .filter_map(|run| Some(run.origin.due.as_ref()?.time))
        .collect()
}
