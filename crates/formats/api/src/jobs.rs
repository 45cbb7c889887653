//! Bodies of `/regency/jobs`. Times are milliseconds since 1970. Errors have Marathon's `message` and `details`.
//!
//! | route below `/regency/jobs` | method | response |
//! |---|---|---|
//! | | `GET`; `PUT` with a list of definitions | [`JobList`]; [`Applied`] |
//! | `/ID` | `GET`; `PUT` with a definition; `DELETE` | [`JobStatus`]; [`Applied`]; [`Stopped`] |
//! | `/ID/stop`, `/ID/give-up` | `POST` | [`Stopped`] |
//! | `/ID/pause`, `/ID/resume` | `POST` | [`AppliedJob`] |
//! | `/ID/backfill` | `POST` with a [`Backfill`] | [`Backfilled`] |
//! | `/ID/runs` | `GET`; `POST` with a [`Submission`] | [`RunList`]; [`Workflow`] |
//! | `/ID/runs/RUN` | `GET` | [`Run`] |
//! | `/ID/runs/RUN/workflow` | `GET` | [`Workflow`] |
//! | `/ID/runs/RUN/stop`, `/retry`, `/release` | `POST` | [`Workflow`] |
//!
//! `RUN` may be [`LATEST`].
//!
//! A *run* is one execution of a job. It consists of an *array* of one or more numbered parts, its *indexes*. Each task
//! that is launched for an index is an *attempt*. A *claim* is room that the planner keeps for a waiting run.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// In a route, the newest run of a job.
pub const LATEST: &str = "latest";
/// The exit status of an attempt or run that timed out, as that of timeout(1).
pub const TIMED_OUT_STATUS: u8 = 124;

/// All jobs that the caller may see.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobList {
    /// In the order of their ids.
    pub jobs: Vec<JobSummary>,
}

/// The request to remove a job that the files of its application no longer define.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PrunedJob {
    /// The application to which it must still belong.
    pub application: String,
}

/// The state of a job in short.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct JobSummary {
    /// Its id.
    pub id: String,
    /// The application that it belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// The jobs that it depends on.
    pub dependencies: Vec<String>,
    /// Its schedules.
    pub schedules: Vec<ScheduleStatus>,
    /// The time since which its schedules are paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused_ms: Option<u64>,
    /// Runs that have not ended.
    pub unfinished_runs: usize,
    /// Runs that succeeded, including those that are no longer kept.
    pub succeeded_runs: u64,
    /// Runs that failed, timed out or were stopped, including those that are no longer kept.
    pub failed_runs: u64,
    /// The state of the newest run.
    pub latest_state: Option<RunState>,
    /// The time at which the newest run was created.
    pub latest_created_ms: Option<u64>,
}

/// The state of a schedule.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ScheduleStatus {
    /// Its id.
    pub id: String,
    /// Its expression.
    pub cron: String,
    /// Its time zone.
    pub timezone: String,
    /// Whether it starts runs.
    pub enabled: bool,
    /// Its next due times.
    pub next: Vec<DueTime>,
    /// The number of due times that started no run.
    pub missed: u64,
    /// The last of them.
    pub last_missed: Option<DueTime>,
    /// The reason why that started no run.
    pub last_missed_reason: Option<String>,
}

/// A time at which a schedule is due.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DueTime {
    /// The instant.
    pub ms: u64,
    /// In RFC 3339, with the offset of the schedule's zone.
    pub local: String,
}

/// A job in detail.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct JobStatus {
    /// Its state in short.
    #[serde(flatten)]
    pub summary: JobSummary,
    /// Its definition, in the form that `PUT` takes.
    pub definition: Value,
    /// The principal that wrote the definition.
    pub author: Option<String>,
    /// The job whose schedules start this one, if that is another.
    pub scheduled_by: Option<JobSummary>,
    /// All jobs that are joined with it by dependencies, each after those that it depends on.
    pub workflow: Vec<JobSummary>,
    /// The oldest of its unfinished runs, then the newest finished one.
    pub runs: Vec<Run>,
}

/// One page of the runs of a job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunList {
    /// The newest first.
    pub runs: Vec<Run>,
    /// The number of runs that are kept.
    pub total: usize,
}

/// The runs that one submission or due time started. All have the same id.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Workflow {
    /// The id of the runs.
    pub id: String,
    /// Each after those that it depends on.
    pub runs: Vec<Run>,
}

/// The state of a run or an attempt.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RunState {
    /// It has no task at present; [`Run::reason`] says why.
    #[default]
    Waiting,
    /// It was unfinished in the backup that the cluster was restored from, and starts nothing until it is released.
    Held,
    /// It has a task.
    Running,
    /// Its tasks are being killed.
    Stopping,
    /// It ended with success.
    Succeeded,
    /// It ended with a failure.
    Failed,
    /// It ran past its timeout or deadline.
    TimedOut,
    /// It was stopped by a request or by a later run.
    Stopped,
    /// A dependency ended otherwise than it requires.
    Skipped,
    /// Only of attempts: its agent is gone, and its result is unknown.
    Lost,
    /// Only of attempts: it was killed for other work or by a drain, and waits again without using a retry.
    Preempted,
    /// It is placed in a peer cluster that is silent, or one of the two was restored. It may be running.
    Unknown,
    /// A state of a later release.
    #[serde(other)]
    Other,
}

impl RunState {
    /// Whether nothing follows, unless the run is retried.
    #[must_use]
    pub fn has_ended(self) -> bool {
        !matches!(
            self,
            Self::Waiting
                | Self::Held
                | Self::Running
                | Self::Stopping
                | Self::Unknown
                | Self::Other
        )
    }

    /// Its name for people.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Held => "held",
            Self::Running => "running",
            Self::Stopping => "stopping",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::TimedOut => "timed out",
            Self::Stopped => "stopped",
            Self::Skipped => "skipped",
            Self::Lost => "lost",
            Self::Preempted => "preempted",
            Self::Unknown | Self::Other => "unknown",
        }
    }
}

/// One run of a job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Run {
    /// The job.
    pub job: String,
    /// Its id, which the other runs of its workflow have too.
    pub id: String,
    /// Its state.
    pub state: RunState,
    /// The reason why it waits, or did not succeed.
    pub reason: Option<String>,
    /// Once it has ended: 0, or the status that a shell would give for its first failure.
    pub exit_status: Option<u8>,
    /// The schedule that started it, as `JOB/SCHEDULE`.
    pub schedule: Option<String>,
    /// The due time that it was started for.
    pub due_ms: Option<u64>,
    /// Whether a backfill started it.
    pub backfill: bool,
    /// The principal that submitted it.
    pub submitter: Option<String>,
    /// Its priority.
    pub priority: u8,
    /// The variables of its submission.
    pub env: BTreeMap<String, String>,
    /// The values that it passes to later steps; only for readers of its sandboxes.
    pub outputs: BTreeMap<String, String>,
    /// The jobs whose runs it waits for.
    pub dependencies: Vec<String>,
    /// The time at which it was created.
    pub created_ms: u64,
    /// The time of its first launch.
    pub started_ms: Option<u64>,
    /// The time of its end.
    pub finished_ms: Option<u64>,
    /// Its indexes by state.
    pub indexes: IndexCounts,
    /// The indexes that failed for good, such as `3,7-9`.
    pub failed_indexes: String,
    /// The number of tasks that it launched.
    pub launches: u64,
    /// The first failure, the last attempts that ended, and some that are running; in the order of their launch.
    pub attempts: Vec<Attempt>,
    /// The pool of its last launch, if it was launched out of a claim.
    pub pool: Option<String>,
    /// The price of its last launch, in credits for one cpu and one hour.
    pub price: Option<f64>,
    /// The credits that its ended attempts have cost.
    pub paid: f64,
    /// The last times that it was preempted, the oldest first.
    pub preemptions: Vec<Preemption>,
    /// The peer cluster in which it is placed. The ids of its attempts are those of that cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

/// One decision to kill attempts of a run for other work.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Preemption {
    /// Its number among those of the run, from 1.
    pub number: u32,
    /// Its time.
    pub time_ms: u64,
    /// The number of tasks that were killed.
    pub tasks: u32,
    /// For whom, and by which rule.
    pub cause: String,
}

/// The indexes of a run by state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IndexCounts {
    /// All.
    pub total: u32,
    /// Those that were not launched, or wait for a retry.
    pub waiting: u32,
    /// Those with a task.
    pub running: u32,
    /// Those that succeeded.
    pub succeeded: u32,
    /// Those that failed and are not retried.
    pub failed: u32,
    /// Those that its submission left out.
    pub skipped: u32,
}

/// One task of a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Attempt {
    /// The id of its task.
    pub task_id: String,
    /// The id of the framework of its task.
    pub framework_id: String,
    /// The id of its agent, if that is known.
    pub agent_id: Option<String>,
    /// The host name of its agent, while that is in the cluster.
    pub hostname: Option<String>,
    /// Its index in the array.
    pub index: u32,
    /// Its number among the attempts of that index, from 1.
    pub attempt: u32,
    /// Its state.
    pub state: RunState,
    /// What its agent does for it other than run its command: `prepare`, `fetch` or `kill`. Downloads are told from
    /// other preparations only with the parameter `progress=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The status that a shell would give, once it has ended.
    pub exit_status: Option<u8>,
    /// The message of its end.
    pub message: Option<String>,
    /// The time at which its command started.
    pub started_ms: Option<u64>,
    /// The time of its end.
    pub finished_ms: Option<u64>,
    /// The last line of the file `progress` in its sandbox; only with the parameter `progress=true`.
    pub progress: Option<String>,
    /// The end of its stderr, for the failure that the run reports.
    pub stderr: Option<String>,
}

impl Attempt {
    /// Its step in words.
    #[must_use]
    pub fn step_text(&self) -> Option<String> {
        Some(match self.step.as_deref()? {
            "prepare" => "not begun: the agent prepares it".to_owned(),
            "fetch" => "not begun: the agent fetches its files".to_owned(),
            "kill" => "the agent kills it".to_owned(),
            other => format!("in the step '{other}'"),
        })
    }
}

/// The body of a request for a run; it may be empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Submission {
    /// Whether the jobs that depend on this one are left out.
    pub only: bool,
    /// The priority of the runs, in place of that of their jobs.
    pub priority: Option<u8>,
    /// Environment variables of the runs, above those of their jobs.
    pub env: BTreeMap<String, String>,
    /// The indexes of this job to run, such as `3,7-9`; all if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub indexes: Option<String>,
}

/// A request for the runs of past due times. A time without an offset is in the zone of the schedule.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Backfill {
    /// The first day or time, such as `2026-03-01` or `2026-03-01T06:00Z`.
    pub from: String,
    /// The last day or time, which is included; now if absent.
    pub to: Option<String>,
    /// The id of a schedule; needed if the job has several.
    pub schedule: Option<String>,
    /// The priority of the runs, in place of that of their jobs.
    pub priority: Option<u8>,
    /// Environment variables of the runs, above those of their jobs.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
}

/// The result of a [`Backfill`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Backfilled {
    /// The due times that got runs.
    pub due_times: usize,
    /// The first of them.
    pub first: DueTime,
    /// The last of them.
    pub last: DueTime,
    /// The due times that were left out, because they have an unfinished run.
    pub skipped: usize,
    /// Whether each waits for the end of the one before it.
    pub sequential: bool,
}

/// The result of storing definitions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Applied {
    /// In the order of the request.
    pub jobs: Vec<AppliedJob>,
    /// After a dry run with `plan=true`, the jobs that would change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<crate::plan::ChangePlan>,
}

/// The result of storing, pausing or resuming one job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AppliedJob {
    /// The job.
    pub id: String,
    /// `created`, `changed` or `unchanged`.
    pub change: String,
    /// The next due time of its schedules.
    pub next: Option<DueTime>,
    /// Whether its schedules are paused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    // Upstreams are the apps that the job connects to. There is one sentence for each that cannot be reached.
    /// Its upstreams that lead nowhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The result of defining and starting jobs in one request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StartedRuns {
    /// The id of the new run of each job.
    pub runs: BTreeMap<String, String>,
}

/// The result of stopping the runs of a job.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Stopped {
    /// The runs that are being stopped by this request.
    pub stopped: usize,
    /// The runs that did not fit into one log entry, or that pruning waits for; the request must be sent again for them.
    pub remaining: usize,
}
