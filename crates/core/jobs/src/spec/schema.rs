//! The fields of a job: those of Metronome's `jobspec.schema.json`, ours, and those that only responses have.

use regency_workload::schema::Kind::{
    self, Any, Cpus, List, Map, Mebibytes, Number, Object, Text, Word,
};

/// The fields of `run` that Metronome does not have.
pub(crate) const ADDED_RUN_FIELDS: [&str; 13] = [
    "role",
    "priority",
    "count",
    "parallelism",
    "timeoutSeconds",
    "deadlineSeconds",
    "retries",
    "retryLostAfterSeconds",
    "pools",
    "preemptible",
    "gang",
    "gangStartSeconds",
    "bid",
];

const LABELS: Kind = Map(&Text);

pub(super) const SCHEDULE: Kind = Object(&[
    ("id", Text),
    ("cron", Text),
    ("timezone", Text),
    ("startingDeadlineSeconds", Number),
    (
        "concurrencyPolicy",
        Word(&["ALLOW", "FORBID", "REPLACE", "QUEUE"]),
    ),
    ("missedPolicy", Word(&["LATEST", "ALL"])),
    ("enabled", Any),
    // Only in responses.
    ("nextRunAt", Any),
]);

const DEPENDENCY: Kind = Object(&[
    ("id", Text),
    ("condition", Word(&["succeeded", "failed", "done"])),
]);

const CONSTRAINT: Kind = Object(&[
    ("attribute", Text),
    ("operator", Word(&["IS", "EQ", "LIKE", "UNLIKE"])),
    ("value", Text),
]);

const ARTIFACT: Kind = Object(&[
    ("uri", Text),
    ("extract", Any),
    ("executable", Any),
    ("cache", Any),
]);

const DOCKER: Kind = Object(&[
    ("image", Text),
    ("forcePullImage", Any),
    ("privileged", Any),
    (
        "parameters",
        List(&Object(&[("key", Text), ("value", Text)])),
    ),
]);

const UCR_IMAGE: Kind = Object(&[
    ("id", Text),
    ("kind", Word(&["docker"])),
    ("forcePull", Any),
    ("pullConfig", Any),
]);

const VOLUME: Kind = Object(&[
    ("containerPath", Text),
    ("hostPath", Text),
    ("mode", Word(&["RO", "RW"])),
    ("secret", Any),
]);

const NETWORK: Kind = Object(&[
    ("mode", Word(&["host", "container", "container/bridge"])),
    ("name", Text),
    ("labels", LABELS),
]);

const RESTART: Kind = Object(&[
    ("policy", Word(&["NEVER", "ON_FAILURE"])),
    ("activeDeadlineSeconds", Number),
]);

const RETRIES: Kind = Object(&[
    ("count", Number),
    ("delaySeconds", Number),
    ("backoffFactor", Number),
    ("onExitStatus", List(&Number)),
    ("notOnExitStatus", List(&Number)),
]);

const RUN: Kind = Object(&[
    ("cmd", Text),
    ("args", List(&Text)),
    ("user", Text),
    ("env", LABELS),
    ("cpus", Cpus),
    ("mem", Mebibytes),
    ("disk", Mebibytes),
    ("gpus", Number),
    ("placement", Object(&[("constraints", List(&CONSTRAINT))])),
    ("artifacts", List(&ARTIFACT)),
    ("maxLaunchDelay", Number),
    ("maxLaunchDelaySeconds", Number),
    ("docker", DOCKER),
    ("ucr", Object(&[("image", UCR_IMAGE), ("privileged", Any)])),
    ("volumes", List(&VOLUME)),
    ("networks", List(&NETWORK)),
    ("restart", RESTART),
    ("taskKillGracePeriodSeconds", Number),
    ("secrets", Any),
    ("role", Text),
    ("priority", Number),
    ("count", Number),
    ("parallelism", Number),
    ("timeoutSeconds", Number),
    ("deadlineSeconds", Number),
    ("retries", RETRIES),
    ("retryLostAfterSeconds", Number),
    ("pools", List(&Text)),
    ("preemptible", Any),
    ("gang", Number),
    ("gangStartSeconds", Number),
    ("bid", Number),
]);

/// A job.
pub static JOB: Kind = Object(&[
    ("id", Text),
    ("description", Text),
    ("labels", LABELS),
    ("dependencies", List(&DEPENDENCY)),
    ("schedules", List(&SCHEDULE)),
    ("run", RUN),
    // Only in responses.
    ("activeRuns", Any),
    ("history", Any),
    ("historySummary", Any),
]);
