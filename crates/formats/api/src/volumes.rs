//! The response of [`VOLUMES`](crate::routes::VOLUMES), and the volumes in a plan.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::short_id;

/// The volumes of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VolumeList {
    /// The persistent ones: those of apps first, in the order of their ids.
    pub volumes: Vec<Volume>,
    /// The external volumes of apps, in the order of their names.
    pub external: Vec<ExternalVolume>,
}

/// The name of a volume of a Docker driver, with its owner.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "ExternalVolumeStatus")]
pub struct ExternalVolume {
    /// Its name in Docker.
    pub name: String,
    /// The app that the name belongs to, which may be removed; null if that record is unreadable.
    pub app: Option<String>,
    /// The role of that app.
    pub role: Option<String>,
    /// Whether that app still names it.
    pub is_defined: bool,
    /// The host of the instance that has it; null if none has.
    pub hostname: Option<String>,
}

/// All volumes of one instance of an app, or one volume of another framework.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "VolumeStatus")]
pub struct Volume {
    /// The id of the instance, or the persistence id.
    pub name: String,
    /// The app that created it; null for another framework.
    pub app: Option<String>,
    /// The role of its reservation.
    pub role: String,
    /// Null if it is lost.
    pub agent_id: Option<String>,
    /// The host name of its agent.
    pub hostname: String,
    /// The reserved disk; 0 if it is lost.
    pub size_mib: f64,
    /// Whether it has an owner.
    pub state: VolumeState,
    /// Whether a task has it.
    pub is_in_use: bool,
}

impl Volume {
    /// Whether this is its whole name, in the long or the short form.
    #[must_use]
    pub fn has_name(&self, name: &str) -> bool {
        self.name == name || short_id::task(&self.name) == name
    }
}

/// The ownership of a volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum VolumeState {
    /// It belongs to its app or framework.
    Owned,
    /// No app owns it. It stays until one takes it over, or it is destroyed by name.
    Orphan,
    /// An order to destroy it waits for its task or its agent.
    Destroying,
    /// It disappeared without an order.
    Lost,
    /// A state of a later release.
    #[default]
    #[serde(other)]
    Other,
}

/// The effect of a request on the volumes of one app, each as `NAME on HOST`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VolumeChanges {
    /// Those that go, with their data.
    pub destroyed: Vec<String>,
    /// Those that stay without an owner.
    pub orphaned: Vec<String>,
    /// The orphans that the app takes over.
    pub adopted: Vec<String>,
}

impl VolumeChanges {
    /// Whether no volume is concerned.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
