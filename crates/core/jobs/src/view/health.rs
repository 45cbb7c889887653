//! The problems of jobs, as operators see them.
//!
//! A *due time* is a time at which a schedule fires. A *blocked* run needs an operator. *Orphans*
//! are live tasks that a restored backup does not know.

use std::sync::Arc;

use regency_types::WallTime;

use super::View;
use crate::precondition::{Blocker, blocker};
use crate::run::Run;
use crate::spec::Schedule;
use crate::{JobId, RunId, RunKey};

/// For how long a past event stays a problem: a missed due time although a later due time has run,
/// or the failure of a run that no schedule started.
const RECENT_MS: u64 = 3600 * 1000;
/// A due time that is still not handled after this long is a problem.
const OVERDUE_MS: u64 = 60 * 1000;
/// A run that has had no task for this long is a problem.
const WAIT_MAX_MS: u64 = 3600 * 1000;
/// A run that has not started after this many further due times is a problem.
const DUE_TIMES_WITHOUT_START_MAX: usize = 3;
/// A schedule with more due times than this since its last success is a problem.
const DUE_TIMES_WITHOUT_SUCCESS_MAX: usize = 3;
/// An index that has failed so often and is still retried is a problem.
const ATTEMPT_FAILURES_MAX: u32 = 5;

/// A job that needs attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobProblem {
    /// The kind of problem, which is the name of its runbook.
    pub runbook: &'static str,
    /// The job.
    pub job: JobId,
    /// The description for operators.
    pub message: String,
}

impl View<'_> {
    /// The problems of the jobs that the reader may see; at most one of each kind for a job.
    #[must_use]
    pub fn problems(&self) -> Vec<JobProblem> {
        let mut problems = Vec::new();
        for definition in self.catalog.visible_jobs(self.reader.rights) {
            let job = &definition.job.id;
            let is_paused = self.catalog.paused_since(job).is_some();
            let schedules = definition
                .job
                .schedules
                .iter()
                .filter(|schedule| schedule.enabled && !is_paused);
            let is_scheduled = schedules.clone().next().is_some();
            let n_before = problems.len();
            let messages = [
                ("job-failed", self.failure_problem(job)),
                (
                    "job-missed",
                    schedules
                        .filter_map(|it| self.missed_time_problem(job, it))
                        .next(),
                ),
                ("job-blocked", self.blocked_run_problem(job)),
                (
                    "job-waiting",
                    self.long_wait_problem(job)
                        .or_else(|| self.piled_up_runs_problem(job)),
                ),
            ];
            problems.extend(messages.into_iter().filter_map(|(runbook, message)| {
                Some(JobProblem {
                    runbook,
                    job: job.clone(),
                    message: message?,
                })
            }));
            if problems.len() == n_before {
                let stall = is_scheduled.then(|| self.lack_of_success_problem(job));
                let stall = stall
                    .flatten()
                    .or_else(|| self.endless_retries_problem(job));
                problems.extend(stall.map(|message| JobProblem {
                    runbook: "job-stalled",
                    job: job.clone(),
                    message,
                }));
            }
        }
        problems.extend(self.orphan_problems());
        problems
    }

    /// The problems about orphan tasks. They need the right to see all tasks, since an orphan may
    /// have no definition to check the ACLs against.
    fn orphan_problems(&self) -> Vec<JobProblem> {
        if self.catalog.awaits_agents_after_restore || !self.reader.rights.may_view(None) {
            return Vec::new();
        }
        let runs: Vec<_> = self.catalog.orphans.iter().collect();
        runs.chunk_by(|(job, _), (next_job, _)| job == next_job)
            .map(|runs_of_job| self.orphan_problem(runs_of_job))
            .collect()
    }

    /// The problem of one job, given its runs that have orphans. It names the first run, and counts the others.
    fn orphan_problem(&self, runs: &[&(JobId, RunId)]) -> JobProblem {
        let (job, id) = runs[0];
        let n_tasks = self
            .catalog
            .orphan_tasks(&RunKey {
                id: id.clone(),
                job: job.clone(),
            })
            .len();
        let others = match runs.len() - 1 {
            0 => String::new(),
            n => format!(", as do {n} later run(s)"),
        };
        JobProblem {
            runbook: "job-orphans",
            job: job.clone(),
            message: format!(
                "run {id} of job {job} has {n_tasks} orphan task(s) that the restored backup lacks{others}; let them end, or run 'regency job stop-orphan {job} {id}'"
            ),
        }
    }

    /// The message about a schedule whose last due times have brought no success, whatever the cause.
    fn lack_of_success_problem(&self, job: &JobId) -> Option<String> {
        let last_success = self.catalog.last_success(job).map(|it| it.at);
        let is_since = |run: &&Arc<Run>| Some(run.created) > last_success;
        let finished = self.catalog.finished_runs(job).rev().take_while(is_since);
        let unfinished = self.catalog.unfinished_runs(job).rev().take_while(is_since);
        let unsuccessful = finished.filter(|it| it.is_unsuccessful()).chain(unfinished);
        let due = unsuccessful.filter(|it| it.origin.due.is_some() && !it.origin.is_backfill);
        let due = due.filter(|it| self.catalog.is_run_visible(it, self.reader.rights));
        let created = Vec::from_iter(due.map(|it| it.created));
        let is_overdue = created
            .iter()
            .any(|it| it.0 + OVERDUE_MS <= self.reader.wall.0);
        (created.len() > DUE_TIMES_WITHOUT_SUCCESS_MAX && is_overdue).then(|| {
            format!(
                "job {job} has had no success for {} due times; see 'regency job status {job}'",
                created.len()
            )
        })
    }

    /// The message about a run that has an index whose attempts keep failing.
    fn endless_retries_problem(&self, job: &JobId) -> Option<String> {
        let runs = self.catalog.unfinished_runs(job);
        let mut visible = runs.filter(|it| self.catalog.is_run_visible(it, self.reader.rights));
        visible.find_map(|run| {
            let waiting = run.retrying.iter().map(|it| it.failures);
            let n_failures = waiting.chain(run.active.iter().map(|it| it.failures)).max()?;
            (n_failures >= ATTEMPT_FAILURES_MAX).then(|| {
                format!(
                    "run {} of job {job} has failed {n_failures} times, and keeps trying; see 'regency job status {job}'",
                    run.key.id
                )
            })
        })
    }

    pub(super) fn is_recent(&self, time: WallTime) -> bool {
        self.reader.wall.0.saturating_sub(time.0) < RECENT_MS
    }

    /// The message about the oldest run, if a schedule has created several more while it waited for
    /// resources.
    fn piled_up_runs_problem(&self, job: &JobId) -> Option<String> {
        let mut runs = self.catalog.unfinished_runs(job);
        let oldest = runs
            .next()
            .filter(|it| it.launches == 0 && self.lacks_only_room(it))?;
        // Due times that passed while the run waited for other runs do not count.
        let unblocked = self.unblocked_at(oldest);
        let due_times = runs.filter_map(|run| run.origin.due.as_ref());
        let later_due_times = due_times.filter(|due| due.time > unblocked);
        if later_due_times.take(DUE_TIMES_WITHOUT_START_MAX).count() < DUE_TIMES_WITHOUT_START_MAX {
            return None;
        }
        Some(format!(
            "run {} of job {job} has not started within {DUE_TIMES_WITHOUT_START_MAX} further due times; 'regency job status {job}' has the reason",
            oldest.key.id
        ))
    }

    /// The last end of a run that this one may have waited for.
    fn unblocked_at(&self, run: &Run) -> WallTime {
        let mut unblocked_at = run.created;
        // A workflow is the runs of dependent jobs that were started together. They share one id.
        for member in self.catalog.workflow_runs(&run.key.id) {
            if let Some(end) = member.end {
                unblocked_at = unblocked_at.max(end.wall);
            }
            // An exclusive run, as of a schedule with the policy QUEUE, also waits for earlier runs of these jobs.
            if run.origin.is_exclusive
                && let Some(last_run) = self.catalog.finished_runs(&member.key.job).next_back()
                && let Some(end) = last_run.end
            {
                unblocked_at = unblocked_at.max(end.wall);
            }
        }
        unblocked_at
    }

    /// Whether the reader may see the run, and it has no task only for lack of free resources.
    fn lacks_only_room(&self, run: &Run) -> bool {
        // For a run that no peer cluster has taken, `Blocker::Peer` only means that a peer is asked
        // for room before this cluster.
        run.is_idle_with_attempt_ready(self.reader.now)
            && self.catalog.is_run_visible(run, self.reader.rights)
            && run.peer_placement().is_none()
            && matches!(blocker(self.catalog, run), None | Some(Blocker::Peer))
            && self.blocked_reason(run).is_none()
    }

    /// The message about a schedule that is invalid, is overdue, or has missed its last or a recent
    /// due time.
    fn missed_time_problem(&self, job: &JobId, schedule: &Schedule) -> Option<String> {
        let timetable = match schedule.timetable() {
            Ok(timetable) => timetable,
            Err(why) => return Some(format!("job {job} is not scheduled: {why}")),
        };
        let record = self
            .catalog
            .jobs
            .get(job)?
            .record
            .schedules
            .get(&schedule.id)?;
        let next = record.handled_until.and_then(|it| timetable.next(it));
        if let Some(due) = next.filter(|due| due.0 + OVERDUE_MS < self.reader.wall.0) {
            let due = timetable.describe(due).local;
            return Some(format!(
                "job {job} was due at {due} and has not started; check that the masters' clocks agree and that the job store has room"
            ));
        }
        let missed = record.last_missed?;
        let is_latest_due_time = record.handled_until == Some(missed.due);
        if !is_latest_due_time && !self.is_recent(missed.noticed) {
            return None;
        }
        Some(format!(
            "job {job} did not run at {}: {}",
            timetable.describe(missed.due).local,
            missed.cause.message()
        ))
    }

    /// The message about the oldest run that has waited too long for resources. It does not say
    /// which are lacking, because finding that out visits all agents.
    fn long_wait_problem(&self, job: &JobId) -> Option<String> {
        let now = self.reader.now;
        let is_long_ago = |time: WallTime| self.reader.wall.0.saturating_sub(time.0) >= WAIT_MAX_MS;
        let has_waited_too_long = |run: &Run| {
            let is_old = now.since(run.submitted).0 >= WAIT_MAX_MS;
            let mut attempt_ends = run.recent_attempts.iter().map(|attempt| attempt.finished);
            run.active.is_empty() && is_old && attempt_ends.all(is_long_ago)
        };
        let mut runs = self.catalog.unfinished_runs(job);
        let run = runs.find(|run| has_waited_too_long(run) && self.lacks_only_room(run))?;
        Some(format!(
            "run {} of job {job} has been waiting for resources for over an hour; 'regency job status {job}' has the reason",
            run.key.id
        ))
    }

    fn blocked_run_problem(&self, job: &JobId) -> Option<String> {
        let mut runs = self
            .catalog
            .unfinished_runs(job)
            .filter(|run| self.catalog.is_run_visible(run, self.reader.rights));
        runs.find_map(|run| {
            Some(format!(
                "run {} of job {job} is blocked: {}",
                run.key.id,
                self.blocked_reason(run)?
            ))
        })
    }
}
