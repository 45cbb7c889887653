//! The evidence of whether a task has ended within the timeout of its job.
//!
//! The leader kills a task at its timeout, but there may be no leader at that time, and a restore
//! from a backup may lose the recorded start. A success therefore counts only if the leader's clock
//! or the agent's timestamps show that it came in time.
//!
//! When a task has exited with status 0, the job engine (in `attempt.rs`) uses three tests:
//!
//! - `finished_too_late` looks for evidence that the task was late. The attempt has then timed out.
//! - `is_surely_in_time` is needed if the task's terminal update, which has its end time, is missing. Unless this test
//!   passes, the attempt counts as lost.
//! - `may_have_overrun` covers a task whose start time was lost in a restore. If it may have been late, the attempt
//!   counts as lost too.
//!
//! An attempt's start is recorded on two clocks. *Cluster time* determines when the leader kills the task. It pauses
//! while there is no leader, so the duration of a finished task is measured on the agent's wall clock instead.
//!
//! A task is *adopted* if an agent reported it after a restore, and the backup lacks it.

use regency_state::model::Task;
use regency_types::{ClusterTime, DurationMs, TaskState, WallTime};
use regency_wire::v1::TaskStatus;

use super::agenda::earliest;
use super::attempt::{AttemptJudge, decode_status};
use crate::run::{ActiveAttempt, AttemptStart};

impl AttemptJudge<'_> {
    /// Sets `attempt.start` once the command has started, if the job has a timeout or a deadline.
    pub(super) fn record_start(
        &self,
        attempt: &mut ActiveAttempt,
        task: &Task,
        unacked_update: Option<&(TaskState, TaskStatus)>,
    ) {
        if attempt.start.is_none()
            && (self.timeout().is_some() || self.spec.deadline_seconds.is_some())
            && let Some(agent_wall) = self.start_on_agent_clock(task, unacked_update)
        {
            attempt.start = Some(AttemptStart {
                at: self.inputs.now,
                agent_wall,
            });
        }
    }

    /// The time at which an attempt times out; `None` before its start, or without a timeout.
    pub(super) fn timeout_at(&self, attempt: &ActiveAttempt) -> Option<ClusterTime> {
        Some(attempt.start?.at + self.timeout()?)
    }

    /// The time at which a task's command started; `None` while that is unknown. Normally it is the
    /// timestamp of the `TASK_RUNNING` update that awaits its acknowledgement.
    fn start_on_agent_clock(
        &self,
        task: &Task,
        unacked_update: Option<&(TaskState, TaskStatus)>,
    ) -> Option<WallTime> {
        let catalog = self.inputs.catalog;
        // This is true for a run that was unfinished in the backup, until an operator releases it.
        let is_run_from_backup = catalog.is_held_after_restore(self.run);
        match unacked_update {
            // The task may have started long before this update, so its start has to be estimated.
            Some((TaskState::Running, status)) if is_run_from_backup => {
                start_after_restore(task, status)
            }
            Some((TaskState::Running, status)) => Some(agent_wall(status)),
            // The update may have been acknowledged before the restore, and then never comes again. That remains so
            // after the run is released, so this arm tests whether the cluster was ever restored.
            None if task.state == TaskState::Running && catalog.is_restored() => {
                start_after_restore(task, &decode_status(&task.status))
            }
            _ => None,
        }
    }

    /// Whether a task that succeeded had passed its timeout, as when there was no leader to kill it at that time.
    /// `status` is its terminal update, if that is available.
    ///
    /// A result of `false` does not prove that the task was in time: the evidence may be missing.
    pub(super) fn finished_too_late(
        &self,
        attempt: &ActiveAttempt,
        task: &Task,
        status: Option<&TaskStatus>,
    ) -> bool {
        if self.is_surely_in_time(task) {
            return false;
        }
        // A restore loses a start that was recorded after the backup. The task's launch or adoption stands in for it.
        let recorded_start = attempt.start.map(|start| start.agent_wall);
        if let Some(timeout) = self.timeout()
            && let Some(start) = recorded_start.or(first_seen(task))
            && let Some(end) = status
        {
            return agent_wall(end).0.saturating_sub(start.0) > timeout.0;
        }
        // Without both times, the only evidence is whether a leader killed it for its timeout.
        attempt.timed_out
    }

    /// Whether a task that was adopted after a restore may have passed its timeout: its start is
    /// unknown, and its run was older than the timeout when it ended.
    pub(super) fn may_have_overrun(
        &self,
        attempt: &ActiveAttempt,
        task: &Task,
        end: &TaskStatus,
    ) -> bool {
        let run_age_ms = agent_wall(end).0.saturating_sub(self.run.created.0);
        task.is_adopted()
            && attempt.start.is_none()
            && self.timeout().is_some_and(|it| run_age_ms > it.0)
    }

    /// Whether there is no timeout, or this leader's own clock shows that it has not passed.
    pub(super) fn is_surely_in_time(&self, task: &Task) -> bool {
        let term = self.inputs.catalog.state.term();
        self.timeout().is_none_or(|timeout| {
            // Cluster time pauses while there is no leader, so it is a true measure only within one term.
            let is_launched_by_this_leader =
                !task.is_adopted() && term.is_some_and(|term| term.began < task.launched);
            is_launched_by_this_leader && self.inputs.now.since(task.launched) <= timeout
        })
    }

    fn timeout(&self) -> Option<DurationMs> {
        self.spec
            .timeout_seconds
            .map(|it| DurationMs::from_secs(it.into()))
    }
}

/// Estimates the start of a running task after a restore, as the earliest time at which the task is known to have
/// existed. The `running` status alone is not reliable then: it may have no timestamp, or it may be a repeated
/// `TASK_RUNNING` whose timestamp is later than the start.
fn start_after_restore(task: &Task, running: &TaskStatus) -> Option<WallTime> {
    let reported = agent_wall(running);
    let has_timestamp = reported.0 > 0;
    if has_timestamp {
        earliest(first_seen(task), Some(reported))
    } else {
        first_seen(task)
    }
}

/// The time of a task's launch, or of its adoption after a restore.
pub(super) fn first_seen(task: &Task) -> Option<WallTime> {
    task.statuses.first().map(|status| status.wall)
}

/// The time of an update on its agent's clock, or 0 if it has none.
pub(super) fn agent_wall(status: &TaskStatus) -> WallTime {
    WallTime((status.timestamp.unwrap_or(0.0) * 1000.0) as u64)
}
