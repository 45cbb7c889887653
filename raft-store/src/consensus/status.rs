//! Replication status for operators: term, role, log indexes, members, disk alarms.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_types::{ClusterId, Incarnation, NodeId, Term};

use super::handle::Consensus;
use crate::disk::{DiskSpace, DiskSpaceLevel};
use crate::feature_level::BuildVersion;
use crate::leadership::Role;
use crate::snapshot::SnapshotProgress;
use crate::types::LogId;

/// The replication status of one master at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// This master.
    pub node: NodeId,
    /// The id of its data directory.
    pub incarnation: Incarnation,
    /// Its cluster, once it belongs to one.
    pub cluster: Option<ClusterId>,
    /// The highest term it knows.
    pub term: Term,
    /// Its role in that term.
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The node that this master voted for in `term`, possibly itself.
    pub voted_for: NodeId,
    /// Index of the last entry in its log.
    pub last_log_index: Option<u64>,
    /// Index up to which it knows entries to be committed.
    pub committed_index: Option<u64>,
    /// Index of the last entry it applied.
    pub applied_index: Option<u64>,
    /// Index of the last entry in its newest snapshot.
    pub snapshot_index: Option<u64>,
    /// Index up to which its log was purged.
    pub purged_index: Option<u64>,
    /// As leader: the age of the newest message that a majority acknowledged. `None` on other masters, and before the
    /// first acknowledgement.
    pub last_quorum_ack: Option<Duration>,
    /// On a follower: time since the last contact with the leader.
    pub last_leader_contact: Option<Duration>,
    /// Its free disk space.
    pub disk_room: DiskSpace,
    /// The snapshot that a leader is sending to it.
    pub snapshot_receiving: Option<SnapshotProgress>,
    /// The reason why this master halted, if it did.
    pub halted: Option<String>,
    /// All members, ordered by node id.
    pub members: Vec<MemberStatus>,
}

/// A member in [`Status`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its node id.
    pub node: NodeId,
    /// The id of its data directory.
    pub incarnation: Incarnation,
    /// Its advertised host name.
    pub hostname: String,
    /// Address for other masters.
    pub raft: String,
    /// Address for clients.
    pub http: String,
    /// Address for agents.
    pub agent: String,
    /// Whether it has a vote; learners have none.
    pub voter: bool,
    /// Its free disk space; a non-leader knows only its own.
    pub disk_room: Option<DiskSpace>,
    /// The member's build version; a non-leader knows only its own.
    pub build_version: Option<BuildVersion>,
    /// As leader: the progress of the snapshot transfer to it.
    pub snapshot_sending: Option<SnapshotProgress>,
    /// As leader: the last entry known to be durable there.
    pub matched_index: Option<u64>,
    /// As leader: how many entries it is behind.
    pub lag_entries: Option<u64>,
}

impl Consensus {
    /// Returns messages that tell an operator what to do about the disks of known members. Empty if all have free
    /// space.
    #[must_use]
    pub fn disk_alarms(&self) -> Vec<(NodeId, String)> {
        let mut alarms = Vec::new();
        for member in self.status().members {
            if let Some(disk_space) = member.disk_room
                && disk_space.level != DiskSpaceLevel::Enough
            {
                let node = member.node;
                let level = disk_space.level.name();
                let text = format!(
                    "the disk of node {node} is {level}: {} bytes are free, {} more are needed; free \
                     some, or replace the member",
                    disk_space.free_bytes,
                    disk_space.missing_bytes()
                );
                alarms.push((node, text));
            }
        }
        alarms
    }

    /// Returns this master's replication status.
    #[must_use]
    pub fn status(&self) -> Status {
        let inner = &*self.inner;
        let leadership = inner.leadership.borrow().clone();
        // Cloned, because a borrow would block the core's next update of its metrics.
        let metrics = inner.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let index = |log_id: Option<LogId>| log_id.map(|log_id| log_id.index);
        let members = membership
            .nodes()
            .map(|(node, info)| {
                // `None` unless this master leads; `Some(None)` if the member has acknowledged no entry yet.
                let matched = metrics
                    .replication
                    .as_ref()
                    .and_then(|replication| replication.get(node));
                let matched_index = matched.and_then(|log_id| index(*log_id));
                MemberStatus {
                    node: NodeId(*node),
                    incarnation: info.incarnation,
                    hostname: info.hostname.clone(),
                    raft: inner.peers.raft_address(NodeId(*node), info),
                    http: info.http.clone(),
                    agent: info.agent.clone(),
                    voter: voters.contains(node),
                    disk_room: inner.peer_statuses.disk_space(NodeId(*node)),
                    build_version: inner.peer_statuses.build_version(NodeId(*node)),
                    snapshot_sending: inner.outgoing.progress(NodeId(*node)),
                    matched_index,
                    lag_entries: matched
                        .is_some()
                        .then(|| entries_behind(metrics.last_log_index, matched_index)),
                }
            })
            .collect();
        Status {
            node: self.node(),
            incarnation: self.incarnation(),
            cluster: self.cluster_id(),
            term: leadership.term,
            role: leadership.role,
            leader: leadership.leader.map(|leader| leader.node),
            voted_for: NodeId(metrics.vote.leader_id.voted_for),
            last_log_index: metrics.last_log_index,
            committed_index: index(metrics.cluster_committed),
            applied_index: index(metrics.last_applied),
            snapshot_index: index(metrics.snapshot),
            purged_index: index(metrics.purged),
            last_quorum_ack: self.last_quorum_ack(),
            last_leader_contact: self.last_leader_contact(),
            disk_room: inner.disk_monitor.disk_space(),
            snapshot_receiving: inner.snapshots.receiving(),
            halted: inner.halted.borrow().clone(),
            members,
        }
    }
}

/// With a log up to index 9, a member at index 7 is 2 entries behind, and one without any entry 10.
fn entries_behind(last_log_index: Option<u64>, matched_index: Option<u64>) -> u64 {
    let log_length = |last_index: Option<u64>| last_index.map_or(0, |index| index + 1);
    log_length(last_log_index).saturating_sub(log_length(matched_index))
}
