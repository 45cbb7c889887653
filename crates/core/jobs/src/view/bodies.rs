//! The types of the responses of Metronome's API. Its view fills them, and `/openapi.json` describes them.

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::Value;

use regency_workload::template::Labels;

use crate::JobId;
use crate::spec::schema::ADDED_RUN_FIELDS;
use crate::spec::{Dependency, RunSpec, Schedule};

/// The schema of a job's `run`, without the fields that Regency adds to Metronome's. A response omits the unset options
/// of `docker`, so the schema promises only `image`.
fn run_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = RunSpec::json_schema(generator);
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        fields.retain(|name, _| !ADDED_RUN_FIELDS.contains(name));
        fields["docker"] = serde_json::json!({"type": "object", "required": ["image"], "properties": {"image": {"type": "string"}}});
    }
    if let Some(Value::Array(required)) = schema.get_mut("required") {
        required.retain(|name| ADDED_RUN_FIELDS.iter().all(|it| name != it));
    }
    schema
}

/// A job. The parameter `embed` selects the last four fields.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MetronomeJob<'a> {
    pub(super) id: &'a JobId,
    pub(super) labels: &'a Labels,
    #[schemars(schema_with = "run_schema")]
    pub(super) run: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) description: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) dependencies: Option<Vec<Dependency>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schedules: Option<Vec<MetronomeSchedule>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<MetronomeRun<'a>>>")]
    pub(super) active_runs: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) history_summary: Option<HistorySummary>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) history: Option<JobHistory>,
}

/// A schedule with its next due time.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MetronomeSchedule {
    #[serde(flatten)]
    pub(super) schedule: Schedule,
    pub(super) next_run_at: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HistorySummary {
    pub(super) success_count: u64,
    pub(super) failure_count: u64,
    pub(super) last_success_at: Option<String>,
    pub(super) last_failure_at: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct JobHistory {
    #[serde(flatten)]
    pub(super) summary: HistorySummary,
    pub(super) successful_finished_runs: Vec<FinishedRun>,
    pub(super) failed_finished_runs: Vec<FinishedRun>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct FinishedRun {
    pub(super) id: String,
    pub(super) created_at: String,
    pub(super) finished_at: String,
    pub(super) tasks: Vec<String>,
}

/// A run.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MetronomeRun<'a> {
    pub(super) id: String,
    pub(super) job_id: &'a JobId,
    /// INITIAL, STARTING, ACTIVE, SUCCESS or FAILED.
    pub(super) status: &'a str,
    pub(super) created_at: String,
    pub(super) completed_at: Option<String>,
    pub(super) tasks: Vec<RunTask<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RunTask<'a> {
    pub(super) id: &'a str,
    pub(super) started_at: Option<String>,
    pub(super) status: &'a str,
}
