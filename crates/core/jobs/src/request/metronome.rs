//! Requests of Metronome's API. Its clients do not know our fields, so what they leave out of those is kept.

use regency_state::FEATURE_LEVEL_PIPELINES;
use regency_workload::Error;
use regency_workload::json::object;
use serde_json::{Value, json};

use super::{Planner, Subject};
use crate::JobId;
use crate::cron::{Dialect, ambiguous_days};
use crate::spec::schema::ADDED_RUN_FIELDS;
use crate::spec::{self, ConcurrencyPolicy, JobSpec, Schedule};

impl Planner<'_> {
    pub(super) fn create(&mut self, body: &Value) -> Result<Subject, Error> {
        let mut job = spec::read(body, self.cx.defaults)?;
        for (n, schedule) in job.schedules.iter_mut().enumerate() {
            self.choose_dialect(schedule, given_schedule(body, n), &[]);
        }
        match self.catalog.definition(&job.id) {
            Some(it) if !self.is_repeated(it.request.as_ref()) => Err(Error::Conflict(
                "Job with this id already exists".to_owned(),
            )),
            _ => self.store_one(job),
        }
    }

    /// Schedules that the body lacks are removed only if it `has_schedules`, as on the routes of `/v0`.
    pub(super) fn update(
        &mut self,
        id: &JobId,
        body: &Value,
        has_schedules: bool,
    ) -> Result<Subject, Error> {
        let (before, mut given) = (&self.own_job(id)?.job, object(body)?);
        let stored = json!(before);
        given.insert("id".to_owned(), json!(id));
        // Older clients are not shown them, and must not remove them by sending back what they read.
        given
            .entry("dependencies")
            .or_insert_with(|| json!(before.dependencies));
        if let Some(Value::Object(run)) = given.get_mut("run") {
            for field in ADDED_RUN_FIELDS
                .iter()
                .filter(|it| !stored["run"][it].is_null())
            {
                run.entry(field)
                    .or_insert_with(|| stored["run"][field].clone());
            }
        }
        let given = Value::Object(given);
        let mut job = spec::read(&given, self.cx.defaults)?;
        for (n, dependency) in job.dependencies.iter_mut().enumerate() {
            let known = before.dependencies.iter().find(|it| it.id == dependency.id);
            if let Some(known) =
                known.filter(|_| given["dependencies"][n].get("condition").is_none())
            {
                dependency.condition = known.condition;
            }
        }
        for (n, schedule) in job.schedules.iter_mut().enumerate() {
            keep_policies(schedule, given_schedule(&given, n), before);
            self.choose_dialect(schedule, given_schedule(&given, n), &before.schedules);
        }
        // Metronome never changes schedules here, and its clients send an empty list.
        if job.schedules.is_empty() && !has_schedules {
            job.schedules.clone_from(&before.schedules);
        }
        self.store_one(job)
    }

    pub(super) fn create_schedule(&mut self, id: &JobId, body: &Value) -> Result<Subject, Error> {
        let before = self.own_job(id)?;
        let mut schedule = spec::read_schedule(body)?;
        self.choose_dialect(&mut schedule, body, &[]);
        let mut job = before.job.clone();
        if !self.is_repeated(before.request.as_ref()) {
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
        id: &JobId,
        body: Option<&Value>,
    ) -> Result<Subject, Error> {
        let before = self.stoppable_job(job)?;
        let mut job = before.job.clone();
        match (job.schedules.iter().position(|it| it.id == *id), body) {
            _ if self.is_repeated(before.request.as_ref()) => {}
            (None, _) => return Err(Error::unknown("Schedule", id)),
            (Some(at), None) => drop(job.schedules.remove(at)),
            (Some(at), Some(body)) => {
                let mut given = object(body)?;
                given.insert("id".to_owned(), json!(id));
                job.schedules[at] = spec::read_schedule(&Value::Object(given))?;
                keep_policies(&mut job.schedules[at], body, &before.job);
                self.choose_dialect(&mut job.schedules[at], body, &before.job.schedules);
            }
        }
        self.store_one(job)
    }

    /// A stored schedule keeps its meaning, unless it gets new ambiguous days. A new one has Metronome's, which a cluster
    /// below its feature level refuses only for such days.
    fn choose_dialect(&self, schedule: &mut Schedule, given: &Value, stored: &[Schedule]) {
        if !given["dialect"].is_null() {
            return;
        }
        let is_supported = self.cx.state.feature_level() >= FEATURE_LEVEL_PIPELINES;
        let days = ambiguous_days(&schedule.cron);
        let same = stored.iter().find(|it| {
            it.id == schedule.id && (days.is_none() || days == ambiguous_days(&it.cron))
        });
        schedule.dialect = match same {
            Some(same) => same.dialect,
            None if is_supported || days.is_some() => Dialect::Metronome,
            None => Dialect::Cron,
        };
    }

    fn store_one(&mut self, job: JobSpec) -> Result<Subject, Error> {
        self.store(vec![job], |_, error| error)
    }
}

/// A single schedule may stand in place of the list.
fn given_schedule(job: &Value, n: usize) -> &Value {
    job["schedules"].get(n).unwrap_or(&job["schedules"])
}

/// Responses show REPLACE and QUEUE as FORBID, so that word keeps them.
fn keep_policies(schedule: &mut Schedule, given: &Value, before: &JobSpec) {
    let Some(known) = before.schedules.iter().find(|it| it.id == schedule.id) else {
        return;
    };
    if given["missedPolicy"].is_null() {
        schedule.missed_policy = known.missed_policy;
    }
    if schedule.concurrency_policy == ConcurrencyPolicy::Forbid
        && known.concurrency_policy != ConcurrencyPolicy::Allow
    {
        schedule.concurrency_policy = known.concurrency_policy;
    }
}
