//! Regency's type configuration for openraft: log ids, votes, entries, members and proposal payloads.
//!
//! An *incarnation* is the id that a master's data directory gets when it is first used. A member of the cluster is a
//! node id together with its incarnation, so a master that has lost its directory is no longer a member.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};
use regency_state::Verdict;
use regency_types::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    /// The openraft configuration: opaque proposals, among members with an incarnation, with one leader
    /// per term.
    pub(crate) TypeConfig:
        D = EncodedProposal,
        R = ApplyResponse,
        NodeId = u64,
        Node = MemberInfo,
        Term = u64,
        LeaderId = LeaderId<u64, u64>,
);
pub(crate) type LogId = openraft::LogId<CommittedLeaderId<u64>>;
pub(crate) type Vote = openraft::Vote<LeaderId<u64, u64>>;
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type EntryPayload = openraft::EntryPayload<EncodedProposal, Membership>;
pub(crate) type Membership = openraft::Membership<u64, MemberInfo>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// Whether `agreed` is a majority of each set of voters. There are two sets during a membership change.
pub(crate) fn is_majority(voter_sets: &[BTreeSet<u64>], agreed: &BTreeSet<u64>) -> bool {
    voter_sets
        .iter()
        .all(|voters| voters.intersection(agreed).count() > voters.len() / 2)
}

/// A log id from its parts.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

/// A proposal in its stored form. Replication never looks inside.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EncodedProposal {
    // The derives exist because openraft requires them; nothing is ever encoded with them.
    #[serde(skip)]
    pub(crate) bytes: Bytes,
}

impl fmt::Debug for EncodedProposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "proposal of {} bytes", self.bytes.len())
    }
}

impl fmt::Display for EncodedProposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry, for its proposer. Empty for entries that are not proposals.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ApplyResponse {
    #[serde(skip)]
    pub(crate) verdict: Option<Verdict>,
}

/// The data about a member that is stored in the membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberInfo {
    pub(crate) incarnation: Incarnation,
    /// The `host:port` at which other masters reach it.
    pub(crate) raft: String,
    /// The `host:port` at which clients reach it.
    pub(crate) http: String,
    /// The `host:port` at which agents reach it.
    pub(crate) agent: String,
    pub(crate) hostname: String,
    /// Whether a learner is promoted automatically once it is stable.
    pub(crate) promote: bool,
}

impl Default for MemberInfo {
    fn default() -> Self {
        Self {
            incarnation: Incarnation(0),
            raft: String::new(),
            http: String::new(),
            agent: String::new(),
            hostname: String::new(),
            promote: false,
        }
    }
}

/// A member: a node id with the data directory that it stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Member {
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.node, self.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_both_sets_is_needed_while_voters_change() {
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>();
        let five = [set(&[1, 2, 3, 4, 5])];
        assert!(!is_majority(&five, &set(&[1, 2])));
        assert!(is_majority(&five, &set(&[1, 2, 3])));
        let joint = [set(&[1, 2, 3]), set(&[3, 4, 5])];
        assert!(!is_majority(&joint, &set(&[1, 2, 3])));
        assert!(is_majority(&joint, &set(&[2, 3, 4])));
        assert!(!is_majority(&[set(&[])], &set(&[1])));
    }
}
