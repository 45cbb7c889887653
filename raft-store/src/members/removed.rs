//! Detection by a master that it was removed from the cluster.
//!
//! The entry that removes a member need not reach that member; it just gets no more requests. So a member without
//! leader contact queries its peers for the committed membership, and accepts one that is newer than its own and
//! excludes it. A master with an empty directory queries too: with the node id of a removed member it will never be
//! admitted, and must not wait for that.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::{ClusterId, Incarnation, NodeId};

use crate::consensus::Consensus;
use crate::convert;
use crate::network::identify;
use crate::types::Member;

/// Interval between the queries of a master without leader contact.
const QUERY_INTERVAL: Duration = Duration::from_millis(500);
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason that a master is excluded from the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exclusion {
    /// It was a member and was removed.
    Left {
        /// Index of a committed membership without it.
        index: u64,
    },
    /// It never was a member, and cannot be added: its node id belonged to a removed member.
    IdUsed {
        /// The cluster that reports this.
        cluster: ClusterId,
        /// The data directory that the node id stood for.
        known: Incarnation,
    },
}

/// This master's knowledge of its own membership.
#[derive(Debug, Clone, Copy)]
struct OwnMembership {
    member: Member,
    /// `None` until this master has joined a cluster.
    cluster: Option<ClusterId>,
    /// Index of the newest membership in its log; none when it has none.
    index: Option<u64>,
}

impl Consensus {
    /// Waits until this master learns that it was removed, or that its node id cannot be used. Never completes
    /// otherwise.
    pub async fn wait_for_exclusion(&self) -> Exclusion {
        let mut tick = tokio::time::interval(QUERY_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            let has_leader = self
                .last_leader_contact()
                .is_some_and(|age| age < self.timing().election_max * 2);
            if has_leader {
                continue;
            }
            if let Some(exclusion) = self.query_exclusion().await {
                return exclusion;
            }
        }
    }

    /// This master's membership, and the addresses of all other members and configured peers. `None` while it leads.
    fn own_membership_and_peers(&self) -> Option<(OwnMembership, BTreeSet<String>)> {
        let server = self.raft().server_metrics();
        let server = server.borrow_watched();
        if server.state == ServerState::Leader {
            return None;
        }
        let own = OwnMembership {
            member: self.member(),
            cluster: self.cluster_id(),
            index: server
                .membership_config
                .log_id()
                .as_ref()
                .map(|at| at.index),
        };
        let nodes = server.membership_config.membership().nodes();
        let member_addresses = nodes
            .filter(|(node, _)| **node != own.member.node.0)
            .map(|(node, info)| self.peers().raft_address(NodeId(*node), info));
        let configured = self.peers().configured();
        let configured = configured
            .filter(|peer| peer.id != own.member.node)
            .map(|peer| peer.raft.clone());
        let addresses = member_addresses.chain(configured).collect();
        Some((own, addresses))
    }

    /// Queries all peers concurrently, and returns the first exclusion that one of them reports.
    async fn query_exclusion(&self) -> Option<Exclusion> {
        let (own, addresses) = self.own_membership_and_peers()?;
        let mut responses: FuturesUnordered<_> = addresses
            .iter()
            .map(|address| identify(self.peers(), own.member, address, IDENTIFY_TIMEOUT))
            .collect();
        while let Some(response) = responses.next().await {
            let exclusion = response
                .ok()
                .and_then(|response| exclusion_in_response(own, &response));
            if exclusion.is_some() {
                return exclusion;
            }
        }
        None
    }
}

/// Returns the exclusion that a peer's response implies: a newer membership of the same cluster without this master,
/// or, for a master without a cluster, that its node id is used up.
fn exclusion_in_response(
    own: OwnMembership,
    response: &proto::IdentifyResponse,
) -> Option<Exclusion> {
    let cluster = convert::cluster_from_proto(&response.cluster_id).ok()?;
    let members = |members: &[proto::Member]| -> Vec<Member> {
        let members = members.iter().map(convert::member_from_proto);
        members.filter_map(Result::ok).collect()
    };
    match own.cluster {
        None => {
            let removed_members = members(&response.former_members);
            let predecessor = removed_members
                .iter()
                .find(|predecessor| predecessor.node == own.member.node)?;
            Some(Exclusion::IdUsed {
                cluster,
                known: predecessor.incarnation,
            })
        }
        Some(ours) => {
            // A peer that knows no committed membership sends an empty list, which proves nothing.
            let is_removed = ours == cluster
                && response.membership_index > own.index?
                && !response.members.is_empty()
                && !members(&response.members).contains(&own.member);
            is_removed.then_some(Exclusion::Left {
                index: response.membership_index,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node: u64, incarnation: u128) -> Member {
        Member {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
        }
    }

    fn answer(cluster: u128, index: u64, members: &[Member]) -> proto::IdentifyResponse {
        proto::IdentifyResponse {
            cluster_id: convert::cluster_to_proto(ClusterId(cluster)),
            membership_index: index,
            members: members
                .iter()
                .copied()
                .map(convert::member_to_proto)
                .collect(),
            ..Default::default()
        }
    }

    #[test]
    fn only_a_newer_membership_of_the_same_cluster_removes_us() {
        let own = OwnMembership {
            member: member(2, 22),
            cluster: Some(ClusterId(9)),
            index: Some(50),
        };
        let others = [member(1, 11), member(3, 33)];
        let with_us = [member(1, 11), member(2, 22)];
        let with_our_number = [member(1, 11), member(2, 23)];
        let is_removed = |response| exclusion_in_response(own, &response).is_some();
        assert_eq!(
            exclusion_in_response(own, &answer(9, 51, &others)),
            Some(Exclusion::Left { index: 51 })
        );
        assert!(is_removed(answer(9, 51, &with_our_number)));
        assert!(!is_removed(answer(9, 51, &with_us)));
        // What we know ourselves may be newer: we may just have been added.
        assert!(!is_removed(answer(9, 50, &others)));
        assert!(!is_removed(answer(8, 51, &others)));
        // A master that knows no members yet.
        assert!(!is_removed(answer(9, 51, &[])));
        assert!(!is_removed(proto::IdentifyResponse::default()));
    }

    #[test]
    fn a_master_without_a_cluster_learns_that_its_node_id_was_used() {
        let own = OwnMembership {
            member: member(2, 22),
            cluster: None,
            index: None,
        };
        let mut of_cluster = answer(9, 51, &[member(1, 11), member(2, 21)]);
        // The node id belongs to a current member: its replacement may still have to be requested.
        assert_eq!(exclusion_in_response(own, &of_cluster), None);
        of_cluster.former_members = vec![convert::member_to_proto(member(3, 33))];
        assert_eq!(exclusion_in_response(own, &of_cluster), None);
        of_cluster.former_members = vec![convert::member_to_proto(member(2, 20))];
        let used = Exclusion::IdUsed {
            cluster: ClusterId(9),
            known: Incarnation(20),
        };
        assert_eq!(exclusion_in_response(own, &of_cluster), Some(used));
    }
}
