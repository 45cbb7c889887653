//! The history of an app that is upgraded again and again through `/v2`.

use serde::{Deserialize, Serialize};

/// One app.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct App {
    /// Its id.
    pub id: String,
    /// Healthy instances that its upgrade strategy keeps.
    pub healthy_min: usize,
    /// Instances that it allows, without those being killed.
    pub instances_max: usize,
    /// Its acknowledged revisions, from 0.
    pub deployments: Vec<Deployment>,
    /// What its processes wrote, in order, if available: `start`, `healthy` or `stop`, and the task id.
    pub ledger: Vec<(String, String)>,
}

/// The deployment of one revision.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Deployment {
    /// When it was acknowledged.
    pub from_us: u64,
    /// When the last read began that showed it in progress.
    pub running_us: u64,
    /// Whether it ended with all instances healthy and of this revision.
    pub finished: bool,
    /// What reads showed, without repetitions.
    pub reads: Vec<AppRead>,
}

/// An app as a master showed it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppRead {
    /// Absent when the app was not there.
    pub revision: Option<usize>,
    /// Instances that are not being killed.
    pub instances: usize,
    /// Those of them that are healthy.
    pub healthy: usize,
}
