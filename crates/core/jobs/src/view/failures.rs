//! The problem `job-failed`: which failed runs of a job still need attention.
//!
//! A *due time* is a time at which a schedule fires. A *backfill* runs past due times, and so can
//! make up for their failures.

use std::collections::BTreeMap;

use regency_api::jobs::RunState;

use super::{View, run};
use crate::JobId;
use crate::run::{REPLACED_REASON, Run};

/// The run that ended last is looked for among this many of the newest runs.
const OVERLAPPING_RUNS_MAX: usize = 100;
/// It is a problem if the newest runs of a job, up to this many, were all stopped for a newer run.
const REPLACED_RUNS_MAX: usize = 3;

impl View<'_> {
    /// The first that applies: a failed run, runs that were replaced, or failures in a backfill.
    pub(super) fn failure_problem(&self, job: &JobId) -> Option<String> {
        // The failure of a `beforeDeploy` job is reported by its app, and that of a peer cluster's
        // run by that cluster.
        let is_reported_elsewhere = || {
            regency_workload::before_deploy::is_job(job.as_str())
                || crate::federation::is_guest_job(job.as_str())
        };
        if let Some(failure) = self.last_failure(job)
            && !is_reported_elsewhere()
        {
            return Some(failure);
        }
        self.replaced_runs(job)
            .or_else(|| self.backfill_failures(job))
    }

    /// The failure of the newest finished run, or of a slower one that has ended after it.
    fn last_failure(&self, job: &JobId) -> Option<String> {
        let newest_first = || {
            self.catalog
                .finished_runs(job)
                .rev()
                .filter(|run| !run.origin.is_backfill)
        };
        let last_ended = newest_first()
            .take(OVERLAPPING_RUNS_MAX)
            .max_by_key(|it| (it.end.map(|end| end.at), it.sequence));
        let last_created = newest_first().next();
        last_created
            .into_iter()
            .chain(last_ended)
            .filter(|run| run.is_unsuccessful() && !self.is_backfilled(run))
            .find_map(|run| self.failure_message(job, run))
    }

    /// Whether a later backfill has succeeded for the due time of a run.
    fn is_backfilled(&self, run: &Run) -> bool {
        let newest_first = self.catalog.finished_runs(&run.key.job).rev();
        let mut later = newest_first.take_while(|it| it.sequence > run.sequence);
        later.any(|it| {
            it.origin.is_backfill && it.origin.due == run.origin.due && self.has_ended_well(it)
        })
    }

    /// Whether a finished run has succeeded, or no run of its workflow, a set of dependent jobs, went wrong. A job that
    /// runs only if another fails is skipped when all goes well, and so has no exit status of 0.
    fn has_ended_well(&self, run: &Run) -> bool {
        run.exit_status() == Some(0)
            || !self
                .catalog
                .workflow_runs(&run.key.id)
                .any(|step| step.is_unsuccessful())
    }

    /// The message about the due times that have recently failed in a backfill, and not succeeded since.
    fn backfill_failures(&self, job: &JobId) -> Option<String> {
        let successes_and_failures = self.catalog.finished_runs(job).filter(|run| {
            run.origin.is_backfill
                && (self.has_ended_well(run) || run.is_recent_backfill_failure(self.reader.now))
        });
        // The runs come oldest first, so a later success replaces a failure of the same due time.
        let newest: BTreeMap<_, _> = successes_and_failures
            .filter_map(|run| Some((run.origin.due.as_ref()?.time, run)))
            .collect();
        let mut failures = newest
            .into_values()
            .filter(|it| it.is_recent_backfill_failure(self.reader.now));
        let first = self.failure_message(job, failures.next()?)?;
        Some(format!(
            "{} due time(s) of a backfill failed; {first}",
            1 + failures.count()
        ))
    }

    /// The message about a failed run. A run that no schedule started is reported only while it is
    /// recent.
    fn failure_message(&self, job: &JobId, run: &Run) -> Option<String> {
        let end = run.end?;
        if !end.outcome.is_failure() || !self.catalog.is_run_visible(run, self.reader.rights) {
            return None;
        }
        let is_scheduled = run.origin.due.is_some();
        if !is_scheduled && !self.is_recent(end.wall) {
            return None;
        }
        let state = RunState::from(end.outcome).name();
        let why = run::end_reason(run).unwrap_or_default();
        Some(format!("run {} of job {job} {state}: {why}", run.key.id))
    }

    /// The message about a job whose newest finished runs were all stopped by the policy REPLACE.
    fn replaced_runs(&self, job: &JobId) -> Option<String> {
        let newest: Vec<_> = self
            .catalog
            .finished_runs(job)
            .rev()
            .take(REPLACED_RUNS_MAX)
            .collect();
        let are_replaced = newest.iter().all(|run| {
            self.catalog.is_run_visible(run, self.reader.rights)
                && run
                    .stop_request
                    .as_ref()
                    .is_some_and(|it| it.reason == REPLACED_REASON)
        });
        (are_replaced && !newest.is_empty()).then(|| {
            format!(
                "the last {} run(s) of job {job} were replaced before they ended",
                newest.len()
            )
        })
    }
}
