//! Changes of apps and jobs, field by field: the plan of a dry run, and the history of an app.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::volumes::VolumeChanges;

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
    /// For an app, the number of the version that was compared; 0 if it is new.
    pub version: Option<u32>,
    /// The fields that an update changes.
    pub fields: Vec<FieldChange>,
    /// The instances that would be started.
    pub starts: usize,
    /// The instances that would be stopped.
    pub stops: usize,
    /// What comes before that, in order: `beforeDeploy`, and the pause at a canary.
    // These are the steps that the deployment must pass before the `starts` and `stops` above.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<String>,
    /// The reason why it would not start now, such as a lack of room or a missing secret.
    pub obstacle: Option<String>,
    /// The tasks of jobs that would be killed to make room for it.
    #[serde(skip_serializing_if = "is_zero")]
    pub preempts: usize,
    /// What would become of its persistent volumes.
    #[serde(skip_serializing_if = "VolumeChanges::is_empty")]
    pub volumes: VolumeChanges,
    /// The traffic that it would cut off, for which `keepTraffic` refuses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// Upstreams that lead nowhere, and labels that have no effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

fn is_zero(n: &usize) -> bool {
    *n == 0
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
    /// Its permanent number, from 1 at the creation of the app.
    pub number: u32,
    /// Absent if an earlier release has replaced it, or it had no instances.
    // The outcome of a version is stored when the next version replaces it. Earlier releases of Regency did not store
    // it.
    pub outcome: Option<VersionOutcome>,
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

impl AppVersion {
    /// `v3 (stable)`.
    #[must_use]
    pub fn name(&self) -> String {
        let outcome = self.outcome.map(|it| format!(" ({})", it.name()));
        format!("v{}{}", self.number, outcome.unwrap_or_default())
    }
}

/// The condition of a version when it was replaced, or now. The masters store these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum VersionOutcome {
    /// It was deployed, and served.
    Stable,
    /// Its instances kept failing, or it was rolled back automatically.
    Failed,
    /// It was not fully deployed.
    Unfinished,
}

impl VersionOutcome {
    /// Its word in JSON and for people.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Stable => "stable",
            Self::Failed => "failed",
            Self::Unfinished => "unfinished",
        }
    }

    /// Whether a rollback should avoid the version.
    #[must_use]
    pub fn is_failed_or_unfinished(self) -> bool {
        self != Self::Stable
    }
}
