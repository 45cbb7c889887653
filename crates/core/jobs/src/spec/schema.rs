//! The fields of a job: those of Metronome's `jobspec.schema.json`, ours, and those that only responses have.

use std::sync::LazyLock;

use regency_workload::schema::FieldType::{self, Any, List, Number};
use regency_workload::schema::field_schemas;

use super::{JobSpec, RunSpec, Schedule};

/// The fields of `run` that Metronome does not have.
pub(crate) static ADDED_RUN_FIELDS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let added = field_schemas::<RunSpec>().filter(|(_, schema)| schema["x-metronome"] == false);
    added.map(|(name, _)| name).collect()
});

pub(super) static SCHEDULE: LazyLock<FieldType> = LazyLock::new(|| {
    let mut schedule = FieldType::from_struct::<Schedule>();
    // Only responses have this field, but clients send back what they have read.
    schedule.insert("nextRunAt", Any);
    schedule
});

/// The schema of a job in a request. A field that it lacks is refused.
pub static JOB: LazyLock<FieldType> = LazyLock::new(|| {
    let mut job = FieldType::from_struct::<JobSpec>();
    job.insert("schedules", List(SCHEDULE.clone().into()));
    // An alias of `maxLaunchDelay`, which the derived schema lacks.
    job.insert("run/maxLaunchDelaySeconds", Number);
    for response_field in ["activeRuns", "history", "historySummary"] {
        job.insert(response_field, Any);
    }
    // Only apps have these fields of the shared types. No ACL would be checked for the secret of this `pullConfig`.
    job.fields_mut("run/docker").remove("pullConfig");
    job.fields_mut("run/artifacts").remove("destPath");
    job
});
