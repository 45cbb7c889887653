//! Backfills: one log entry creates the runs of a workflow for a range of past due times.
//!
//! A *due time* is a time at which a schedule fires, and a *workflow* is the jobs that it starts. A
//! due time is left out if it has an unfinished run, or if the schedule itself is about to start
//! it.

use std::collections::BTreeSet;

use regency_api::jobs::{Backfill, Backfilled, Submission};
use regency_types::WallTime;
use regency_workload::Error;

use super::{RequestPlanner, ResponseSubject};
use crate::JobId;
use crate::cron::{RangeEnd, Timetable};
use crate::draft::reserved_size;
use crate::run::{ScheduledTime, short_message};
use crate::spec::{ConcurrencyPolicy, JobSpec, Schedule};

/// Most runs of one backfill; each is one document in its log entry.
const RUNS_MAX: usize = 4_000;

impl RequestPlanner<'_> {
    /// Creates a run of each job in the workflow of job `id`, for each requested due time of one of its schedules.
    pub(super) fn backfill(
        &mut self,
        id: &JobId,
        request: &Backfill,
    ) -> Result<ResponseSubject, Error> {
        let job = self.scheduled_job(id)?;
        let workflow_jobs = self.workflow_jobs(id);
        let workflow_job_ids: BTreeSet<_> = workflow_jobs.iter().map(|it| &it.job.id).collect();
        let submission = Submission {
            priority: request.priority,
            env: request.env.clone(),
            ..Submission::default()
        };
        // The number keeps apart the run ids of several workflows in one request. A backfill has only one.
        let workflow_number = 0;
        let mut run_factory = self.run_factory(workflow_jobs, &submission, workflow_number)?;

        let schedule = named_schedule(job, request.schedule.as_deref())?;
        let timetable = schedule
            .timetable()
            .map_err(|error| Error::Conflict(error.to_string()))?;
        let due_times_max = RUNS_MAX / workflow_job_ids.len();
        let in_range = self.due_times(&timetable, request, due_times_max)?;
        let busy_times = self.busy_times(id, &workflow_job_ids, schedule);
        let times: Vec<_> = in_range
            .iter()
            .filter(|it| !busy_times.contains(it) && !self.is_imminent(id, schedule, **it))
            .collect();
        let (Some(first), Some(last)) = (times.first(), times.last()) else {
            return Err(Error::Conflict(format!(
                "All {} due time(s) have an unfinished run, or are about to start; 'regency job history {id}' lists them",
                in_range.len()
            )));
        };

        // Other runs carry a digest of their request, by which a client's retry is recognized. These need none, because
        // the response to a backfill is stored for its retries.
        run_factory.origin.request = None;
        run_factory.origin.is_backfill = true;
        // An exclusive run waits for all earlier runs of its workflow.
        run_factory.origin.is_exclusive = schedule.concurrency_policy != ConcurrencyPolicy::Allow;
        for time in &times {
            run_factory.origin.due = Some(ScheduledTime {
                job: id.clone(),
                schedule: schedule.id.clone(),
                time: **time,
            });
            for run in run_factory.create_runs(&self.draft) {
                self.draft.put_run(run);
            }
            self.check_fits()?;
        }

        // Each run reserves space in the job store until it ends, so a long backfill could leave none for other jobs.
        let size = reserved_size(self.draft.changed_runs());
        if self
            .draft
            .has_large_backlog(self.cx.limits, &workflow_job_ids, size)
        {
            return Err(Error::Forbidden(format!(
                "the backfill takes {size}; with the unfinished runs of its jobs that is over a quarter of the job store. Choose a shorter range, or see 'regency store list'"
            )));
        }
        Ok(ResponseSubject::Backfilled(Backfilled {
            due_times: times.len(),
            first: timetable.describe(**first),
            last: timetable.describe(**last),
            skipped: in_range.len() - times.len(),
            sequential: run_factory.origin.is_exclusive,
        }))
    }

    /// The due times in the requested range. There must be at least one, and none in the future,
    /// which the schedule would start a second time.
    fn due_times(
        &self,
        timetable: &Timetable,
        request: &Backfill,
        limit: usize,
    ) -> Result<Vec<WallTime>, Error> {
        let parse = |path: &'static str, text: &str, end| {
            timetable.parse_time(text, end).ok_or_else(|| {
                Error::invalid(path, format!("is '{}'; expected a date or time after 1970, such as 2026-03-01, 2026-03-01T06:00 or 2026-03-01T06:00Z", short_message(text)))
            })
        };
        let from = parse("/from", &request.from, RangeEnd::First)?;
        let to = match &request.to {
            Some(text) => parse("/to", text, RangeEnd::Last)?,
            None => self.cx.wall,
        };
        let local = |time: WallTime| {
            let whole_seconds = WallTime(time.0 / 1000 * 1000);
            timetable.describe(whole_seconds).local
        };
        // The timetable gives the times after its argument, and `from` itself is to be included.
        let candidates = timetable.due_times(WallTime(from.0 - 1));
        let times: Vec<_> = candidates
            .take_while(|it| *it <= to)
            .take(limit + 1)
            .collect();
        let refusal = match times.iter().find(|it| **it > self.cx.wall) {
            Some(future) => format!(
                "includes the due time {}, which is in the future; leave it out to end now",
                local(*future)
            ),
            None if times.is_empty() => {
                format!("leaves no due time from {} to {}", local(from), local(to))
            }
            None if times.len() > limit => format!(
                "gives over {limit} due times, and a backfill creates at most {RUNS_MAX} runs; end this one at {}",
                local(times[limit - 1])
            ),
            None => return Ok(times),
        };
        Err(Error::invalid("/to", refusal))
    }

    /// Whether the schedule has yet to handle a past due time, and may still start it.
    fn is_imminent(&self, id: &JobId, schedule: &Schedule, time: WallTime) -> bool {
        let record = &self.catalog.jobs[id].record;
        let handled_until = record
            .schedules
            .get(&schedule.id)
            .and_then(|it| it.handled_until);
        let is_active = schedule.enabled && record.paused.is_none();
        let is_unhandled = handled_until.is_some_and(|until| until < time);
        let deadline_ms = u64::from(schedule.starting_deadline_seconds) * 1000;
        is_active && is_unhandled && self.cx.wall.0 - time.0 <= deadline_ms
    }

    /// The due times of a schedule that have an unfinished run.
    fn busy_times(
        &self,
        id: &JobId,
        workflow: &BTreeSet<&JobId>,
        schedule: &Schedule,
    ) -> BTreeSet<WallTime> {
        let unfinished = workflow
            .iter()
            .flat_map(|it| self.catalog.unfinished_runs(it));
        unfinished
            .filter_map(|run| run.origin.due.as_ref())
            .filter(|due| due.job == *id && due.schedule == schedule.id)
            .map(|due| due.time)
            .collect()
    }
}

/// The schedule with this name. The name may be left out if the job has only one.
fn named_schedule<'a>(job: &'a JobSpec, name: Option<&str>) -> Result<&'a Schedule, Error> {
    let is_selected =
        |it: &&Schedule| name.map_or(job.schedules.len() == 1, |name| it.id.as_str() == name);
    job.schedules.iter().find(is_selected).ok_or_else(|| {
        let ids: Vec<_> = job
            .schedules
            .iter()
            .map(|schedule| schedule.id.as_str())
            .collect();
        let name_text = name.map_or("missing".to_owned(), |it| {
            format!("'{}'", short_message(it))
        });
        Error::invalid(
            "/schedule",
            format!("is {name_text}; name one of {}", ids.join(", ")),
        )
    })
}
