//! Changes of apps and jobs, field by field: the plan of a dry run, and the history of an app.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One field that differs between two definitions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FieldChange {
    /// Such as `healthChecks[0].path`.
    pub path: String,
    /// Null if it is added.
    pub before: Value,
    /// Null if it is removed.
    pub after: Value,
}

/// The effect that a request would have on one app or job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangePlan {
    /// Its id.
    pub id: String,
    /// `create`, `update` or `remove`.
    pub action: String,
    /// The fields that an update changes.
    pub fields: Vec<FieldChange>,
    /// The instances that would be started.
    pub starts: usize,
    /// The instances that would be stopped.
    pub stops: usize,
    /// The reason why it would not start now, such as a lack of room or a missing secret.
    pub obstacle: Option<String>,
}

/// The versions of an app that are kept, the newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VersionList {
    /// The versions.
    pub versions: Vec<AppVersion>,
}

/// One version of an app.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AppVersion {
    /// Its time, which is its name.
    pub version: String,
    /// The principal that wrote it.
    pub author: Option<String>,
    /// Set if an automatic rollback wrote it.
    pub rollback_reason: Option<String>,
    /// The instances of its configuration that serve now.
    pub serving: usize,
    /// Those that have crashed, among the ended tasks that the masters keep.
    pub crashed: usize,
    /// Its differences from the version before; absent if that is not kept.
    pub fields: Option<Vec<FieldChange>>,
}
