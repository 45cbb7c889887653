//! The checks of whether a run may go on: its deadlines, its dependencies, and the existence of its
//! job.
//!
//! A run that can never go on gets a request to stop. Its tasks are then killed, and it ends.

use regency_types::{ClusterTime, DurationMs, WallTime};

use super::Inputs;
use super::agenda::earliest;
use super::progress::RunUpdate;
use crate::precondition::{Blocker, blocker};
use crate::run::{ActiveAttempt, Outcome, Run, StopRequest};
use crate::spec::{JobSpec, RunSpec};
use crate::{Catalog, outputs};

/// How often a run is looked at while it waits for the tasks of another run.
const OVERLAP_POLL: DurationMs = DurationMs::from_secs(5);

/// The attempt that a run may launch at this moment, if any.
pub(crate) fn launchable_attempt(
    catalog: &Catalog,
    now: ClusterTime,
    spec: &RunSpec,
    run: &Run,
) -> Option<ActiveAttempt> {
    let may_continue = run.end.is_none()
        && run.stop_request.is_none()
        && !catalog.is_job_removed(run)
        && deadline(spec, run).is_none_or(|at| now < at);
    // The tasks of a gang start together, so the previous ones must all have ended.
    let is_gang_busy = spec.gang.is_some() && (!run.active.is_empty() || run.gang_abort.is_some());
    if !may_continue || is_gang_busy {
        return None;
    }
    let attempt = run.next_attempt(spec.slots(), now)?;
    if blocker(catalog, run).is_some() {
        return None;
    }
    Some(attempt)
}

impl RunUpdate {
    /// Stops a run whose job was removed, whose dependencies cannot be met, or whose inherited
    /// outputs are invalid.
    pub(super) fn stop_if_preconditions_fail(&mut self, inputs: Inputs<'_>, job: &JobSpec) {
        if inputs.catalog.is_job_removed(&self.run) {
            self.run
                .request_stop(Outcome::Stopped, "its job was removed");
        }
        match blocker(inputs.catalog, &self.run) {
            Some(Blocker::Unsatisfiable(reason)) => {
                self.run.request_stop(Outcome::Skipped, &reason)
            }
            // A retry of its parent can make a run wait again.
            Some(Blocker::Dependency(_) | Blocker::EarlierRun(_) | Blocker::Held)
                if self.run.started.is_none() =>
            {
                self.run.startable_since = None;
            }
            Some(Blocker::ActiveRun(_)) => self.check_again_by(Some(inputs.now + OVERLAP_POLL)),
            // The run is about to start, here or in a peer cluster, so its inputs are now known.
            None | Some(Blocker::Peer) if self.run.started.is_none() => {
                if job.run.restart.time_limit().is_some() {
                    self.run.startable_since.get_or_insert(inputs.now);
                }
                if let Err(reason) = outputs::check_inherited(inputs.catalog, job, &self.run) {
                    self.run.request_stop(Outcome::Failed, &reason.to_string());
                }
            }
            // The run has started, or just keeps waiting.
            _ => {}
        }
    }

    pub(super) fn stop_if_past_deadline(&mut self, inputs: Inputs<'_>, spec: &RunSpec) {
        let now = inputs.now;
        let Some(deadline_at) = deadline(spec, &self.run) else {
            return;
        };
        if now < deadline_at {
            self.check_again_by(Some(deadline_at));
            return;
        }
        let verb = if self.run.started.is_some() {
            "end"
        } else {
            "start"
        };
        let seconds = deadline_at.since(self.run.submitted).0 / 1000;
        let reason = format!("did not {verb} within its deadline of {seconds} s");
        let is_provisional = !self.run.active.is_empty();
        let deadline_wall = WallTime(inputs.wall.0.saturating_sub(now.since(deadline_at).0));
        self.run.stop_request.get_or_insert(StopRequest {
            outcome: Outcome::TimedOut,
            reason,
            is_provisional,
            deadline_wall: is_provisional.then_some(deadline_wall),
        });
    }
}

/// The earlier of a run's deadline for ending and, until it starts, its deadline for starting.
pub(super) fn deadline(spec: &RunSpec, run: &Run) -> Option<ClusterTime> {
    // A backfill runs past due times of a schedule in turn. Deadlines begin only when a run's turn has come.
    if run.is_queued_for_backfill {
        return None;
    }
    // The deadline for starting is met by the first launch, or by the handover to a peer cluster.
    let has_ever_started = run.launches > 0 || run.peer_placement().is_some();
    let seconds = if has_ever_started {
        spec.deadline_seconds?
    } else {
        earliest(spec.deadline_seconds, run.starting_deadline_seconds)?
    };
    Some(run.submitted + DurationMs::from_secs(seconds.into()))
}
