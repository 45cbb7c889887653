//! The definition of a job, with the field names and defaults of Metronome (its `JobRunSpec.scala`) and our additions.
//!
//! These types are the JSON of `/regency/jobs` and the stored form at once. Fields that are not set are left out.
//!
//! The types also generate the API's JSON schema. Their doc comments are published in it, while comments with `//` are
//! only for this source. Three annotations extend the schema: `x-metronome = false` marks a field that Metronome does
//! not have, `x-unit` gives the unit of a number, and `x-opaque` marks a value that is not searched for unknown fields.

mod pools;
mod read;
mod retry;
pub mod schema;
#[cfg(test)]
mod tests;
mod validate;

use regency_workload::template::{
    Artifact, CommandTemplate, ConfigFile, Docker, Environment, Labels, Network, SecretReference,
    SecretSources, Upstreams, VolumeMode,
};
use regency_workload::{RunAs, framework};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use self::pools::{
    GangTooLarge, PREEMPTION_GRACE_SECONDS_MAX, check_gang_bytes,
    check_in_cluster as validate_pools,
};
pub(crate) use self::read::read_schedule;
pub use self::read::{Defaults, read};
pub(crate) use self::retry::{Restart, Retries};
pub(crate) use self::validate::{PRIORITY_MAX, check as validate};
use crate::JobId;
use crate::cron::{CronError, Dialect, Timetable, time_zone};

/// Most tasks of one run at a time. Each is listed in the run's document.
pub(crate) const PARALLELISM_MAX: u32 = 1_000;
/// The seconds between SIGTERM and SIGKILL if the job names none: Mesos' default for the command executor.
const GRACE_SECONDS: u32 = 3;

/// A job: what to run, when, and after which others.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobSpec {
    /// Its id.
    pub id: JobId,
    /// The application that it belongs to. No other one changes or prunes it without force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) application: Option<String>,
    /// Text for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) description: Option<String>,
    /// For other tools.
    #[serde(default)]
    pub(crate) labels: Labels,
    /// The jobs that it follows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) dependencies: Vec<Dependency>,
    /// The times at which it starts by itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) schedules: Vec<Schedule>,
    /// The tasks of each run.
    pub(crate) run: RunSpec,
}

/// A job that must end before another starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Dependency {
    pub(crate) id: JobId,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) condition: Condition,
}

/// The ends of a dependency after which a run starts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Condition {
    #[default]
    Succeeded,
    /// It failed or timed out.
    Failed,
    /// Any end.
    Done,
}

/// The times at which a job's workflow starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Schedule {
    pub(crate) id: JobId,
    /// Its due times.
    pub(crate) cron: String,
    /// A name of the IANA database.
    #[serde(default = "utc")]
    pub(crate) timezone: String,
    // A due time is missed unless its run is created within this time. In Metronome's dialect, a run that waits for
    // no other also times out if it launches nothing for this long.
    #[serde(default = "quarter_hour")]
    pub(crate) starting_deadline_seconds: u32,
    /// What a due time does while earlier runs are unfinished.
    #[serde(default)]
    pub(crate) concurrency_policy: ConcurrencyPolicy,
    /// Which of several missed due times are started.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) missed_policy: MissedPolicy,
    /// `METRONOME` by default on the routes of Metronome.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) dialect: Dialect,
    #[serde(default = "enabled")]
    pub(crate) enabled: bool,
}

fn utc() -> String {
    "UTC".to_owned()
}

fn quarter_hour() -> u32 {
    900
}

fn enabled() -> bool {
    true
}

impl Schedule {
    pub(crate) fn timetable(&self) -> Result<Timetable, CronError> {
        Timetable::new(&self.cron, time_zone(&self.timezone)?, self.dialect)
    }
}

/// The treatment of a due time while earlier runs of the workflow are unfinished.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum ConcurrencyPolicy {
    /// The runs overlap.
    #[default]
    Allow,
    /// The due time is missed.
    Forbid,
    /// The earlier runs are stopped, and the new ones wait for their end.
    Replace,
    /// The new runs wait for the end of the earlier ones.
    Queue,
}

/// The due times that start runs when several have passed, within the starting deadline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum MissedPolicy {
    #[default]
    Latest,
    All,
}

/// The tasks of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct RunSpec {
    #[schemars(extend("x-unit" = "cpus"))]
    pub(crate) cpus: f64,
    #[schemars(extend("x-unit" = "MiB"))]
    pub(crate) mem: f64,
    /// Disk of each task, in MiB.
    #[schemars(extend("x-unit" = "MiB"))]
    pub(crate) disk: f64,
    /// GPUs of each task.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) gpus: u32,
    /// A command for the shell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cmd: Option<String>,
    /// A program with its arguments, instead of `cmd`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) args: Vec<String>,
    /// The user of its tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// Variables of its tasks.
    pub(crate) env: Environment,
    /// The stored secrets that its variables and files refer to.
    #[serde(skip_serializing_if = "SecretSources::is_empty")]
    pub(crate) secrets: SecretSources,
    /// Rules for the agents of its tasks.
    pub(crate) placement: Placement,
    /// Files to download into each sandbox.
    pub(crate) artifacts: Vec<Artifact>,
    /// The longest delay before a retry.
    #[serde(alias = "maxLaunchDelaySeconds")]
    pub(crate) max_launch_delay: u32,
    /// The image and its options.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) docker: Option<Docker>,
    /// An image in the form of Mesos' containerizer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ucr: Option<Ucr>,
    /// Directories of the host, and secret files.
    pub(crate) volumes: Vec<Volume>,
    /// The network of its container.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) networks: Vec<Network>,
    /// Metronome's form of retries.
    pub(crate) restart: Restart,
    /// The time between SIGTERM and SIGKILL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) task_kill_grace_period_seconds: Option<u32>,

    /// Empty if it has `pools`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) role: String,
    // Within a pool, the higher starts first.
    #[schemars(extend("x-metronome" = false))]
    pub(crate) priority: u8,
    // The number of tasks of a run. With more than one, the run is an array.
    #[schemars(extend("x-metronome" = false))]
    pub(crate) count: u32,
    /// The tasks of an array that run at a time; all if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) parallelism: Option<u32>,
    /// Of each attempt, from the start of its command.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) timeout_seconds: Option<u32>,
    /// Of the whole run, from its creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) deadline_seconds: Option<u32>,
    /// The repetition of failed attempts.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) retries: Option<Retries>,
    /// The time after which a task on an unreachable agent is repeated; never if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) retry_lost_after_seconds: Option<u32>,
    /// The pools in which it may run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) pools: Vec<String>,
    /// Whether its tasks may be stopped for other work.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) preemptible: bool,
    /// The number of tasks that start together or not at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) gang: Option<u32>,
    // If one task of a gang is not running after this time, the attempt of all ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) gang_start_seconds: Option<u32>,
    /// Credits for each task and hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) bid: Option<f64>,
    /// The time after the end of its last run at which the job is removed; never if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) remove_after_seconds: Option<u32>,
    /// Ports of apps, as `APP:PORT`, which its tasks reach at `NAME_HOST` and `NAME_PORT`.
    #[serde(skip_serializing_if = "Upstreams::is_empty")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) upstreams: Upstreams,
    /// Config files of each task.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) files: Vec<ConfigFile>,
    /// Whether each `${NAME}` in `env`, `args` and the paths of `files` is replaced by that variable of the task.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) expand: bool,
    /// The clusters in which it may run. Each run starts in the first that has room.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-metronome" = false))]
    pub(crate) clusters: Vec<String>,
}

impl Default for RunSpec {
    fn default() -> Self {
        Self {
            cpus: 1.0,
            mem: 128.0,
            disk: 0.0,
            gpus: 0,
            cmd: None,
            args: Vec::new(),
            user: None,
            env: Environment::default(),
            secrets: SecretSources::default(),
            placement: Placement::default(),
            artifacts: Vec::new(),
            max_launch_delay: 3600,
            docker: None,
            ucr: None,
            volumes: Vec::new(),
            networks: Vec::new(),
            restart: Restart::default(),
            task_kill_grace_period_seconds: None,
            role: String::new(),
            priority: 50,
            count: 1,
            parallelism: None,
            timeout_seconds: None,
            deadline_seconds: None,
            retries: None,
            retry_lost_after_seconds: None,
            pools: Vec::new(),
            preemptible: false,
            gang: None,
            gang_start_seconds: None,
            bid: None,
            remove_after_seconds: None,
            upstreams: Upstreams::default(),
            files: Vec::new(),
            expand: false,
            clusters: Vec::new(),
        }
    }
}

impl RunSpec {
    pub(crate) fn run_as(&self) -> RunAs {
        RunAs {
            user: self.user.as_deref().unwrap_or(framework::USER).to_owned(),
            roles: self.roles().to_vec(),
            has_volumes: false,
            secrets: self.secrets.names(self.secret_uses()),
        }
    }

    /// The field and the key of each use of a secret.
    pub(crate) fn secret_uses(&self) -> impl Iterator<Item = (String, &str)> {
        let files = self.volumes.iter().enumerate().filter_map(|(n, it)| {
            it.secret
                .as_deref()
                .map(|key| (format!("/volumes({n})/secret"), key))
        });
        let pull_configs = self.ucr.iter().flat_map(|it| &it.image.pull_config);
        self.env
            .secret_uses()
            .chain(files)
            .chain(pull_configs.map(|it| ("/ucr/image/pullConfig/secret".to_owned(), &*it.secret)))
    }

    pub(crate) fn command(&self) -> CommandTemplate<'_> {
        CommandTemplate {
            cmd: self.cmd.as_ref(),
            args: &self.args,
            has_image: self.docker.is_some() || self.ucr.is_some(),
            user: self.user.as_ref(),
            artifacts: &self.artifacts,
            secrets: &self.secrets,
        }
    }

    /// The roles that its tasks may have, in the order of preference.
    pub(crate) fn roles(&self) -> &[String] {
        if self.pools.is_empty() {
            std::slice::from_ref(&self.role)
        } else {
            &self.pools
        }
    }

    /// The number of tasks of one run, without retries. Each has an *index*, from 0.
    pub(crate) fn n_indexes(&self) -> u32 {
        self.gang.unwrap_or(self.count)
    }

    /// The number of indexes that may have a task at a time.
    pub(crate) fn slots(&self) -> u32 {
        self.parallelism
            .unwrap_or(PARALLELISM_MAX)
            .min(self.n_indexes())
    }

    pub(crate) fn grace_seconds(&self) -> u32 {
        self.task_kill_grace_period_seconds.unwrap_or(GRACE_SECONDS)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Placement {
    pub(crate) constraints: Vec<PlacementConstraint>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct PlacementConstraint {
    attribute: String,
    operator: Operator,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
enum Operator {
    Is,
    /// The older name of `IS`.
    Eq,
    Like,
    Unlike,
}

impl Placement {
    /// Field, operator and value of each constraint, as apps have them.
    pub(crate) fn rules(&self) -> Vec<Vec<String>> {
        let rule = |it: &PlacementConstraint| {
            let operator = match it.operator {
                Operator::Is | Operator::Eq => "IS",
                Operator::Like => "LIKE",
                Operator::Unlike => "UNLIKE",
            };
            vec![
                it.attribute.clone(),
                operator.to_owned(),
                it.value.clone().unwrap_or_default(),
            ]
        };
        self.constraints.iter().map(rule).collect()
    }
}

/// An image for the containerizer of Mesos.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Ucr {
    pub(crate) image: UcrImage,
    #[serde(default)]
    pub(crate) privileged: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UcrImage {
    pub(crate) id: String,
    #[serde(default)]
    kind: ImageKind,
    #[serde(default)]
    pub(crate) force_pull: bool,
    /// A Docker `config.json` with the credentials of the registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pull_config: Option<SecretReference>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum ImageKind {
    #[default]
    Docker,
}

/// A path of the agent, or a secret, that is mounted into the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "JobVolume")]
pub(crate) struct Volume {
    pub(crate) container_path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-opaque" = true))]
    pub(crate) secret: Option<String>,
    #[serde(default)]
    pub(crate) mode: VolumeMode,
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
