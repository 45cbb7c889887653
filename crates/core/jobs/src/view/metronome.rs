//! The JSON of Metronome's API, as its `api/v1/models/package.scala` writes it: only its fields and its words, since
//! PyPI's client fails on any other.

use regency_types::{TaskState, WallTime};
use regency_workload::Error;
use regency_workload::json::timestamp;
use serde_json::{Value, json};

use super::View;
use super::bodies::{
    FinishedRun, HistorySummary, JobHistory, MetronomeJob, MetronomeRun, MetronomeSchedule, RunTask,
};
use crate::engine::command_start_time;
use crate::run::{Outcome, Run};
use crate::spec::schema::ADDED_RUN_FIELDS;
use crate::spec::{ConcurrencyPolicy, Dependency, RunSpec, Schedule};
use crate::{Definition, JobId, RunId};

/// The runs in each list of a job's history, as by Metronome's default.
const HISTORY_MAX: usize = 10;

/// The optional parts of a job in a response.
#[derive(Debug, Clone, Copy, Default)]
pub struct Embed {
    /// Its unfinished runs.
    pub active_runs: bool,
    /// Its schedules.
    pub schedules: bool,
    /// Its totals and last runs.
    pub history: bool,
    /// Its totals.
    pub history_summary: bool,
    /// Whether the client is one of Metronome's first release, which had no dependencies and no operator `IS`.
    pub first_release: bool,
}

impl View<'_> {
    /// `GET /v1/jobs`.
    #[must_use]
    pub fn metronome_jobs(&self, embed: Embed) -> Value {
        self.catalog
            .visible_jobs(self.reader.rights)
            .map(|definition| self.job_json(definition, embed))
            .collect()
    }

    /// `GET /v1/jobs/ID`.
    ///
    /// # Errors
    /// If there is no such job, or the reader may not see it.
    pub fn metronome_job(&self, id: &JobId, embed: Embed) -> Result<Value, Error> {
        Ok(self.job_json(self.catalog.visible_job(id, self.reader.rights)?, embed))
    }

    /// `GET /v1/jobs/ID/schedules`, or one of them.
    ///
    /// # Errors
    /// If there is no such job or schedule, or the reader may not see it.
    pub fn metronome_schedules(&self, job: &JobId, id: Option<&JobId>) -> Result<Value, Error> {
        let mut schedules = self
            .catalog
            .visible_job(job, self.reader.rights)?
            .job
            .schedules
            .iter();
        match id {
            None => Ok(schedules
                .map(|it| json!(self.schedule_body(job, it)))
                .collect()),
            Some(id) => schedules
                .find(|it| it.id == *id)
                .map(|it| json!(self.schedule_body(job, it)))
                .ok_or_else(|| Error::unknown("Schedule", id)),
        }
    }

    /// `GET /v1/jobs/ID/runs`, which lists the unfinished ones, or any one run.
    ///
    /// # Errors
    /// If there is no such job or run, or the reader may not see it.
    pub fn metronome_runs(&self, job: &JobId, id: Option<&RunId>) -> Result<Value, Error> {
        self.catalog.visible_job(job, self.reader.rights)?;
        match id {
            None => Ok(self.active_runs(job).map(|it| self.run_json(it)).collect()),
            Some(id) => Ok(self.run_json(self.catalog.visible_run(job, id, self.reader.rights)?)),
        }
    }

    /// `GET /v1/queue`: the runs without a task.
    #[must_use]
    pub fn metronome_queue(&self) -> Value {
        let jobs = self
            .catalog
            .visible_jobs(self.reader.rights)
            .filter_map(|definition| {
                let waiting = self
                    .active_runs(&definition.job.id)
                    .filter(|it| !it.may_have_tasks());
                let runs: Vec<Value> = waiting.map(|it| json!({"runId": it.key.id})).collect();
                (!runs.is_empty()).then(|| json!({"jobId": definition.job.id, "runs": runs}))
            });
        jobs.collect()
    }

    fn active_runs<'a>(&'a self, job: &'a JobId) -> impl Iterator<Item = &'a Run> {
        self.catalog
            .unfinished_runs(job)
            .map(|run| &**run)
            .filter(|it| self.catalog.is_run_visible(it, self.reader.rights))
    }

    fn job_json(&self, definition: &Definition, embed: Embed) -> Value {
        let job = &definition.job;
        let id = &definition.job.id;
        let run = run_spec_json(&job.run, embed);
        let dependencies = job.dependencies.iter().map(|dependency| Dependency {
            id: dependency.id.clone(),
            // Metronome has no conditions, and the default is left out of the JSON.
            condition: Default::default(),
        });
        json!(MetronomeJob {
            id,
            labels: &job.labels,
            run,
            description: job.description.as_deref(),
            dependencies: (!job.dependencies.is_empty() && !embed.first_release)
                .then(|| dependencies.collect()),
            schedules: embed.schedules.then(|| job
                .schedules
                .iter()
                .map(|schedule| self.schedule_body(id, schedule))
                .collect()),
            active_runs: embed
                .active_runs
                .then(|| self.active_runs(id).map(|it| self.run_json(it)).collect()),
            history_summary: embed.history_summary.then(|| self.history_summary(id)),
            history: embed.history.then(|| self.history(id)),
        })
    }

    fn history_summary(&self, id: &JobId) -> HistorySummary {
        let totals = self.totals(id);
        HistorySummary {
            success_count: totals.succeeded,
            failure_count: totals.failed,
            last_success_at: totals.last_success.map(time),
            last_failure_at: totals.last_failure.map(time),
        }
    }

    fn history(&self, id: &JobId) -> JobHistory {
        JobHistory {
            summary: self.history_summary(id),
            successful_finished_runs: self.newest_runs_with_outcome(id, &[Outcome::Succeeded]),
            failed_finished_runs: self.newest_runs_with_outcome(
                id,
                &[Outcome::Failed, Outcome::TimedOut, Outcome::Stopped],
            ),
        }
    }

    fn newest_runs_with_outcome(&self, id: &JobId, outcomes: &[Outcome]) -> Vec<FinishedRun> {
        let runs = self
            .catalog
            .finished_runs(id)
            .rev()
            .filter(|run| self.catalog.is_run_visible(run, self.reader.rights));
        let entries = runs.filter_map(|run| {
            let end = run.end.filter(|end| outcomes.contains(&end.outcome))?;
            let attempts = run.first_failure.iter().chain(&run.recent_attempts);
            Some(FinishedRun {
                id: run.key.id.to_string(),
                created_at: time(run.created),
                finished_at: time(end.wall),
                tasks: attempts
                    .map(|it| run.key.task_id(it.index, it.launch))
                    .collect(),
            })
        });
        entries.take(HISTORY_MAX).collect()
    }

    /// A schedule in Metronome's terms. Our further policies are reported as FORBID, and our
    /// further fields are reset to their defaults, which leaves them out of the JSON.
    fn schedule_body(&self, job: &JobId, schedule: &Schedule) -> MetronomeSchedule {
        let concurrency_policy = match schedule.concurrency_policy {
            ConcurrencyPolicy::Allow => ConcurrencyPolicy::Allow,
            _ => ConcurrencyPolicy::Forbid,
        };
        MetronomeSchedule {
            schedule: Schedule {
                concurrency_policy,
                missed_policy: Default::default(),
                dialect: Default::default(),
                ..schedule.clone()
            },
            next_run_at: self
                .schedule(job, schedule, 1)
                .next
                .first()
                .map(|due| time(WallTime(due.ms))),
        }
    }

    fn run_json(&self, run: &Run) -> Value {
        let tasks: Vec<_> = run
            .active
            .iter()
            .filter_map(|attempt| self.catalog.task_of(run, attempt))
            .collect();
        let has_ended_tasks = run.launches > tasks.len() as u64;
        let has_started_tasks = || tasks.iter().any(|task| command_start_time(task).is_some());
        let status = match run.end {
            Some(end) if end.outcome == Outcome::Succeeded => "SUCCESS",
            Some(_) => "FAILED",
            None if has_ended_tasks || has_started_tasks() => "ACTIVE",
            None if tasks.is_empty() => "INITIAL",
            None => "STARTING",
        };
        let tasks = tasks.iter().map(|task| {
            // Reduce the states of Mesos to those that Metronome has.
            let status = match task.state {
                TaskState::Staging
                | TaskState::Starting
                | TaskState::Finished
                | TaskState::Killed => task.state,
                state if state.is_terminal() => TaskState::Failed,
                _ => TaskState::Running,
            };
            let began = command_start_time(task).or(task.statuses.first().map(|it| it.wall));
            RunTask {
                id: task.key.task.as_str(),
                started_at: began.map(time),
                status: status.name(),
            }
        });
        json!(MetronomeRun {
            id: run.key.id.to_string(),
            job_id: &run.key.job,
            status,
            created_at: time(run.created),
            completed_at: run.end.map(|it| time(it.wall)),
            tasks: tasks.collect(),
        })
    }
}

/// The field `run` of a job, without our additions and the Docker options that are not set.
fn run_spec_json(spec: &RunSpec, embed: Embed) -> Value {
    let mut run = json!(spec);
    ADDED_RUN_FIELDS
        .iter()
        .for_each(|field| remove(&mut run, field));
    if let Some(docker) = run.get_mut("docker").and_then(Value::as_object_mut) {
        let is_set = |value: &Value| *value != json!(false) && *value != json!([]);
        docker.retain(|field, value| field == "image" || is_set(value));
    }
    let constraints = run["placement"]["constraints"]
        .as_array_mut()
        .into_iter()
        .flatten();
    // Metronome's first release calls the operator `IS` by the name `EQ`.
    for constraint in constraints.filter(|it| embed.first_release && it["operator"] == "IS") {
        constraint["operator"] = "EQ".into();
    }
    run
}

fn remove(object: &mut Value, field: &str) {
    if let Some(members) = object.as_object_mut() {
        members.remove(field);
    }
}

/// `2027-01-02T03:04:05.678+0000`.
fn time(time: WallTime) -> String {
    timestamp(time).replace('Z', "+0000")
}
