//! The response of [`PROBLEMS`](crate::routes::PROBLEMS): current problems of masters, agents and workloads.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The problems that the leader sees.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProblemReport {
    /// The problems, the most severe first.
    pub problems: Vec<Problem>,
    /// Number of apps in each status.
    pub services: BTreeMap<String, u64>,
}

/// One problem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The kind of its subject.
    pub area: ProblemArea,
    /// One sentence that names the subject.
    pub message: String,
    /// Its kind, which is the name of its page in `deploy/runbooks`.
    pub runbook: String,
    /// Its severity.
    pub severity: Severity,
    /// `master 2`, a host name, the id of an app, or `cluster`.
    pub subject: String,
}

/// Severity of a problem, as in the label of its alert.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// An operator must act now.
    Critical,
    /// An operator should act soon.
    Warning,
    /// A severity of a later release.
    #[serde(other)]
    Other,
}

/// The part of the cluster that has a problem.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum ProblemArea {
    /// Masters and replication.
    Masters,
    /// Agents.
    Agents,
    /// Apps of the service engine.
    Services,
    /// Jobs and their runs.
    Jobs,
    /// Pools.
    Pools,
    /// Frameworks and roles.
    Frameworks,
    /// An area of a later release.
    #[serde(other)]
    Other,
}
