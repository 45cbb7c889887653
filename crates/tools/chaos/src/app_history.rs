//! The recorded history of apps that the workload upgrades repeatedly through Marathon's `/v2` API.

use serde::{Deserialize, Serialize};

/// An app, with the limits of its upgrade strategy and all its deployments.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct App {
    /// Its id.
    pub id: String,
    /// Healthy instances that its upgrade strategy keeps.
    pub healthy_min: usize,
    /// The most instances that the strategy allows, including those being killed.
    pub instances_max: usize,
    /// Whether only one of its processes may run.
    #[serde(default)]
    pub is_single: bool,
    /// Its acknowledged revisions, from 0.
    pub deployments: Vec<Deployment>,
    /// The lines that its processes wrote, in order, if available: `start`, `healthy` or `stop`, and the task id.
    pub ledger: Vec<(String, String)>,
}

/// The deployment of one revision.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Deployment {
    /// Time at which the deployment was acknowledged.
    pub from_us: u64,
    /// Start time of the last read that showed the deployment in progress.
    #[serde(rename = "running_us")]
    pub last_in_progress_us: u64,
    /// Whether it ended with all instances healthy and of this revision; for a broken one, was shown as failing.
    #[serde(rename = "finished")]
    pub has_expected_outcome: bool,
    /// Whether the command of this revision fails immediately.
    #[serde(default)]
    pub is_broken: bool,
    /// Whether a read showed that it had ended.
    #[serde(default)]
    pub has_ended: bool,
    /// The results of reads, without repetitions.
    pub reads: Vec<AppRead>,
}

/// The state of an app in one response of a master.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppRead {
    /// Its revision; absent if the app did not exist.
    pub revision: Option<usize>,
    /// Instances that have not ended.
    pub instances: usize,
    /// The subset of `instances` that is healthy, not being killed, and not of a broken revision.
    pub healthy: usize,
}
