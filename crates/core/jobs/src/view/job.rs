//! Jobs and their schedules, as `/regency/jobs` shows them.

use regency_api::jobs::{JobList, JobStatus, JobSummary, ScheduleStatus};
use regency_workload::Error;

use super::{View, run};
use crate::job::Totals;
use crate::spec::Schedule;
use crate::workflow::{JobGraph, in_dependency_order};
use crate::{Definition, JobId};

/// The due times that the status of one job shows for each schedule.
const DUE_TIMES_LISTED: usize = 5;
/// The unfinished runs that the status of one job shows.
const UNFINISHED_LISTED: usize = 10;
/// The due times that a job in a list shows for each schedule.
const NEXT_DUE_TIME_ONLY: usize = 1;

impl View<'_> {
    /// All jobs that the reader may see.
    #[must_use]
    pub fn jobs(&self) -> JobList {
        JobList {
            jobs: self
                .catalog
                .visible_jobs(self.reader.rights)
                .map(|definition| self.summary(definition, NEXT_DUE_TIME_ONLY))
                .collect(),
        }
    }

    /// One job.
    ///
    /// # Errors
    /// If there is none, or the reader may not see it.
    pub fn job(&self, id: &JobId) -> Result<JobStatus, Error> {
        let catalog = self.catalog;
        let rights = self.reader.rights;
        let definition = catalog.visible_job(id, rights)?;
        // A job's workflow consists of all jobs that are joined with it by dependencies.
        let workflow_jobs = JobGraph::from_catalog(catalog)
            .workflow(id)
            .into_iter()
            .filter_map(|it| catalog.visible_job(it, rights).ok());
        let workflow_jobs = in_dependency_order(workflow_jobs.collect(), |child, parent| {
            child
                .job
                .dependencies
                .iter()
                .any(|dependency| dependency.id == parent.job.id)
        });
        // The schedules of another job in the workflow start this job too.
        let other_scheduled_job = workflow_jobs
            .iter()
            .find(|it| it.job.id != *id && !it.job.schedules.is_empty());
        let unfinished = catalog.unfinished_runs(id).take(UNFINISHED_LISTED);
        let last_finished = catalog.finished_runs(id).next_back();
        let runs = unfinished.chain(last_finished);
        Ok(JobStatus {
            summary: self.summary(definition, DUE_TIMES_LISTED),
            definition: serde_json::json!(definition.job),
            author: definition.author.clone(),
            scheduled_by: other_scheduled_job.map(|it| self.summary(it, DUE_TIMES_LISTED)),
            workflow: workflow_jobs
                .iter()
                .map(|it| self.summary(it, NEXT_DUE_TIME_ONLY))
                .collect(),
            runs: runs
                .filter(|it| catalog.is_run_visible(it, rights))
                .map(|it| self.describe(it))
                .collect(),
        })
    }

    /// The summary of a job, with the next `n_due` due times of each schedule.
    fn summary(&self, definition: &Definition, n_due: usize) -> JobSummary {
        let job = &definition.job;
        let totals = self.totals(&definition.job.id);
        let latest = self.catalog.latest_run(&job.id);
        let stored = self.catalog.jobs.get(&job.id);
        JobSummary {
            id: job.id.to_string(),
            application: job.application.clone(),
            dependencies: job
                .dependencies
                .iter()
                .map(|dependency| dependency.id.to_string())
                .collect(),
            schedules: job
                .schedules
                .iter()
                .map(|schedule| self.schedule(&job.id, schedule, n_due))
                .collect(),
            paused_ms: self.catalog.paused_since(&job.id).map(|it| it.0),
            // Runs of a removed job that had the same id do not count.
            unfinished_runs: stored.map_or(0, |it| it.since_last_removal(&it.unfinished).count()),
            succeeded_runs: totals.succeeded,
            failed_runs: totals.failed,
            latest_state: latest.map(|it| run::state(self.catalog, it)),
            latest_created_ms: latest.map(|it| it.created.0),
        }
    }

    /// The counts of a job's finished runs, both those that are kept and those that cleanup has
    /// removed.
    pub(super) fn totals(&self, id: &JobId) -> Totals {
        let mut totals = self
            .catalog
            .jobs
            .get(id)
            .map(|it| it.record.pruned_totals)
            .unwrap_or_default();
        self.catalog
            .finished_runs(id)
            .filter_map(|run| run.end)
            .for_each(|end| totals.add(&end));
        totals
    }

    pub(super) fn schedule(
        &self,
        job: &JobId,
        schedule: &Schedule,
        n_due: usize,
    ) -> ScheduleStatus {
        let record = self
            .catalog
            .jobs
            .get(job)
            .and_then(|it| it.record.schedules.get(&schedule.id));
        let timetable = schedule.timetable().ok();
        let missed = record.and_then(|it| it.last_missed);
        // The next due times are after now, and after all that were handled already.
        let after = record
            .and_then(|it| it.handled_until)
            .unwrap_or_default()
            .max(self.reader.wall);
        let is_active = schedule.enabled && self.catalog.paused_since(job).is_none();
        let next = match &timetable {
            Some(timetable) if is_active => {
                let due_times = timetable.due_times(after).take(n_due);
                due_times.map(|due| timetable.describe(due)).collect()
            }
            _ => Vec::new(),
        };
        ScheduleStatus {
            id: schedule.id.to_string(),
            cron: schedule.cron.clone(),
            timezone: schedule.timezone.clone(),
            enabled: schedule.enabled,
            next,
            missed: record.map_or(0, |it| it.missed),
            last_missed: timetable
                .as_ref()
                .zip(missed)
                .map(|(timetable, missed)| timetable.describe(missed.due)),
            last_missed_reason: missed.map(|it| it.cause.message().to_owned()),
        }
    }
}
