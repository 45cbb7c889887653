//! Requests that pause and resume schedules, and the starting point of a new schedule.
//!
//! A job's *record* stores its pause, and for each schedule a *cursor*: the time up to which its
//! due times are handled. A schedule starts the job's whole *workflow*, the jobs that dependencies
//! join with it, so these requests need the rights for all of them.

use regency_api::jobs::AppliedJob;
use regency_workload::Error;

use super::{RequestPlanner, ResponseSubject};
use crate::spec::{JobSpec, Schedule};
use crate::workflow::JobGraph;
use crate::{Definition, JobId};

impl<'a> RequestPlanner<'a> {
    /// Pauses the schedules of a job. A pause only stops work, so the caller needs no right to the jobs' secrets, and
    /// it is accepted even if the storage for jobs has reached its limit.
    pub(super) fn pause(&mut self, id: &JobId) -> Result<ResponseSubject, Error> {
        let job = self.scheduled_job(id)?;
        self.workflow_jobs(id)
            .iter()
            .try_for_each(|definition| self.authorize_stop(definition))?;
        let mut record = self.draft.job_record(id);
        if record.paused.is_some() {
            return Ok(ResponseSubject::Job(self.applied_job(job, "unchanged")));
        }
        record.paused = Some(self.cx.wall);
        self.draft.put_job_record(id, record);
        Ok(ResponseSubject::Job(self.applied_job(job, "changed")))
    }

    /// Ends the pause of a job. This starts work again, so the caller needs the full rights to run the workflow.
    pub(super) fn resume(&mut self, id: &JobId) -> Result<ResponseSubject, Error> {
        let job = self.scheduled_job(id)?;
        self.workflow_jobs(id)
            .iter()
            .try_for_each(|definition| self.authorize(definition))?;
        let mut record = self.draft.job_record(id);
        if record.paused.is_none() {
            return Ok(ResponseSubject::Job(self.applied_job(job, "unchanged")));
        }
        record.paused = None;
        self.draft.put_job_record(id, record);
        // All schedules count as new, so that none catches up on the due times of the pause.
        self.reset_schedule_cursors(job, &[]);
        Ok(ResponseSubject::Job(self.applied_job(job, "changed")))
    }

    /// A job with schedules that the caller may see.
    pub(super) fn scheduled_job(&self, id: &JobId) -> Result<&'a JobSpec, Error> {
        let job = &self.catalog.visible_job(id, self.cx.rights)?.job;
        if !job.schedules.is_empty() {
            return Ok(job);
        }
        let scheduled = self.workflow_jobs(id).into_iter().find(|definition| {
            !definition.job.schedules.is_empty()
                && self.cx.rights.may_view(Some(&definition.run_as()))
        });
        Err(Error::Conflict(match scheduled {
            Some(other) => format!(
                "Job '{id}' has no schedule; name '{}', whose schedules start its workflow",
                other.job.id
            ),
            None => format!("Job '{id}' has no schedule"),
        }))
    }

    /// The stored jobs that the schedules of this one start.
    pub(super) fn workflow_jobs(&self, id: &JobId) -> Vec<&'a Definition> {
        let catalog = self.catalog;
        let ids = JobGraph::from_catalog(catalog).workflow(id).into_iter();
        ids.filter_map(|id| Some(&**catalog.definition(id)?))
            .collect()
    }

    /// The response for a job, with its next due time.
    pub(super) fn applied_job(&self, job: &JobSpec, change: &str) -> AppliedJob {
        let paused = self.draft.job_record(&job.id).paused.is_some();
        let active = job
            .schedules
            .iter()
            .filter(|schedule| schedule.enabled && !paused);
        let next = active
            .filter_map(|it| it.timetable().ok())
            .filter_map(|it| Some(it.describe(it.next(self.cx.wall)?)))
            .min_by_key(|it| it.ms);
        AppliedJob {
            id: job.id.to_string(),
            change: change.to_owned(),
            next,
            paused,
            warnings: Vec::new(),
        }
    }

    /// Updates a job's record after its schedules have changed from `before` to those in `job`.
    ///
    /// A schedule that is new, is enabled again or has other times begins now, and does not catch up on earlier due
    /// times. The cursors of removed schedules are dropped, and so is the pause if no schedule is left.
    pub(super) fn reset_schedule_cursors(&mut self, job: &JobSpec, before: &[Schedule]) {
        let stored = self.draft.job_record(&job.id);
        let mut record = stored.clone();
        record
            .schedules
            .retain(|id, _| job.schedules.iter().any(|schedule| schedule.id == *id));
        if job.schedules.is_empty() {
            record.paused = None;
        }
        for schedule in &job.schedules {
            if before.iter().any(|old| has_same_times(old, schedule)) {
                continue;
            }
            let cursor = record.schedules.entry(schedule.id.clone()).or_default();
            // If no majority of the masters agrees with this clock, the cursor is cleared, and the engine sets it once
            // they agree. If the old cursor stayed, the engine would catch up on earlier due times.
            cursor.handled_until = if self.cx.is_wall_agreed {
                // The cursor does not move back with the clock, because due times would then be handled twice.
                cursor.handled_until.max(Some(self.cx.wall))
            } else {
                None
            };
            // The epoch changes at each restore from a backup. With an older one, the engine would
            // skip due times as possibly run before the restore.
            cursor.epoch = self.draft.epoch();
        }
        if record != stored {
            self.draft.put_job_record(&job.id, record);
        }
    }
}

/// Whether two schedules have the same id, and the same fields that decide their due times.
fn has_same_times(old: &Schedule, new: &Schedule) -> bool {
    old.id == new.id
        && old.cron == new.cron
        && old.timezone == new.timezone
        && old.dialect == new.dialect
        && old.enabled == new.enabled
}
