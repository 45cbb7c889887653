//! Recent changes of leader, as part of the status of a master and of the health report.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The changes of leader in the replicated state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LeaderHistory {
    /// Start of the newest term, in milliseconds since 1970 on its leader's clock.
    pub leader_since_ms: Option<u64>,
    /// The last changes that were measured, the newest first.
    pub leader_changes: Vec<LeaderChange>,
}

/// One change of leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LeaderChange {
    /// The term of the new leader.
    pub term: u64,
    /// Start of the term, in milliseconds since 1970 on its leader's clock.
    pub since_ms: u64,
    /// Start of the term in cluster time, which does not advance without a leader.
    pub cluster_time_ms: u64,
    /// The previous leader; `null` at the first start of a cluster.
    pub from: Option<MasterName>,
    /// The new leader.
    pub to: MasterName,
    /// The cause, such as `connection_lost`.
    pub reason: String,
    /// Durations of the stages.
    pub stages: FailoverStages,
    /// Number of agents that the new leader waited for.
    pub agents_expected: u64,
    /// Number of those that attached to it.
    pub agents_returned: u64,
    /// Whether it stopped waiting for the others.
    pub timed_out: bool,
}

/// Id and host name of a master.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MasterName {
    /// Its id.
    pub id: u64,
    /// Its advertised host name; may be empty.
    pub hostname: String,
}

/// Durations of the stages of a failover. A stage that was not measured is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FailoverStages {
    /// From the last message of the previous leader until the new one campaigned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detection_ms: Option<u64>,
    /// From then until the election was won.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub election_ms: Option<u64>,
    /// From then until the first commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_commit_ms: Option<u64>,
    /// From the first commit until the first offer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_offer_ms: Option<u64>,
    /// From the first commit until all agents had attached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agents_back_ms: Option<u64>,
}
