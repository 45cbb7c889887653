//! Requests of Metronome's API. Its clients do not know the fields that Regency adds, so an update that omits such a
//! field keeps its stored value.
//!
//! A request is *repeated* if it is a retry of the one that stored the job. It succeeds without making its change
//! twice.

use regency_workload::Error;
use regency_workload::json::object;
use serde_json::{Value, json};

use super::{RequestPlanner, ResponseSubject};
use crate::JobId;
use crate::cron::{Dialect, ambiguous_days};
use crate::spec::schema::ADDED_RUN_FIELDS;
use crate::spec::{self, ConcurrencyPolicy, JobSpec, Schedule};

/// What an update without schedules does to the stored ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MissingSchedules {
    Keep,
    /// They are removed, as on the routes of `/v0`.
    Remove,
}

impl RequestPlanner<'_> {
    pub(super) fn create(&mut self, body: &Value) -> Result<ResponseSubject, Error> {
        let mut job = spec::read(body, self.cx.defaults)?;
        for (n, schedule) in job.schedules.iter_mut().enumerate() {
            choose_dialect(schedule, schedule_json(body, n), &[]);
        }
        match self.catalog.definition(&job.id) {
            Some(it) if !self.is_repetition_of(it.request.as_ref()) => Err(Error::Conflict(
                "Job with this id already exists".to_owned(),
            )),
            _ => self.store_one(job),
        }
    }

    /// Replaces a job. Fields that Metronome lacks keep their stored values, unless the body has
    /// them.
    pub(super) fn update(
        &mut self,
        id: &JobId,
        body: &Value,
        missing_schedules: MissingSchedules,
    ) -> Result<ResponseSubject, Error> {
        // `store` checks the further rights that the change needs.
        let before = &self.stoppable_job(id)?.job;
        let fields = with_stored_fields(body, id, before)?;
        let mut job = spec::read(&fields, self.cx.defaults)?;
        keep_dependency_conditions(&mut job, &fields, before);
        for (n, schedule) in job.schedules.iter_mut().enumerate() {
            keep_policies(schedule, schedule_json(&fields, n), before);
            choose_dialect(schedule, schedule_json(&fields, n), &before.schedules);
        }
        // Metronome's clients send an empty list even for a job that has schedules, because Metronome ignores the list
        // in this request. Regency does apply a list with entries, but with `Keep` an empty one removes nothing.
        if job.schedules.is_empty() && missing_schedules == MissingSchedules::Keep {
            job.schedules.clone_from(&before.schedules);
        }
        self.store_one(job)
    }

    pub(super) fn create_schedule(
        &mut self,
        id: &JobId,
        body: &Value,
    ) -> Result<ResponseSubject, Error> {
        let before = self.runnable_job(id)?;
        let mut schedule = spec::read_schedule(body)?;
        choose_dialect(&mut schedule, body, &[]);
        let mut job = before.job.clone();
        if !self.is_repetition_of(before.request.as_ref()) {
            if job.schedules.iter().any(|it| it.id == schedule.id) {
                return Err(Error::Conflict(format!(
                    "A schedule with id {} already exists",
                    schedule.id
                )));
            }
            job.schedules.push(schedule);
        }
        self.store_one(job)
    }

    /// Replaces a schedule, or without a body removes it.
    pub(super) fn update_schedule(
        &mut self,
        job: &JobId,
        schedule_id: &JobId,
        body: Option<&Value>,
    ) -> Result<ResponseSubject, Error> {
        // The right to stop the job is enough to switch a schedule off. `store` checks other changes.
        let before = self.stoppable_job(job)?;
        let mut job = before.job.clone();
        if self.is_repetition_of(before.request.as_ref()) {
            return self.store_one(job);
        }
        let Some(index) = job
            .schedules
            .iter()
            .position(|schedule| schedule.id == *schedule_id)
        else {
            return Err(Error::unknown("Schedule", schedule_id));
        };
        match body {
            None => {
                job.schedules.remove(index);
            }
            Some(body) => {
                let mut fields = object(body)?;
                fields.insert("id".to_owned(), json!(schedule_id));
                job.schedules[index] = spec::read_schedule(&Value::Object(fields))?;
                keep_policies(&mut job.schedules[index], body, &before.job);
                choose_dialect(&mut job.schedules[index], body, &before.job.schedules);
            }
        }
        self.store_one(job)
    }

    fn store_one(&mut self, job: JobSpec) -> Result<ResponseSubject, Error> {
        // The body is a single job, so an error needs no prefix for the job's position in a list.
        let without_position = |_position, error| error;
        self.store(vec![job], without_position)
    }
}

/// Sets the cron dialect of a schedule that names none. The dialects differ for *ambiguous days*: `0 0 13 * FRI`
/// is due on each 13th and each Friday in cron, but only on Friday the 13th in Metronome.
///
/// A stored schedule keeps its dialect, unless this client of Metronome gives it new ambiguous days.
fn choose_dialect(schedule: &mut Schedule, fields: &Value, stored: &[Schedule]) {
    if !fields["dialect"].is_null() {
        return;
    }
    let days = ambiguous_days(&schedule.cron);
    let gets_new_ambiguous_days =
        |old: &Schedule| days.is_some() && days != ambiguous_days(&old.cron);
    let previous = stored
        .iter()
        .find(|old| old.id == schedule.id && !gets_new_ambiguous_days(old));
    schedule.dialect = previous.map_or(Dialect::Metronome, |it| it.dialect);
}

/// The body of an update, completed with the stored fields that Metronome's clients may not know.
fn with_stored_fields(body: &Value, id: &JobId, before: &JobSpec) -> Result<Value, Error> {
    let mut fields = object(body)?;
    let stored = json!(before);
    fields.insert("id".to_owned(), json!(id));
    // Older clients do not receive the dependencies, and must not remove them by sending back
    // what they read.
    fields
        .entry("dependencies")
        .or_insert_with(|| json!(before.dependencies));
    // Null removes it, and `object` has left that out.
    if let Some(application) = &before.application
        && body.get("application").is_none()
    {
        fields.insert("application".to_owned(), json!(application));
    }
    if let Some(Value::Object(run)) = fields.get_mut("run") {
        for field in ADDED_RUN_FIELDS
            .iter()
            .filter(|it| !stored["run"][it].is_null())
        {
            run.entry(field)
                .or_insert_with(|| stored["run"][field].clone());
        }
    }
    Ok(Value::Object(fields))
}

/// Keeps the stored `condition` of each dependency for which the request's `fields` name none.
fn keep_dependency_conditions(job: &mut JobSpec, fields: &Value, before: &JobSpec) {
    for (n, dependency) in job.dependencies.iter_mut().enumerate() {
        let previous = before.dependencies.iter().find(|it| it.id == dependency.id);
        if let Some(previous) = previous
            && fields["dependencies"][n].get("condition").is_none()
        {
            dependency.condition = previous.condition;
        }
    }
}

/// The JSON of a job's schedule. A single object is accepted in place of the list.
fn schedule_json(job: &Value, n: usize) -> &Value {
    job["schedules"].get(n).unwrap_or(&job["schedules"])
}

/// Keeps the stored policies that Metronome lacks. Responses report REPLACE and QUEUE as FORBID, so
/// FORBID in a request leaves them unchanged.
fn keep_policies(schedule: &mut Schedule, fields: &Value, before: &JobSpec) {
    let Some(previous) = before.schedules.iter().find(|it| it.id == schedule.id) else {
        return;
    };
    if fields["missedPolicy"].is_null() {
        schedule.missed_policy = previous.missed_policy;
    }
    if schedule.concurrency_policy == ConcurrencyPolicy::Forbid
        && previous.concurrency_policy != ConcurrencyPolicy::Allow
    {
        schedule.concurrency_policy = previous.concurrency_policy;
    }
}
