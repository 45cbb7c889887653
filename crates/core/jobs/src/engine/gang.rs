//! The attempts of a *gang*: a run whose tasks, its *members*, start together or not at all.
//!
//! A member that fails, is lost or does not start in time *aborts* the gang: the other members are
//! killed, and the next attempt begins when all have ended. The cause of the abort decides whether
//! the next attempt uses up one of the job's retries.
//!
//! When the job engine updates a gang, it calls `record_member_end` for each member that has ended, and then `advance`.
//! The parameter `judge` gives access to the job's definition, the members' tasks and the current time.

use regency_types::{ClusterTime, TaskState};

use super::attempt::{AttemptJudge, Verdict};
use super::attempt_ends::RELAUNCH_DELAY;
use crate::run::{
    ActiveAttempt, DRAINED_MESSAGE, EndedAttempt, GangAbort, IndexSet, Outcome, PendingRetry, Run,
};

/// Records the end of one member. A member that did not succeed aborts the gang, and its index stays in
/// `run.pending` until all members have ended.
///
/// If an abort is already in progress, it normally keeps its cause. It is replaced in two cases, in which this member's
/// end is the better explanation: the job has given up on an unreachable member, or the member's agent was drained.
pub(super) fn record_member_end(
    judge: &AttemptJudge<'_>,
    run: &mut Run,
    attempt: &ActiveAttempt,
    verdict: Verdict,
) {
    let new_abort = match verdict {
        Verdict::Active { .. } => return,
        Verdict::Ended(ended) if ended.outcome == Outcome::Succeeded => {
            // A success during an abort does not count, because all members will run again or fail together.
            if run.gang_abort.is_none() {
                run.add_to_history(ended);
            }
            return;
        }
        Verdict::NeverRan => GangAbort {
            cause: judge.ended_attempt(attempt, None, Outcome::Lost, "never started"),
            uses_no_retry: true,
        },
        Verdict::Abandoned(ended) => {
            // The member's agent has been unreachable for longer than the job waits. Giving up on the member uses no
            // retry. So the abort that `advance` began when the agent became unreachable is cleared, and `new_abort`
            // takes its place below.
            if let Some(abort) = &run.gang_abort
                && abort.cause.outcome == Outcome::Lost
            {
                run.gang_abort = None;
            }
            GangAbort {
                cause: ended,
                uses_no_retry: true,
            }
        }
        Verdict::Ended(ended) => {
            // A drain of the member's agent replaces any earlier cause: other members may have failed
            // first, because they lost their connections to this one.
            if ended.message == DRAINED_MESSAGE {
                run.gang_abort = None;
            }
            // After a restore, a member that seems lost may have ended in any way since the backup.
            let is_outcome_unknown = ended.outcome == Outcome::Lost
                && judge.inputs.catalog.is_held_after_restore(judge.run);
            let uses_no_retry = is_outcome_unknown || ended.outcome == Outcome::Preempted;
            GangAbort {
                cause: ended,
                uses_no_retry,
            }
        }
    };
    run.pending.insert(attempt.index);
    // An earlier abort stays, unless one of the two cases above has cleared it.
    run.gang_abort.get_or_insert(new_abort);
}

/// Begins an abort for a member that is late or unreachable, and concludes the abort when all
/// members have ended. Returns the time at which a starting member will be late. Does nothing if
/// the run is not a gang.
pub(super) fn advance(judge: &AttemptJudge<'_>, run: &mut Run) -> Option<ClusterTime> {
    let start_timeout = judge.spec.gang_start_timeout()?;
    let now = judge.inputs.now;
    let mut next_check = None;
    for attempt in &run.active {
        let Some(task) = judge.task_of(attempt) else {
            continue;
        };
        let (outcome, message) = match task.state {
            TaskState::Unreachable => (Outcome::Lost, "its agent became unreachable".to_owned()),
            TaskState::Staging | TaskState::Starting => {
                if now.since(task.launched) < start_timeout {
                    next_check = Some(task.launched + start_timeout);
                    continue;
                }
                let seconds = start_timeout.0 / 1000;
                let message = format!("did not start within gangStartSeconds, {seconds} s");
                (Outcome::Failed, message)
            }
            _ => continue,
        };
        let cause = judge.ended_attempt(attempt, Some(task), outcome, &message);
        run.gang_abort.get_or_insert(GangAbort {
            cause,
            uses_no_retry: false,
        });
    }
    if run.active.is_empty() {
        conclude_abort(judge, run);
    }
    next_check
}

/// Ends the abort, if one is in progress: schedules the next attempt of all members, or fails them.
fn conclude_abort(judge: &AttemptJudge<'_>, run: &mut Run) {
    let Some(abort) = run.gang_abort.take() else {
        return;
    };
    // An abort that uses one of the job's retries counts as a failure, and the job's retry policy decides what follows.
    // After any other abort, such as a preemption, the gang starts again after a fixed delay.
    let uses_retry = !abort.uses_no_retry;
    let cause = abort.cause;
    let now = judge.inputs.now;
    let failures = cause.n_earlier_failures();
    let failures = if uses_retry { failures + 1 } else { failures };
    // `None` if the job allows no further retry.
    let retry_delay = if uses_retry {
        let run_age = now.since(run.submitted);
        judge.spec.retry_delay(failures, cause.status, run_age)
    } else {
        Some(RELAUNCH_DELAY)
    };
    run.pending = IndexSet::default();
    if let Some(delay) = retry_delay
        && run.stop_request.is_none()
    {
        // A preempted run may not preempt others. Using a retry lifts that ban.
        if uses_retry {
            run.is_preempted = false;
        }
        let at = now + delay;
        run.retrying = (0..run.count)
            .map(|index| PendingRetry {
                index,
                failures,
                at,
            })
            .collect();
        run.add_to_history(cause);
    } else {
        fail_all_members(run, cause);
    }
}

/// Fails the gang for good. A stop or a preemption is not reported as the run's failure.
fn fail_all_members(run: &mut Run, cause: EndedAttempt) {
    run.failed = IndexSet::below(run.count);
    match cause.outcome {
        Outcome::Stopped | Outcome::Preempted => run.add_to_history(cause),
        _ => run.first_failure = Some(cause),
    }
}
