//! The types of the responses of `/v2`, with Marathon's names. The views fill them, and `/openapi.json` describes them.
//!
//! A part that another view has encoded is a `Value` that names its type.

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::app::App;
use crate::deployment::Action;
use crate::{PathId, Version};

/// One version of an app.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppDefinition<'a> {
    #[serde(flatten)]
    pub(super) app: &'a App,
    pub(super) version: Version,
    pub(super) version_info: VersionInfo,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct VersionInfo {
    pub(super) last_scaling_at: Version,
    pub(super) last_config_change_at: Version,
}

/// An app with what runs of it. The parameter `embed` selects the optional fields.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppStatus<'a> {
    #[serde(flatten)]
    pub(super) definition: AppDefinition<'a>,
    pub(super) tasks_staged: usize,
    pub(super) tasks_running: usize,
    pub(super) tasks_healthy: usize,
    pub(super) tasks_unhealthy: usize,
    pub(super) deployments: Vec<DeploymentId<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<AppTask<'a>>>")]
    pub(super) tasks: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) readiness_check_results: Option<Vec<ReadinessResult<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_task_failure: Option<TaskFailure<'a>>,
    /// Counts and ages of instances, in all and by their version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) task_stats: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<AppCondition<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeploymentId<'a> {
    pub(super) id: &'a str,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ReadinessResult<'a> {
    pub(super) name: &'a str,
    pub(super) task_id: &'a str,
    pub(super) ready: bool,
}

/// The details of an app's state that Marathon lacks.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AppCondition<'a> {
    /// `running`, `deploying`, `waiting`, `unhealthy`, `failing` or `suspended`.
    pub(super) status: &'a str,
    /// The instances that pass their checks and have their minimum uptime.
    pub(super) serving: usize,
    /// Those of them with the newest configuration.
    pub(super) up_to_date: usize,
    /// The ids of the tasks that serve.
    pub(super) serving_tasks: Vec<&'a str>,
    /// The failures of the newest configuration.
    pub(super) failure_count: usize,
    /// The last of them, newest first.
    pub(super) failures: Vec<TaskFailure<'a>>,
    /// Why instances that were launched do not serve.
    pub(super) obstacle: Option<String>,
    /// The number of the newest version.
    pub(super) version_number: Option<u32>,
    /// The default target of a rollback.
    pub(super) rollback_version: Option<Version>,
    /// Set if an automatic rollback wrote the newest version.
    pub(super) rollback_reason: Option<String>,
    /// Why the app is stored but cannot run.
    pub(super) unsupported: Option<&'a str>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TaskFailure<'a> {
    pub(super) app_id: &'a PathId,
    pub(super) task_id: &'a str,
    pub(super) version: Version,
    pub(super) state: &'a str,
    pub(super) message: String,
    pub(super) host: &'a str,
    pub(super) slave_id: &'a str,
    pub(super) timestamp: Option<String>,
}

/// The task of an instance.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppTask<'a> {
    pub(super) id: &'a str,
    pub(super) app_id: &'a str,
    pub(super) version: Version,
    pub(super) state: &'a str,
    pub(super) role: &'a str,
    pub(super) slave_id: &'a str,
    pub(super) host: &'a str,
    pub(super) ports: &'a [u16],
    pub(super) service_ports: Vec<u16>,
    pub(super) ip_addresses: Vec<IpAddress<'a>>,
    pub(super) health_check_results: Vec<HealthResult<'a>>,
    pub(super) local_volumes: Vec<LocalVolume<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) staged_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) started_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) region: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) zone: Option<&'a str>,
    /// The result of the app's `check`, under `http`, `tcp` or `command`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) check_result: Option<Value>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct IpAddress<'a> {
    pub(super) ip_address: &'a str,
    pub(super) protocol: &'a str,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HealthResult<'a> {
    pub(super) alive: bool,
    pub(super) consecutive_failures: u8,
    pub(super) last_success: Option<&'a str>,
    pub(super) last_failure: Option<&'a str>,
    pub(super) instance_id: &'a str,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LocalVolume<'a> {
    pub(super) run_spec_id: &'a PathId,
    pub(super) container_path: &'a str,
    pub(super) persistence_id: &'a str,
}

/// The deployment that a request began.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeploymentResult<'a> {
    pub(super) deployment_id: &'a str,
    pub(super) version: Version,
}

/// A deployment with its progress.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeploymentStatus<'a> {
    pub(super) id: &'a str,
    pub(super) version: Version,
    pub(super) affected_apps: Vec<&'a PathId>,
    pub(super) affected_pods: &'a [String],
    pub(super) steps: Vec<DeploymentStep<'a>>,
    pub(super) current_actions: Vec<DeploymentAction<'a>>,
    pub(super) current_step: usize,
    pub(super) total_steps: usize,
    /// After its end: `succeeded`, or why it did not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) result: Option<&'a str>,
}

/// Changes that are made at the same time.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeploymentStep<'a> {
    pub(super) actions: Vec<DeploymentAction<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeploymentAction<'a> {
    pub(super) action: Action,
    pub(super) app: &'a PathId,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) readiness_check_results: Option<Vec<ReadinessResult<'a>>>,
}

/// A group with all that is in it. Unless it is an earlier version, its apps have the fields of their status too.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppGroup<'a> {
    pub(super) id: &'a PathId,
    pub(super) version: Version,
    pub(super) dependencies: &'a [PathId],
    pub(super) pods: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) enforce_role: Option<bool>,
    #[schemars(with = "Vec<AppDefinition<'a>>")]
    pub(super) apps: Vec<Value>,
    #[schemars(with = "Vec<AppGroup<'a>>")]
    pub(super) groups: Vec<Value>,
}

/// The instances of an app that wait to be launched.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueItem<'a> {
    #[schemars(with = "AppDefinition<'a>")]
    pub(super) app: Value,
    pub(super) count: usize,
    pub(super) since: String,
    pub(super) delay: LaunchDelay,
    pub(super) processed_offers_summary: OfferSummary<'a>,
    /// The agents that come nearest to fitting, each with `offer`, `reason` and `timestamp`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_unused_offers: Option<Vec<Value>>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LaunchDelay {
    pub(super) time_left_seconds: u64,
    pub(super) overdue: bool,
}

/// Each agent counts as one offer.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OfferSummary<'a> {
    pub(super) reason: String,
    pub(super) processed_offers_count: usize,
    pub(super) unused_offers_count: usize,
    pub(super) reject_summary_last_offers: &'a [DeclineCount],
    pub(super) reject_summary_launch_attempt: &'a [DeclineCount],
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeclineCount {
    pub(super) reason: &'static str,
    pub(super) declined: usize,
    pub(super) processed: usize,
}
