//! The message of `job-failed`, the entry in the cluster's list of problems for a job whose runs need attention.
//!
//! A run has *failed* if its outcome is `Failed` or `TimedOut`. *Unsuccessful* is wider, and also includes a run that
//! was stopped. Stopped runs end no earlier failure. They are reported only if a peer cluster stopped them, or if they
//! were *replaced*: a schedule with the concurrency policy REPLACE stopped them to start a newer run.
//!
//! A *due time* is a time at which a schedule fires. A *backfill* runs past due times. If its run *ends well* (see
//! `has_ended_well`), an earlier failure of that due time is no longer reported.

use std::collections::BTreeMap;

use regency_api::jobs::RunState;

use super::{View, run};
use crate::JobId;
use crate::run::{REPLACED_REASON, Run};

/// The run that ended last is looked for among this many of the newest runs.
const OVERLAPPING_RUNS_MAX: usize = 100;
/// A job has a problem if this many of its newest finished runs were all stopped in favour of a newer run. If the job
/// has fewer finished runs, all of them are examined.
const REPLACED_RUNS_MAX: usize = 3;

impl View<'_> {
    /// Returns the first message that applies: about a failed run, replaced runs, or failures in a backfill.
    pub(super) fn failure_problem(&self, job: &JobId) -> Option<String> {
        // The failure of a `beforeDeploy` job is reported by its app, and that of a peer cluster's
        // run by that cluster.
        let is_reported_elsewhere = || {
            regency_workload::before_deploy::is_job(job.as_str())
                || crate::federation::is_guest_job(job.as_str())
        };
        if let Some(failure) = self
            .last_failure_message(job)
            .or_else(|| self.retry_message(job))
            && !is_reported_elsewhere()
        {
            return Some(failure);
        }
        self.replaced_runs_message(job)
            .or_else(|| self.backfill_failures_message(job))
    }

    /// The message about the failure of the newest finished run, or of an older, slower run that has ended after it.
    fn last_failure_message(&self, job: &JobId) -> Option<String> {
        let newest_first = || {
            self.catalog
                .finished_runs(job)
                .rev()
                .filter(|run| !run.origin.is_backfill && !run.was_stopped_here())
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

    /// The message about a failed run whose retry has not ended, unless a later run has.
    fn retry_message(&self, job: &JobId) -> Option<String> {
        let mut unfinished = self.catalog.unfinished_runs(job).rev();
        let run = unfinished.find(|it| it.retry_request.is_some() && !it.origin.is_backfill)?;
        let failure = run.reported_failure()?;
        let newest_finished = self.catalog.finished_runs(job).next_back();
        let is_open = newest_finished.is_none_or(|it| it.sequence < run.sequence)
            && (run.origin.due.is_some() || self.is_recent(failure.finished))
            && self.catalog.is_run_visible(run, self.reader.rights);
        is_open.then(|| {
            format!(
                "run {} of job {job} failed, and its retry has not ended",
                run.key.id
            )
        })
    }

    /// Whether a later backfill has succeeded for the due time of a run.
    fn is_backfilled(&self, run: &Run) -> bool {
        let newest_first = self.catalog.finished_runs(&run.key.job).rev();
        let mut later = newest_first.take_while(|it| it.sequence > run.sequence);
        later.any(|it| {
            it.origin.is_backfill && it.origin.due == run.origin.due && self.has_ended_well(it)
        })
    }

    /// Whether a finished run makes up for an earlier failure of its due time.
    ///
    /// Normally the run must have succeeded. But a job that runs only if another job fails is skipped when all goes
    /// well. So it is also enough that no run of the workflow (the dependent jobs that started together) is
    /// unsuccessful.
    fn has_ended_well(&self, run: &Run) -> bool {
        let is_workflow_going_well = || {
            !self
                .catalog
                .workflow_runs(&run.key.id)
                .any(|step| step.is_unsuccessful())
        };
        run.exit_status() == Some(0) || is_workflow_going_well()
    }

    /// The message about the due times that have recently failed in a backfill, and not succeeded since.
    fn backfill_failures_message(&self, job: &JobId) -> Option<String> {
        // Ignore the runs that neither are a recent failure nor make up for one, such as stopped runs.
        let successes_and_failures = self.catalog.finished_runs(job).filter(|run| {
            run.origin.is_backfill
                && (self.has_ended_well(run) || run.is_recent_backfill_failure(self.reader.now))
        });
        // The runs come oldest first, so a later success replaces a failure of the same due time.
        let newest: BTreeMap<_, _> = successes_and_failures
            .filter_map(|run| Some((run.origin.due.as_ref()?.time, run)))
            .collect();
        // Of the due times, keep those whose newest result is still a failure.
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
        if !(end.outcome.is_failure() || run.was_stopped_in_peer())
            || !self.catalog.is_run_visible(run, self.reader.rights)
        {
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
    fn replaced_runs_message(&self, job: &JobId) -> Option<String> {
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
