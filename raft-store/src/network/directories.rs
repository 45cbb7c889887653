//! The data directory with which each other master was last seen, to tell a member that has lost its own from one that
//! is down or cut off.
//!
//! Calls count as well as responses: the master may listen at a new address, or may call once and then refuse to start.
//! Without TLS any caller can name any node, so this record only explains why a member does not replicate.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::{ClusterId, Incarnation, NodeId};

use crate::convert;
use crate::types::Member;

#[derive(Debug)]
struct SeenDirectory {
    incarnation: Incarnation,
    /// `None` if it belongs to no cluster, or was seen only in calls, which name none.
    cluster: Option<ClusterId>,
}

/// The directory that was last seen under each node id.
#[derive(Debug, Default)]
pub(crate) struct SeenDirectories(Mutex<BTreeMap<NodeId, SeenDirectory>>);

impl SeenDirectories {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, SeenDirectory>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note_call(&self, caller: Member) {
        let mut directories = self.lock();
        let is_known = directories
            .get(&caller.node)
            .is_some_and(|seen| seen.incarnation == caller.incarnation);
        if !is_known {
            let seen = SeenDirectory {
                incarnation: caller.incarnation,
                cluster: None,
            };
            directories.insert(caller.node, seen);
        }
    }

    /// Records the response to a probe of `node`, unless a master with another node id gave it.
    pub(crate) fn note_response(&self, node: NodeId, response: &proto::IdentifyResponse) {
        let responder = response.member.as_ref().map(convert::member_from_proto);
        if let Some(Ok(responder)) = responder
            && responder.node == node
        {
            let seen = SeenDirectory {
                incarnation: responder.incarnation,
                cluster: convert::cluster_from_proto(&response.cluster_id).ok(),
            };
            self.lock().insert(node, seen);
        }
    }

    /// Whether the node id of a member of `cluster` was last seen with another directory, or in another cluster. The
    /// latter follows `regency recover`, which keeps the incarnation.
    pub(crate) fn differs_from(&self, member: Member, cluster: Option<ClusterId>) -> bool {
        self.lock().get(&member.node).is_some_and(|seen| {
            let is_of_other_cluster = seen.cluster.is_some() && seen.cluster != cluster;
            seen.incarnation != member.incarnation || is_of_other_cluster
        })
    }

    /// Drops the entries of all non-members.
    pub(crate) fn retain(&self, is_member: impl Fn(NodeId) -> bool) {
        self.lock().retain(|node, _| is_member(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId(1);
    const MEMBER: Member = Member {
        node: NodeId(2),
        incarnation: Incarnation(22),
    };

    fn response(member: Member, cluster: ClusterId) -> proto::IdentifyResponse {
        proto::IdentifyResponse {
            member: Some(convert::member_to_proto(member)),
            cluster_id: convert::cluster_to_proto(cluster),
            ..Default::default()
        }
    }

    #[test]
    fn a_directory_differs_until_the_member_itself_is_seen_again() {
        let directories = SeenDirectories::default();
        let differs = || directories.differs_from(MEMBER, Some(CLUSTER));
        assert!(!differs());
        directories.note_call(Member {
            incarnation: Incarnation(23),
            ..MEMBER
        });
        assert!(differs());
        directories.note_call(MEMBER);
        assert!(!differs());

        directories.note_response(MEMBER.node, &response(MEMBER, ClusterId(2)));
        directories.note_call(MEMBER);
        assert!(differs(), "a call names no cluster");
        directories.note_response(MEMBER.node, &response(MEMBER, CLUSTER));
        assert!(!differs());

        let other_node = Member {
            node: NodeId(3),
            incarnation: Incarnation(33),
        };
        directories.note_response(MEMBER.node, &response(other_node, CLUSTER));
        assert!(
            !differs(),
            "a wrong address says nothing about the directory"
        );
    }
}
