//! The effect of ended attempts on their run: each index succeeds, is tried again, or fails for
//! good.
//!
//! A run executes its job once for each *index* of its array. An *attempt* is one task for one
//! index. A *gang* is a run whose tasks must all run together; the `gang` module records the ends of its attempts.
//!
//! A pool (a top-level role) can charge a price for its resources. An attempt in such a pool pays a *deposit* in
//! advance. This module adds the deposits and the actual costs of the ended attempts to a *settlement*, which shows how
//! much is to be refunded.

use regency_types::{ClusterTime, DurationMs};
use regency_workload::Call;

use super::attempt::{AttemptJudge, Verdict};
use super::gang;
use super::progress::RunUpdate;
use crate::run::{ActiveAttempt, EndedAttempt, Outcome, PendingRetry, Run};

/// The delay before a launch that never ran is repeated. It uses no retry.
pub(super) const RELAUNCH_DELAY: DurationMs = DurationMs::from_secs(1);

impl RunUpdate {
    /// Takes the attempts that have ended out of `run.active`, and records their results.
    pub(super) fn record_ended_attempts(&mut self, judge: &AttemptJudge<'_>) {
        for mut attempt in std::mem::take(&mut self.run.active) {
            let mut verdict = judge.update_and_judge(&mut attempt);
            if let Verdict::Ended(ended) = &mut verdict {
                judge.time_out_if_past_deadline(&attempt, ended);
                judge.collect_outputs_or_fail(&attempt, ended, &mut self.run);
                self.run.record_launch_result(ended);
            }
            if let Some(stop) = &mut self.run.stop_request
                && judge.confirms_stop(&attempt, &verdict)
            {
                stop.is_provisional = false;
            }
            self.settle_deposit(&attempt, &verdict, judge.inputs.now);
            // An attempt is abandoned when its agent stays unreachable. Its task may still run there.
            if matches!(verdict, Verdict::Abandoned(_))
                && let Some(task) = judge.task_of(&attempt)
            {
                self.calls.push(Call::Kill(task.key.task.clone()));
            }
            if let Verdict::Active { next_check } = verdict {
                self.run.active.push(attempt);
                self.check_again_by(next_check);
            } else if judge.spec.gang.is_some() {
                gang::record_member_end(judge, &mut self.run, &attempt, verdict);
            } else {
                record_end(judge, &mut self.run, &attempt, verdict);
            }
        }
        self.run.paid = self.run.paid.plus(self.settlement.cost);
    }

    /// Adds the deposit and the cost of an ended attempt to the settlement. An attempt that never ran costs nothing.
    fn settle_deposit(&mut self, attempt: &ActiveAttempt, verdict: &Verdict, now: ClusterTime) {
        let Some(deposit) = attempt.deposit else {
            return;
        };
        match verdict {
            Verdict::Active { .. } => {}
            Verdict::NeverRan => self.settlement.refund(deposit),
            Verdict::Abandoned(_) | Verdict::Ended(_) => self.settlement.charge_until(deposit, now),
        }
    }
}

/// Records the end of an attempt in a run that is not a gang.
fn record_end(judge: &AttemptJudge<'_>, run: &mut Run, attempt: &ActiveAttempt, verdict: Verdict) {
    let now = judge.inputs.now;
    match verdict {
        // This does not occur: the caller has put active attempts back into the run.
        Verdict::Active { .. } => {}
        Verdict::NeverRan => run.retrying.push(PendingRetry {
            index: attempt.index,
            failures: attempt.failures,
            drains: attempt.drains,
            at: now + RELAUNCH_DELAY,
        }),
        // The task's agent has been unreachable for longer than the job waits.
        Verdict::Abandoned(ended) => {
            run.retrying.push(ended.repetition(now));
            run.add_to_history(ended);
        }
        Verdict::Ended(ended) => match ended.outcome {
            Outcome::Succeeded => run.add_to_history(ended),
            Outcome::Preempted => {
                run.retrying.push(ended.repetition(now));
                run.add_to_history(ended);
            }
            // The cluster was restored from a backup in which this task still ran. It may well have succeeded since
            // then, so its absence does not count as a failure. No retry time is scheduled, because the run launches
            // nothing until an operator releases it. The index goes back among those that wait for their first attempt.
            Outcome::Lost if judge.inputs.catalog.is_held_after_restore(judge.run) => {
                run.pending.insert(ended.index);
                run.add_to_history(ended);
            }
            _ => retry_or_fail_index(judge, run, ended),
        },
    }
}

/// Schedules a retry if the job's policy allows one and the run is not being stopped.
fn retry_or_fail_index(judge: &AttemptJudge<'_>, run: &mut Run, ended: EndedAttempt) {
    if let Some(delay) = judge.retry_delay(&ended)
        && run.stop_request.is_none()
    {
        // A preempted run may not preempt others, which prevents endless chains of preemptions. That ban lasts only
        // until the run fails for another reason and uses a retry.
        run.is_preempted = false;
        run.retrying.push(ended.retry(judge.inputs.now + delay));
        run.add_to_history(ended);
        return;
    }
    run.failed.insert(ended.index);
    // The first real failure explains the result of the run, so it is kept apart from the short history.
    if ended.outcome != Outcome::Stopped && run.first_failure.is_none() {
        run.first_failure = Some(ended);
    } else {
        run.add_to_history(ended);
    }
}
