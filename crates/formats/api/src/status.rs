//! The response of [`STATUS`](crate::routes::STATUS): one master's view of itself and its cluster.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::leader_history::LeaderHistory;

/// The status of a master. Only `node_id`, `term` and `role` are required of a response.
///
/// `Tls` is the type of [`Security::tls`]: `regency_tls::Status` for the master and for readers that need it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(bound(deserialize = "Tls: Default + Deserialize<'de>"))]
#[schemars(bound = "Tls: Default + JsonSchema")]
pub struct Status<Tls = IgnoredAny> {
    /// Id of the master in its cluster.
    pub node_id: u64,
    /// Id of the cluster; absent until the master has joined one.
    pub cluster_id: Option<String>,
    /// Identity of its data directory.
    #[serde(default)]
    pub incarnation: String,
    /// Identity of the process, new at every start.
    #[serde(default)]
    pub process: String,
    /// Version of the program.
    #[serde(default)]
    pub version: String,
    /// Its wall clock, in milliseconds since 1970. For display: no decision depends on it.
    #[serde(default)]
    pub wall_ms: u64,
    /// Its current Raft term.
    pub term: u64,
    /// Its role in that term.
    pub role: Role,
    /// The known leader, possibly itself.
    pub leader: Option<Leader>,
    /// Whether it is the leader and its duties run.
    #[serde(default)]
    pub serving: bool,
    /// Whether it is the leader and holds its responses until a majority confirms that.
    #[serde(default)]
    pub in_doubt: bool,
    /// On the leader: the kind of work that it did not keep up with in the last seconds.
    pub overload: Option<String>,
    /// The timing in force.
    #[serde(default)]
    pub timing: Timing,
    /// Whether writes are committed, as far as this master knows.
    #[serde(default)]
    pub writable: bool,
    /// The reason if they are not.
    pub write_outage: Option<String>,
    /// Time since it applied the newest entry.
    #[serde(default)]
    pub newest_entry_age_ms: u64,
    /// Index of the last log entry that it applied.
    #[serde(default)]
    pub applied_index: u64,
    /// Index of the last log entry that it knows to be committed.
    pub committed_index: Option<u64>,
    /// Index of the last entry in its log.
    pub last_log_index: Option<u64>,
    /// Index of the last entry in its snapshot.
    pub snapshot_index: Option<u64>,
    /// On the leader: time since a quorum last acknowledged it.
    pub last_quorum_ack_ms: Option<u64>,
    /// On a follower: time since the last message from the leader.
    pub last_leader_contact_ms: Option<u64>,
    /// Recent changes of leader.
    #[serde(flatten)]
    pub history: LeaderHistory,
    /// Numbers of agents, frameworks and tasks.
    #[serde(flatten)]
    pub counts: ClusterCounts,
    /// The newest comparison of its state with that of the other masters.
    pub state_hash: Option<StateHash>,
    /// Feature level of the cluster, as far as this master has applied the log.
    #[serde(default)]
    pub feature_level: u32,
    /// The highest feature level that this master supports.
    #[serde(default)]
    pub feature_level_max: u32,
    /// Free space for its data directory.
    #[serde(default)]
    pub disk: DiskSpace,
    /// The snapshot that a leader is sending to it.
    pub snapshot_receiving: Option<SnapshotTransfer>,
    /// The reason if it has stopped taking part in the cluster.
    pub halted: Option<String>,
    /// The members of the cluster.
    #[serde(default)]
    pub members: Vec<MemberSummary>,
    /// Its TLS and access control.
    #[serde(default)]
    pub security: Security<Tls>,
}

impl<Tls> Status<Tls> {
    /// Whether it is the leader and serves as such.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.role == Role::Leader && self.serving
    }
}

/// Raft role of a master.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It won the election; see [`Status::serving`].
    Leader,
    /// It follows a leader or waits for one.
    Follower,
    /// It campaigns in an election.
    Candidate,
    /// It copies the log and has no vote. Masters of this release report that as `Follower`.
    Learner,
    /// A role of a later release.
    #[serde(other)]
    Other,
}

/// Id and addresses of a leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Leader {
    /// Its id.
    pub id: u64,
    /// Its `host:port` for clients.
    pub http: String,
    /// Its `host:port` for agents.
    #[serde(default)]
    pub agent: String,
}

/// Heartbeat interval and election timeouts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Timing {
    /// Interval between the heartbeats of a leader.
    pub heartbeat_ms: u64,
    /// Shortest time without a leader before a master campaigns.
    pub election_timeout_min_ms: u64,
    /// Longest such time.
    pub election_timeout_max_ms: u64,
    /// The cause if they are longer than configured, such as `late_wake_ups` or `round_trip`.
    pub stretched_by: Option<String>,
    /// The silence of a leader after which a fast election starts; null if only the election timeouts apply.
    pub silence_timeout_ms: Option<u64>,
    /// Longest wait for votes before the next campaign.
    pub vote_timeout_ms: u64,
    /// The cause if that wait is longer than configured: one of `stretched_by`, `slow_disk` or `election`.
    pub votes_stretched_by: Option<String>,
}

/// Numbers of agents, frameworks, offers and tasks. Only the leader counts connections.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClusterCounts {
    /// On the leader: for how long it has served.
    pub serving_ms: Option<u64>,
    /// Connected agents.
    pub agents_attached: u64,
    /// Agents that belong to the cluster.
    pub agents_registered: u64,
    /// Agents that are marked unreachable.
    pub agents_unreachable: u64,
    /// Agents that take no new tasks, by fault.
    pub agent_faults: BTreeMap<String, u64>,
    /// Frameworks with an open event stream.
    pub frameworks_connected: u64,
    /// Subscribed and disconnected frameworks.
    pub frameworks: u64,
    /// Offers that frameworks hold.
    pub offers_outstanding: u64,
    /// Tasks without a terminal state.
    pub tasks_active: u64,
    /// Tasks on unreachable agents.
    pub tasks_unreachable: u64,
    /// Status updates that frameworks have not acknowledged.
    pub updates_unacknowledged: u64,
}

/// A digest of the replicated state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StateHash {
    /// The log entry after which it was computed.
    pub index: u64,
    /// The digest, in hexadecimal.
    pub digest: String,
    /// Number of voters that reported the same.
    pub agree: usize,
}

/// Free space on the disk of a master's data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DiskSpace {
    /// `enough`, `low` (writes of clients are refused) or `full` (log entries are, too).
    pub level: String,
    /// Free space.
    pub free_bytes: u64,
    /// The configured reserve.
    pub reserve_bytes: u64,
    /// Space to free before writes are accepted again.
    pub missing_bytes: u64,
}

/// Progress of a snapshot that one master sends to another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SnapshotTransfer {
    /// The transferred share.
    pub percent: u64,
    /// The transferred size.
    pub done_bytes: u64,
    /// The whole size.
    pub bytes: u64,
}

/// A member in a [`Status`]; [`Member`](crate::members::Member) has its health, too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MemberSummary {
    /// Its id.
    pub id: u64,
    /// Identity of its data directory.
    pub incarnation: String,
    /// Its `host:port` for other masters.
    pub raft: String,
    /// Its `host:port` for clients.
    pub http: String,
    /// Its `host:port` for agents.
    pub agent: String,
    /// Whether it has a vote.
    pub voter: bool,
    /// On the leader: the number of log entries that it lacks.
    pub lag_entries: Option<u64>,
    /// On the leader: the version of its program.
    pub version: Option<String>,
    /// On the leader: the highest feature level that it supports.
    pub feature_level_max: Option<u32>,
}

/// TLS and access control of one master.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(bound = "Tls: Default + JsonSchema")]
pub struct Security<Tls> {
    /// Mode, certificates and plain peers. Agents report the same, so `regency-tls` defines it.
    pub tls: Tls,
    /// The protection that is missing for its listening address, unless `--insecure` acknowledges that.
    pub insecure: Option<String>,
    /// Digest of the ACLs in force.
    pub acls_digest: Option<String>,
    /// `off`, `report` or `enforce`.
    pub authorization: Option<String>,
}
