//! A cluster and its peers, as [`CLUSTERS`](crate::routes::CLUSTERS) lists them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// On the command line, the name that stands for every cluster.
pub const ALL: &str = "all";
const NAME_BYTES_MAX: usize = 40;

/// The reason why a cluster with peers cannot have a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClusterNameError {
    /// The name is [`ALL`].
    #[error("'{ALL}' stands for every cluster; choose another name")]
    Reserved,
    /// The name is not a short DNS label.
    #[error(
        "'{name:.60}' must have 1 to {NAME_BYTES_MAX} lowercase letters, digits and inner hyphens"
    )]
    Malformed {
        /// The name.
        name: String,
    },
}

/// Checks the name of a cluster that has peers. It becomes part of paths, principals and the ids of jobs.
///
/// # Errors
/// What is wrong with it.
pub fn validate_name(name: &str) -> Result<(), ClusterNameError> {
    let is_label = name
        .bytes()
        .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        && name.trim_matches('-') == name;
    if name == ALL {
        Err(ClusterNameError::Reserved)
    } else if is_label && (1..=NAME_BYTES_MAX).contains(&name.len()) {
        Ok(())
    } else {
        Err(ClusterNameError::Malformed {
            name: name.to_owned(),
        })
    }
}

/// The error for a name that is not among the known ones.
#[must_use]
pub fn unknown_name_message(name: &str, known: &[String]) -> String {
    match known {
        [] => format!(
            "cluster '{name:.60}' is unknown; the masters have no --cluster and no --peer-clusters"
        ),
        _ => format!(
            "cluster '{name:.60}' is unknown; the known ones are {}",
            known.join(", ")
        ),
    }
}

/// All clusters that a master can reach.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterList {
    /// Its own, then the peers by name.
    pub clusters: Vec<ClusterEntry>,
}

/// One cluster, with its last answer.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterEntry {
    /// Empty for masters without `--cluster`.
    pub name: String,
    /// Whether it is the cluster that was asked.
    pub is_home: bool,
    /// The address of a peer's own pages.
    pub url: Option<String>,
    /// Set if it has not answered the last request, so that the summary is old or missing.
    pub error: Option<String>,
    /// The age of the summary.
    pub age_ms: Option<u64>,
    /// Its last answer, if it ever gave one.
    pub summary: Option<ClusterSummary>,
}

/// What a cluster reports of itself. No field has a default: a wrong answer must not look like an empty cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterSummary {
    /// Its `--cluster`.
    pub name: String,
    /// `HOST:PORT` of its leader.
    pub leader: String,
    /// The release of its leader.
    pub version: String,
    /// Its feature level.
    pub feature_level: u32,
    /// The number of its agents in use.
    pub agents: usize,
    /// The resources of these agents.
    pub total: ClusterRoom,
    /// The part that no task has.
    pub free: ClusterRoom,
    /// The number of its problems, by runbook.
    pub problems: BTreeMap<String, usize>,
}

/// Amounts of resources.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterRoom {
    /// Cpus.
    pub cpus: f64,
    /// Memory in MiB.
    pub mem: f64,
    /// GPUs.
    pub gpus: f64,
}
