//! The steps that compute the next state of one unfinished run from its tasks and the time.
//!
//! A run executes its job once for each *index* of its array. An *attempt* is one task for one
//! index.

use regency_types::ClusterTime;
use regency_workload::Call;

use super::agenda::earliest;
use super::attempt::AttemptJudge;
use super::{Inputs, gang};
use crate::Catalog;
use crate::market::Settlement;
use crate::overlap::earlier_run;
use crate::run::{Outcome, Run, RunEnd};
use crate::spec::JobSpec;

/// A run as it is to be stored, with the calls that must be committed together with it.
#[derive(Debug)]
pub(super) struct RunUpdate {
    pub(super) run: Run,
    pub(super) calls: Vec<Call>,
    /// The charges and refunds for the attempts that ended, if the run's pool has a price.
    pub(super) settlement: Settlement,
    /// The time of its next timeout, deadline or retry.
    pub(super) next_check: Option<ClusterTime>,
}

/// Computes the next state of the unfinished run `stored`.
pub(super) fn advance(inputs: Inputs<'_>, job: &JobSpec, stored: &Run) -> RunUpdate {
    let mut update = RunUpdate {
        run: stored.clone(),
        calls: Vec::new(),
        settlement: Settlement::default(),
        next_check: None,
    };
    let judge = AttemptJudge {
        inputs,
        spec: &job.run,
        run: stored,
    };
    update.record_ended_attempts(&judge);
    // A gang is a run whose tasks must all start together.
    let gang_start_deadline = gang::advance(&judge, &mut update.run);
    update.check_again_by(gang_start_deadline);
    update.acknowledge_or_adopt_tasks(inputs.catalog, stored);
    if stored.is_queued_for_backfill && earlier_run(inputs.catalog, stored).is_none() {
        update.leave_backfill_queue(inputs.now);
    }
    if has_unfinished_indexes(&update.run) {
        update.stop_if_preconditions_fail(inputs, job);
        update.stop_if_past_deadline(inputs, &job.run);
    }
    update.kill_unwanted_tasks(inputs.catalog);
    // A run that was sent to another cluster (a peer) has its tasks there, and ends when that cluster reports its end.
    if stored.peer_placement().is_none() {
        end_if_done(&mut update.run, inputs);
    }
    let retry_times = update.run.retrying.iter().map(|retry| retry.at);
    let next_retry = retry_times.filter(|at| *at > inputs.now).min();
    update.check_again_by(next_retry);
    update
}

impl RunUpdate {
    /// Makes the engine look at the run again no later than `time`.
    pub(super) fn check_again_by(&mut self, time: Option<ClusterTime>) {
        self.next_check = earliest(self.next_check, time);
    }

    /// A backfill creates runs for many past times of a schedule, which may have to run one after another. A run's
    /// deadlines count from `submitted`, and must not include its wait for the runs before it.
    fn leave_backfill_queue(&mut self, now: ClusterTime) {
        self.run.is_queued_for_backfill = false;
        self.run.submitted = now;
    }

    fn kill_unwanted_tasks(&mut self, catalog: &Catalog) {
        for attempt in &self.run.active {
            if self.run.must_kill(attempt)
                && let Some(task) = catalog.task_of(&self.run, attempt)
                && !task.is_terminal()
                && task.kill.is_none()
            {
                self.calls.push(Call::Kill(task.key.task.clone()));
            }
        }
    }
}

fn has_unfinished_indexes(run: &Run) -> bool {
    !run.active.is_empty() || run.n_waiting() > 0
}

/// Records the end of the run, if nothing is left to run or to kill.
fn end_if_done(run: &mut Run, inputs: Inputs<'_>) {
    if !has_unfinished_indexes(run)
        && let Some(stop) = &run.stop_request
        && (stop.is_provisional || (stop.outcome == Outcome::Stopped && run.failed.is_empty()))
    {
        // The request to stop came too late to change anything.
        run.stop_request = None;
    }
    let Some(outcome) = final_outcome(run) else {
        return;
    };
    // A stop cancels the scheduled retries. Their indexes are left as pending.
    for retry in std::mem::take(&mut run.retrying) {
        run.pending.insert(retry.index);
    }
    run.end = Some(RunEnd {
        outcome,
        at: inputs.now,
        wall: inputs.wall,
    });
}

/// The outcome with which a run ends now; `None` if it goes on.
fn final_outcome(run: &Run) -> Option<Outcome> {
    if !run.active.is_empty() {
        return None;
    }
    if let Some(stop) = &run.stop_request {
        return Some(stop.outcome);
    }
    if run.n_waiting() > 0 {
        return None;
    }
    // The first attempt that failed and was not retried decides between `TimedOut` and `Failed`.
    if let Some(failure) = &run.first_failure
        && failure.outcome == Outcome::TimedOut
    {
        return Some(Outcome::TimedOut);
    }
    if run.failed.is_empty() {
        Some(Outcome::Succeeded)
    } else {
        Some(Outcome::Failed)
    }
}
