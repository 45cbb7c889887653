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

const NEVER_STARTED_MESSAGE: &str = "never started";

/// Records the end of one member. A member that did not succeed aborts the gang, and its index stays in
/// `run.pending` until all members have ended.
pub(super) fn record_member_end(
    judge: &AttemptJudge<'_>,
    run: &mut Run,
    attempt: &ActiveAttempt,
    verdict: Verdict,
) {
    if matches!(verdict, Verdict::Ended(_)) && !judge.was_killed_during_launch(attempt) {
        forbid_second_start(judge, run);
    }
    let keeps_earlier_abort = run
        .gang_abort
        .as_ref()
        .is_some_and(|earlier| !is_better_cause(&verdict, earlier));
    let new_abort = match verdict {
        Verdict::Active { .. } => return,
        Verdict::Ended(ended) if ended.outcome == Outcome::Succeeded => {
            // A success after the failure of another member does not count: all will run again or fail together.
            if run.gang_abort.is_none() || run.n_waiting() == 0 {
                run.add_to_history(ended);
            }
            return;
        }
        Verdict::NeverRan => GangAbort {
            cause: judge.ended_attempt(
                attempt,
                judge.task_of(attempt).map(AsRef::as_ref),
                Outcome::Lost,
                NEVER_STARTED_MESSAGE,
            ),
            uses_no_retry: true,
        },
        Verdict::Abandoned(ended) => GangAbort {
            cause: ended,
            uses_no_retry: true,
        },
        Verdict::Ended(ended) => {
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
    if !keeps_earlier_abort {
        run.gang_abort = Some(new_abort);
    }
}

/// For a gang of which a member may have run. If it must not run twice, a member that never started is then a failure.
fn forbid_second_start(judge: &AttemptJudge<'_>, run: &mut Run) {
    if let Some(abort) = &mut run.gang_abort
        && abort.cause.message == NEVER_STARTED_MESSAGE
    {
        abort.uses_no_retry &= judge.spec.is_repeatable();
    }
}

/// Whether a member's end explains an abort in progress better than the cause that it has.
fn is_better_cause(verdict: &Verdict, earlier: &GangAbort) -> bool {
    match verdict {
        // `advance` began an abort that uses a retry when the member's agent became unreachable. Now the job has given
        // up waiting for that agent, which uses none.
        Verdict::Abandoned(_) => earlier.cause.outcome == Outcome::Lost,
        // Other members may have failed first, because they lost their connections to the drained one.
        Verdict::Ended(ended) => ended.message == DRAINED_MESSAGE,
        Verdict::Active { .. } | Verdict::NeverRan => false,
    }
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
    let has_succeeded_member = run.n_waiting() < run.count;
    if has_succeeded_member {
        forbid_second_start(judge, run);
    }
    let Some(abort) = run.gang_abort.take() else {
        return;
    };
    // The member that seemed late or lost has succeeded, like all others; only its agent was away.
    if run.n_waiting() == 0 {
        return;
    }
    let cause = abort.cause;
    let now = judge.inputs.now;
    run.pending = IndexSet::default();
    if run.stop_request.is_some() {
        fail_all_members(run, cause);
        return;
    }
    if abort.uses_no_retry {
        retry_all_members(run, cause.repetition(now + RELAUNCH_DELAY), cause);
        return;
    }
    match judge.retry_delay(&cause) {
        Some(delay) => {
            // A preempted run may not preempt others. Using a retry lifts that ban.
            run.is_preempted = false;
            retry_all_members(run, cause.retry(now + delay), cause);
        }
        None => fail_all_members(run, cause),
    }
}

fn retry_all_members(run: &mut Run, next: PendingRetry, cause: EndedAttempt) {
    run.retrying = (0..run.count)
        .map(|index| PendingRetry { index, ..next })
        .collect();
    run.add_to_history(cause);
}

/// Fails the gang for good. A stop or a preemption is not reported as the run's failure.
fn fail_all_members(run: &mut Run, cause: EndedAttempt) {
    run.failed = IndexSet::below(run.count);
    match cause.outcome {
        Outcome::Stopped | Outcome::Preempted => run.add_to_history(cause),
        _ => run.first_failure = Some(cause),
    }
}
