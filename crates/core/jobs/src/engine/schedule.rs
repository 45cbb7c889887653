//! The firing of schedules. In each round, the leader's job engine starts the runs whose time has come, and records
//! the times that were missed. It collects these changes in a *draft*, which becomes one log entry.
//!
//! Each schedule has a stored *cursor*: the last due time that was handled. One log entry both
//! moves the cursor and creates the runs, so a due time starts at most once, even across a
//! failover.
//!
//! The *epoch* changes when the cluster is restored from a backup. Due times that a cursor of an
//! older epoch has not handled may have run already, and are skipped.

use regency_types::WallTime;

use super::scheduled_runs::{StartResult, start_workflow};
use super::{Engine, Inputs};
use crate::cron::Timetable;
use crate::document::DocumentKey;
use crate::draft::Draft;
use crate::job::{MissCause, MissedTime, ScheduleRecord};
use crate::spec::{MissedPolicy, Schedule};
use crate::{Catalog, Definition, JobId};

/// Most due times of one schedule that a round records as missed.
const MISSED_PER_ROUND_MAX: usize = 1_000;

impl Engine {
    /// Fires the schedules of the jobs that have changed or whose timer has expired.
    pub(super) fn advance_schedules(&mut self, inputs: Inputs<'_>, draft: &mut Draft<'_>) {
        self.schedules.fire_timers(inputs.wall);
        let mut last_job = None;
        while !draft.is_full()
            && let Some(id) = self.schedules.next_due(last_job.as_ref())
        {
            match self.scheduled_definition(inputs.catalog, &id) {
                None => self.schedules.remove(&id),
                Some(definition) if inputs.is_wall_agreed => {
                    // If the next call panics, `Engine::recover` reads this to learn which job to skip from then on.
                    self.current_job = Some(id.clone());
                    let next = handle_due_times(inputs, definition, inputs.wall, draft);
                    // The job's record holds the state of its schedules. If it is unchanged, nothing fired, and the
                    // job sleeps until its next due time. Otherwise it stays due, and the next round looks again.
                    if !draft.is_changed(&DocumentKey::Record(id.clone())) {
                        self.schedules.postpone(&id, next);
                    }
                }
                // The job stays due until the masters' clocks agree.
                Some(_) => {}
            }
            last_job = Some(id);
        }
        self.current_job = None;
    }

    /// The definition of a job that has an enabled schedule, unless the job is paused, or skipped because it has
    /// caused a panic.
    fn scheduled_definition<'a>(&self, catalog: &'a Catalog, id: &JobId) -> Option<&'a Definition> {
        let definition: &Definition = catalog.definition(id)?.as_ref();
        if self.skipped_jobs.contains_key(id) || catalog.paused_since(id).is_some() {
            return None;
        }
        let has_enabled_schedule = definition
            .job
            .schedules
            .iter()
            .any(|schedule| schedule.enabled);
        has_enabled_schedule.then_some(definition)
    }
}

/// Handles the due times of a job's schedules up to `now`, the wall clock time of this round. At most one of those
/// times starts runs. Returns the first due time that is not handled.
fn handle_due_times(
    inputs: Inputs<'_>,
    definition: &Definition,
    now: WallTime,
    draft: &mut Draft<'_>,
) -> Option<WallTime> {
    let id = &definition.job.id;
    let before = draft.job_record(id);
    let mut record = before.clone();
    let mut next_due_times = Vec::new();
    let mut has_fired = false;
    for schedule in definition.job.schedules.iter().filter(|it| it.enabled) {
        // A stored schedule that has become invalid is skipped here, and reported as a problem.
        let Ok(timetable) = schedule.timetable() else {
            continue;
        };
        let cursor = record.schedules.entry(schedule.id.clone()).or_default();
        if cursor.handled_until.is_none() {
            // The schedule was created, changed or resumed while the masters' clocks disagreed. It begins
            // now, unless a leader whose clock was ahead has handled a later due time already.
            let last_started = last_started_time(inputs.catalog, id, schedule);
            let last_missed = cursor.last_missed.map(|missed| missed.due);
            cursor.handled_until = Some(now).max(last_started).max(last_missed);
            cursor.epoch = draft.epoch();
        }
        let due = skip_missed_times(schedule, &timetable, cursor, draft.epoch(), now);
        // If a second schedule of the job is due too, its cursor stays, and it fires in a later round.
        if let Some(time) = due
            && !has_fired
        {
            has_fired = true;
            match start_workflow(inputs, definition, schedule, time, draft) {
                StartResult::Started => cursor.handled_until = Some(time),
                StartResult::Missed(cause) => record_miss(cursor, time, cause, now),
                // This log entry is full. The cursor stays, so the next round tries again.
                StartResult::NextRound => {}
            }
        }
        next_due_times.extend(cursor.handled_until.and_then(|it| timetable.next(it)));
    }
    if record != before {
        draft.put_job_record(id, record);
    }
    next_due_times.into_iter().min()
}

/// The latest due time among the stored runs that a schedule has started.
fn last_started_time(catalog: &Catalog, job: &JobId, schedule: &Schedule) -> Option<WallTime> {
    let runs = catalog
        .unfinished_runs(job)
        .chain(catalog.finished_runs(job));
    runs.filter(|run| !run.origin.is_backfill)
        .filter_map(|run| run.origin.due.as_ref())
        .filter(|due| due.job == *job && due.schedule == schedule.id)
        .map(|due| due.time)
        .max()
}

/// Records the due times that start nothing as missed, and returns the one that is to start. `None` if no
/// other is due, or `MISSED_PER_ROUND_MAX` is reached.
fn skip_missed_times(
    schedule: &Schedule,
    timetable: &Timetable,
    cursor: &mut ScheduleRecord,
    epoch: u64,
    now: WallTime,
) -> Option<WallTime> {
    let mut passed = timetable
        .due_times(cursor.handled_until?)
        .take_while(|due| *due <= now)
        .peekable();
    for _ in 0..MISSED_PER_ROUND_MAX {
        let Some(due) = passed.next() else {
            // The cursor has caught up, so no later due time can have run before a restore.
            cursor.epoch = epoch;
            return None;
        };
        let may_have_run_before_restore = cursor.epoch != epoch;
        let deadline_ms = u64::from(schedule.starting_deadline_seconds) * 1000;
        let cause = if may_have_run_before_restore {
            MissCause::Restore
        } else if now.0 - due.0 > deadline_ms {
            MissCause::Deadline
        } else if schedule.missed_policy == MissedPolicy::Latest && passed.peek().is_some() {
            MissCause::Superseded
        } else {
            return Some(due);
        };
        record_miss(cursor, due, cause, now);
    }
    None
}

fn record_miss(cursor: &mut ScheduleRecord, due: WallTime, cause: MissCause, noticed: WallTime) {
    cursor.handled_until = Some(due);
    cursor.missed += 1;
    cursor.last_missed = Some(MissedTime {
        due,
        noticed,
        cause,
    });
}
