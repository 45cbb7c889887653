//! Options of a task's checks that Mesos' messages lack. They are carried in a task label, which older agents ignore.

use serde::{Deserialize, Serialize};

use crate::v1::{HealthCheck, TaskInfo};

/// The label, whose value is [`CheckOptions`] as JSON. Running tasks keep it, so it is a stored format.
pub const LABEL: &str = "regency.service.checks";

/// The additional check options of a task. An *external* check is one that Marathon makes from its own host
/// (`HealthCheckWorker.scala`): it names the agent as `Host`, follows no redirect, and reaches a server that does not
/// listen on loopback.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckOptions {
    /// Health checks in addition to the task's `health_check`. The task is healthy when all pass.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub more_health_checks: Vec<HealthCheck>,
    /// Indices of the external health checks; the task's own health check has index 0.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub external_health_checks: Vec<usize>,
    /// Whether the task's `check` is external.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub external_check: bool,
    /// Whether the task's `check` uses TLS.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub https_check: bool,
    /// Whether status updates say why a health check fails, also in its grace period.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub explain_failures: bool,
}

/// A value of the label [`LABEL`] that cannot be parsed.
#[derive(Debug, thiserror::Error)]
#[error("the label '{LABEL}' is invalid: {0}")]
pub struct InvalidCheckOptions(serde_json::Error);

impl CheckOptions {
    /// The beginning of the messages that `explain_failures` asks for.
    pub const FAILURE_PREFIX: &str = "Health check failed: ";

    /// Reads the options of a task.
    ///
    /// # Errors
    /// If the task's label cannot be parsed.
    pub fn from_task(task: &TaskInfo) -> Result<Self, InvalidCheckOptions> {
        let mut labels = task.labels.iter().flat_map(|it| &it.labels);
        match labels.find(|it| it.key == LABEL) {
            None => Ok(Self::default()),
            Some(label) => serde_json::from_str(label.value()).map_err(InvalidCheckOptions),
        }
    }

    /// Key and value of the label; `None` if no option is set.
    #[must_use]
    pub fn label(&self) -> Option<(String, String)> {
        if *self == Self::default() {
            return None;
        }
        Some((LABEL.to_owned(), serde_json::json!(self).to_string()))
    }
}
