//! The evidence of whether a task has ended within the deadline of its run.
//!
//! A task may end while its agent is away, so that the deadline passes before the leader hears of the end. The stop for
//! a deadline is therefore *provisional* while attempts are active. It is dropped if all of them turn out to have ended
//! in time, and none would have been repeated.
//!
//! A deadline is in *cluster time*, which pauses while there is no leader. The end of a task is on its agent's clock,
//! which may differ from the leader's. The task's start is bounded on both, and relates the two.

use regency_api::jobs::TIMED_OUT_STATUS;
use regency_types::{ClusterTime, DurationMs, WallTime};

use super::attempt::{AttemptJudge, Verdict, command_start_time, decode_status};
use super::eligibility::deadline;
use super::timeout::{agent_wall, first_seen};
use crate::run::{ActiveAttempt, EndedAttempt, Outcome};

impl AttemptJudge<'_> {
    /// The deadline for which the run is being stopped, if it is.
    pub(super) fn missed_deadline(&self) -> Option<ClusterTime> {
        let stop = self.run.stop_request.as_ref()?;
        deadline(self.spec, self.run).filter(|_| stop.outcome == Outcome::TimedOut)
    }

    /// Turns a success into a timeout if it came after the deadline, as when no kill could reach its task.
    pub(super) fn time_out_if_past_deadline(
        &self,
        attempt: &ActiveAttempt,
        ended: &mut EndedAttempt,
    ) {
        if ended.outcome == Outcome::Succeeded && self.is_within_deadline(attempt) == Some(false) {
            ended.outcome = Outcome::TimedOut;
            ended.status = Some(TIMED_OUT_STATUS);
            ended.message = "ended after the deadline of its run".to_owned();
        }
    }

    /// Whether the end of an attempt leaves no way for its run to have been over by the deadline.
    pub(super) fn confirms_stop(&self, attempt: &ActiveAttempt, verdict: &Verdict) -> bool {
        match verdict {
            Verdict::Active { .. } => false,
            Verdict::NeverRan | Verdict::Abandoned(_) => true,
            Verdict::Ended(ended) => {
                let is_last_of_index = ended.outcome == Outcome::Succeeded
                    || (ended.outcome.is_failure() && self.retry_delay(ended).is_none());
                !is_last_of_index || self.is_within_deadline(attempt) != Some(true)
            }
        }
    }

    /// Whether a task has ended by the missed deadline of its run; `None` without one, or without the time of the end.
    fn is_within_deadline(&self, attempt: &ActiveAttempt) -> Option<bool> {
        let deadline = self.missed_deadline()?;
        let task = self.task_of(attempt)?;
        let update = task.unacked.as_ref().filter(|it| it.state.is_terminal())?;
        let end = Some(agent_wall(&decode_status(&update.status))).filter(|it| it.0 > 0)?;
        let launch = first_seen(task)?;
        // The start lies between the launch and its own report. The agent's clock is off by as much as it denies that.
        let (start_on_agent, start) = attempt.start.map_or((launch, launch), |it| {
            let reported = command_start_time(task).unwrap_or(it.agent_wall);
            (it.agent_wall, it.agent_wall.min(reported).max(launch))
        });
        let elapsed = DurationMs(start.0 - launch.0 + end.0.saturating_sub(start_on_agent.0));
        let paused = self.time_without_leader(task.launched, launch, deadline);
        Some(task.launched + elapsed <= deadline + paused)
    }

    /// For how long cluster time has paused between `since`, when the leader's clock showed `wall`, and `deadline`.
    fn time_without_leader(
        &self,
        since: ClusterTime,
        wall: WallTime,
        deadline: ClusterTime,
    ) -> DurationMs {
        let term = self.inputs.catalog.state.term();
        // Within one term, a difference between the two clocks is a jump of the leader's.
        let has_leader_changed = term.is_some_and(|term| term.began >= since);
        let stop = self.run.stop_request.as_ref();
        let deadline_wall = stop.and_then(|it| it.deadline_wall);
        let real_ms = deadline_wall
            .filter(|_| has_leader_changed)
            .map_or(0, |it| it.0.saturating_sub(wall.0));
        DurationMs(real_ms.saturating_sub(deadline.since(since).0))
    }
}
