//! The types of the responses of `/v2`, with Marathon's names. The views fill them, and `/openapi.json` describes them.
//!
//! A field of type `Value` holds JSON that is already built; its `#[schemars(with)]`, if any, names the real type.
//!
//! The command line reads the types that derive `Deserialize`, also from masters of other releases, so a new field of
//! theirs needs a default.

#![expect(missing_docs, reason = "Marathon's API documents these names")]

use std::borrow::Cow;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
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

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DeploymentId<'a> {
    pub id: Cow<'a, str>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ReadinessResult<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) task_id: Cow<'a, str>,
    pub(super) ready: bool,
}

/// The point at which a new version waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum RolloutGate {
    Dependencies,
    Halted,
    BeforeDeployDue,
    BeforeDeployRunning,
    BeforeDeployFailed,
    CanaryStarting,
    CanaryServing,
    /// One of a later release.
    #[serde(other)]
    Unknown,
}

/// The details of an app's state that Marathon lacks.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct AppCondition<'a> {
    /// `running`, `deploying`, `waiting`, `unhealthy`, `failing` or `suspended`.
    pub status: Cow<'a, str>,
    /// The instances that pass their checks and have their minimum uptime.
    pub serving: usize,
    /// Those of them with the newest configuration.
    pub up_to_date: usize,
    /// The ids of the tasks that serve.
    pub serving_tasks: Vec<Cow<'a, str>>,
    /// The failures of the newest configuration.
    pub failure_count: usize,
    /// The last of them, newest first.
    pub failures: Vec<TaskFailure<'a>>,
    /// The last five failures of any version, newest first. They outlast their tasks.
    pub last_failures: Vec<TaskFailure<'a>>,
    /// Why instances that were launched do not serve.
    pub obstacle: Option<String>,
    /// `steady`, `waiting`, `halted`, `migrating`, `failed`, `canary` or `replacing`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<Cow<'a, str>>,
    /// The last version whose replacement was complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stable_version: Option<Version>,
    /// The stable version before that one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_version: Option<Version>,
    /// Why the newest version starts nothing until it is applied again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Whether its canary is older than a restore, so that no timer promotes it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_promotion: bool,
    /// Set while the newest version waits before it replaces any instance; `obstacle` says what to do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gate: Option<RolloutGate>,
    /// The app that it waits for at the gate `dependencies`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited_app: Option<String>,
    /// With a gate of `beforeDeploy`, its job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_deploy_job: Option<String>,
    /// The run of that job, once it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_deploy_run: Option<Cow<'a, str>>,
    /// The number of the newest version.
    pub version_number: Option<u32>,
    /// The default target of a rollback.
    pub rollback_version: Option<Version>,
    /// Set if an automatic rollback wrote the newest version.
    pub rollback_reason: Option<String>,
    /// Why the app is stored but cannot run.
    pub unsupported: Option<Cow<'a, str>>,
    /// In the response for one app: upstreams that lead nowhere, and labels without effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TaskFailure<'a> {
    #[schemars(with = "PathId")]
    pub app_id: Cow<'a, str>,
    pub task_id: Cow<'a, str>,
    pub version: Version,
    pub state: Cow<'a, str>,
    pub message: String,
    pub host: Cow<'a, str>,
    pub slave_id: Cow<'a, str>,
    pub timestamp: Option<String>,
}

impl TaskFailure<'_> {
    /// The name of the init step or sidecar that caused the failure. The agent begins the message with it, as in
    /// `Sidecar 'proxy' …`.
    #[must_use]
    pub fn member(&self) -> Option<&str> {
        let rest = ["Init step '", "Sidecar '"]
            .iter()
            .find_map(|kind| self.message.strip_prefix(kind))?;
        Some(rest.split_once('\'')?.0)
    }

    /// The cause in one line.
    #[must_use]
    pub fn cause(&self) -> &str {
        self.message.lines().next().unwrap_or(&self.state)
    }
}

/// The task of an instance.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct AppTask<'a> {
    pub id: Cow<'a, str>,
    pub app_id: Cow<'a, str>,
    pub version: Version,
    pub state: Cow<'a, str>,
    pub role: Cow<'a, str>,
    pub slave_id: Cow<'a, str>,
    pub host: Cow<'a, str>,
    pub ports: Cow<'a, [u16]>,
    pub service_ports: Vec<u16>,
    pub(super) ip_addresses: Vec<IpAddress<'a>>,
    pub health_check_results: Vec<HealthResult<'a>>,
    pub(super) local_volumes: Vec<LocalVolume<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub staged_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<Cow<'a, str>>,
    /// The result of the app's `check`, under `http`, `tcp` or `command`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_result: Option<Value>,
}

impl AppTask<'_> {
    /// The beginning of the UUID of its instance.
    #[must_use]
    pub fn short_id(&self) -> &str {
        let uuid = self.id.rsplit_once(".instance-").map(|it| it.1);
        uuid.and_then(|it| it.get(..8)).unwrap_or(&self.id)
    }
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct IpAddress<'a> {
    pub(super) ip_address: Cow<'a, str>,
    pub(super) protocol: Cow<'a, str>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HealthResult<'a> {
    pub alive: bool,
    pub consecutive_failures: u8,
    pub last_success: Option<Cow<'a, str>>,
    pub last_failure: Option<Cow<'a, str>>,
    pub instance_id: Cow<'a, str>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct LocalVolume<'a> {
    #[schemars(with = "PathId")]
    pub(super) run_spec_id: Cow<'a, str>,
    pub(super) container_path: Cow<'a, str>,
    pub(super) persistence_id: Cow<'a, str>,
}

/// The deployment that a request began.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeploymentResult<'a> {
    pub deployment_id: Cow<'a, str>,
    pub version: Version,
    /// With `warnings=true`: upstreams that lead nowhere, and labels without effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
}

/// A deployment with its progress.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DeploymentStatus<'a> {
    pub id: Cow<'a, str>,
    pub version: Version,
    #[schemars(with = "Vec<PathId>")]
    pub affected_apps: Vec<Cow<'a, str>>,
    pub affected_pods: Cow<'a, [String]>,
    pub steps: Vec<DeploymentStep<'a>>,
    pub current_actions: Vec<DeploymentAction<'a>>,
    pub current_step: usize,
    pub total_steps: usize,
    /// After its end: `succeeded`, or why it did not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<Cow<'a, str>>,
}

/// Changes that are made at the same time.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DeploymentStep<'a> {
    pub actions: Vec<DeploymentAction<'a>>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DeploymentAction<'a> {
    // Text, since a newer master may have other actions.
    #[schemars(with = "Action")]
    pub action: String,
    #[schemars(with = "PathId")]
    pub app: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) readiness_check_results: Option<Vec<ReadinessResult<'a>>>,
}

impl DeploymentAction<'_> {
    /// Whether it deletes its app.
    #[must_use]
    pub fn is_stop(&self) -> bool {
        self.action == Action::Stop.to_string()
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deployment_of_another_release_is_read() {
        let json = r#"{"id": "d", "newer": 1, "steps": [{"actions": [
            {"action": "StopApplication", "app": "/a"}, {"action": "Newer", "app": "/b"}]}]}"#;
        let deployment: DeploymentStatus<'_> = serde_json::from_str(json).unwrap();
        assert!(deployment.steps[0].actions[0].is_stop());
        assert!(!deployment.steps[0].actions[1].is_stop());
    }
}
