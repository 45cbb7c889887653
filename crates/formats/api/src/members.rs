//! Requests and responses of [`MEMBERS`](routes::MEMBERS) and the routes below it.
//!
//! Every change is idempotent. Its response is the [`Membership`] after it, or an
//! [`ErrorResponse`](crate::error::ErrorResponse).

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::leader_history::LeaderHistory;
use crate::routes;
use crate::status::{ClusterCounts, DiskSpace, SnapshotTransfer};

/// The members of the cluster, as one master knows them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Membership {
    /// Id of the cluster; absent until the master has joined one.
    pub cluster_id: Option<String>,
    /// Id of the master that responds.
    pub node_id: u64,
    /// Its current term.
    #[serde(default)]
    pub term: u64,
    /// Id of the leader that it knows.
    pub leader: Option<u64>,
    /// Index of the log entry that set this membership.
    pub membership_index: Option<u64>,
    /// Whether a change of voters is unfinished (joint consensus).
    pub joint: bool,
    /// Feature level of the cluster, which rises only when all members support the next.
    pub feature_level: u32,
    /// Voters and learners.
    pub members: Vec<Member>,
    /// Ids of removed members; they are never used again.
    #[serde(default)]
    pub former_ids: Vec<u64>,
}

/// One member. Only the leader fills in the optional fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    /// Its id.
    pub id: u64,
    /// Identity of its data directory.
    #[serde(default)]
    pub incarnation: String,
    /// Its advertised host name.
    #[serde(default)]
    pub hostname: String,
    /// Its `host:port` for other masters.
    pub raft: String,
    /// Its `host:port` for clients.
    pub http: String,
    /// Its `host:port` for agents.
    pub agent: String,
    /// Whether it has a vote.
    pub voter: bool,
    /// Whether it is the leader.
    pub leader: bool,
    /// Whether it is a learner that is promoted automatically once it is stable.
    #[serde(default)]
    pub promote: bool,
    /// Whether it responds to the leader.
    pub alive: Option<bool>,
    /// Number of log entries that it lacks.
    pub lag_entries: Option<u64>,
    /// Time since its last response.
    pub last_contact_ms: Option<u64>,
    /// Whether it is healthy.
    pub healthy: Option<bool>,
    /// The reason if it is not.
    pub reason: Option<String>,
    /// For how long this leader has seen it in this condition.
    pub lasting_ms: Option<u64>,
    /// Free space for its data directory.
    pub disk: Option<DiskSpace>,
    /// Version of its program.
    pub version: Option<String>,
    /// The highest feature level that it supports, or is held at.
    pub feature_level_max: Option<u32>,
    /// The snapshot that is being sent to it.
    pub snapshot_sending: Option<SnapshotTransfer>,
    /// Ids of the members that did not answer its last probe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreached: Option<Vec<u64>>,
    /// The zone of its `--domain`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// The leader's report on the health of the masters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Health {
    /// Whether there are no problems.
    pub healthy: bool,
    /// A sentence for each problem.
    pub problems: Vec<String>,
    /// A sentence for each thing that should be corrected, but does no harm yet.
    #[serde(default)]
    pub notes: Vec<String>,
    /// Whether writes are committed.
    pub writable: bool,
    /// Number of voters.
    pub voters: usize,
    /// Number of those that respond.
    pub voters_alive: usize,
    /// Number of those that also accept entries.
    pub voters_writing: usize,
    /// Number of voters that must respond.
    #[serde(default)]
    pub quorum: usize,
    /// Number of further voters that may fail now.
    pub failure_tolerance: usize,
    /// The failure tolerance if all voters were healthy.
    pub failure_tolerance_at_best: usize,
    /// Number of entries that a voter may lack and still count as healthy.
    #[serde(default)]
    pub lag_entries_max: u64,
    /// Recent changes of leader.
    #[serde(flatten)]
    pub history: LeaderHistory,
    /// Numbers of agents, frameworks and tasks.
    #[serde(flatten)]
    pub counts: ClusterCounts,
    /// The members, each with its health.
    #[serde(flatten)]
    pub membership: Membership,
}

/// A request that changes the members or the leader. It is serialized as its body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum MemberChange {
    /// Adds a learner.
    Add(AddMember),
    /// Makes learners voters.
    Promote(MemberIds),
    /// Removes members.
    Remove(MemberIds),
    /// Replaces a voter by a learner.
    Replace(ReplaceMember),
    /// Transfers leadership.
    TransferLeader(TransferLeader),
}

impl MemberChange {
    /// The route to post it to.
    #[must_use]
    pub const fn route(&self) -> &'static str {
        match self {
            Self::Add(_) => routes::MEMBERS,
            Self::Promote(_) => routes::MEMBERS_PROMOTE,
            Self::Remove(_) => routes::MEMBERS_REMOVE,
            Self::Replace(_) => routes::MEMBERS_REPLACE,
            Self::TransferLeader(_) => routes::MEMBERS_TRANSFER_LEADER,
        }
    }
}

/// A learner to add, with the addresses at which others reach it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddMember {
    /// Its id, from 1, and never used before.
    pub id: u64,
    /// Its `host:port` for other masters.
    pub raft: String,
    /// Its `host:port` for clients.
    pub http: String,
    /// Its `host:port` for agents.
    pub agent: String,
    /// Whether to promote it automatically once it is stable.
    #[serde(default)]
    pub promote: bool,
}

/// Members to promote or to remove.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MemberIds {
    /// Their ids.
    pub ids: BTreeSet<u64>,
    /// The same ids again, to allow an even number of voters.
    #[serde(default)]
    pub force: BTreeSet<u64>,
}

/// A member that leaves, and the learner that gets its vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplaceMember {
    /// Id of the member that leaves.
    pub old: u64,
    /// Id of the learner.
    pub new: u64,
    /// The same ids again, to allow an even number of voters.
    #[serde(default)]
    pub force: BTreeSet<u64>,
}

/// The target of a leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLeader {
    /// Its id; by default the voter with the longest log.
    #[serde(default)]
    pub to: Option<u64>,
}
