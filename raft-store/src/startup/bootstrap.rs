//! Cluster bootstrap: forming a new cluster, or finding the one that a master belongs to.
//!
//! Masters form a cluster only if they are configured to, none of them belongs to one, and all of them respond. The
//! lowest node id then generates the cluster id and writes the first membership, with every incarnation. The others
//! join the cluster of the first call that names their incarnation. So an empty directory can never form a second
//! cluster beside a live one, and a wiped master never returns as the same member.
//!
//! An *incarnation* is the identity of a data directory. A *wiped* master, whose directory was emptied, has a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError};
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_runtime::{Backoff, IdGenerator};
use regency_types::NodeId;

use crate::config::PeerSpec;
use crate::convert;
use crate::data_dir::identity::Identity;
use crate::leader::{PeerStatus, PeerStatuses};
use crate::network::{Peers, RequestError, identify};
use crate::state::Raft;
use crate::types::{Member, MemberInfo};

/// Timeout of the request for a peer's identity.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// The task that finds or forms this master's cluster.
pub(crate) struct Bootstrap {
    pub(crate) identity: Arc<Identity>,
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) peer_statuses: Arc<PeerStatuses>,
    pub(crate) own: MemberInfo,
    pub(crate) id_generator: Arc<dyn IdGenerator>,
    /// Whether this master may form a new cluster (`--bootstrap`).
    pub(crate) may_form_cluster: bool,
}

/// The reason that a cluster cannot be formed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
enum BootstrapBlocker {
    /// A peer did not respond.
    Silent(NodeId, String),
    /// A peer already belongs to a cluster, which must add this master or call it.
    AlreadyInCluster(NodeId, String),
    /// A peer's identity does not match the peer list.
    WrongIdentity(NodeId, String),
    /// A peer's response is invalid. With this master's own id: it could not store the cluster id or the membership.
    InvalidResponse(NodeId, String),
}

impl std::fmt::Display for BootstrapBlocker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Silent(node, reason) => write!(f, "node {node} does not answer: {reason}"),
            Self::AlreadyInCluster(node, cluster) => write!(
                f,
                "node {node} belongs to cluster {cluster} already, which must call or add this \
                 master"
            ),
            Self::WrongIdentity(node, responder) => {
                write!(f, "the address of node {node} is answered by {responder}")
            }
            Self::InvalidResponse(node, reason) => {
                write!(f, "node {node} gives a bad answer: {reason}")
            }
        }
    }
}

impl Bootstrap {
    /// Runs until this master has formed or joined a cluster.
    pub(crate) async fn run(self) {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        let mut logged_blocker: Option<BootstrapBlocker> = None;
        let mut cluster = self.identity.watch_cluster();
        if self.identity.cluster().is_none() {
            self.log_reason_for_waiting();
        }
        loop {
            // An error means that the Raft core has stopped, so there is nothing left to initialize.
            let initialized = self.raft.is_initialized().await.unwrap_or(true);
            if initialized && self.identity.cluster().is_some() {
                return;
            }
            if !self.may_form_cluster || !self.has_lowest_node_id() {
                // Wait for the first Raft request from a cluster's leader. This master's Raft server then stores the
                // cluster id, and the membership arrives with the replicated log.
                if self.identity.cluster().is_some() || cluster.changed().await.is_err() {
                    return;
                }
                continue;
            }
            match self.try_form_cluster().await {
                Ok(()) => return,
                Err(blocker) => {
                    if logged_blocker.as_ref() != Some(&blocker) {
                        tracing::info!("cannot bootstrap cluster yet: {blocker}");
                        logged_blocker = Some(blocker);
                    }
                }
            }
            tokio::select! {
                () = backoff.wait() => {}
                // Another cluster may have called in the meantime.
                _ = cluster.changed() => {}
            }
        }
    }

    /// Logs why this master waits for another one to form the cluster, if it has to.
    fn log_reason_for_waiting(&self) {
        let node = self.identity.member().node;
        let incarnation = self.identity.member().incarnation;
        if !self.may_form_cluster {
            tracing::info!(
                %node,
                %incarnation,
                "not in a cluster; waiting to be added with 'regency members add', or for --bootstrap on all \
                 masters if this is a new cluster"
            );
        } else if !self.has_lowest_node_id() {
            tracing::info!(
                %node,
                %incarnation,
                "not in a cluster; waiting for the master with the lowest id in --peers to form it, which needs \
                 --bootstrap, too"
            );
        }
    }

    fn has_lowest_node_id(&self) -> bool {
        let own = self.identity.member().node;
        self.peers.configured().all(|peer| peer.id >= own)
    }

    /// Forms the cluster if all peers respond and none belongs to a cluster yet.
    async fn try_form_cluster(&self) -> Result<(), BootstrapBlocker> {
        let own = self.identity.member();
        let mut members = BTreeMap::from([(own.node.0, self.own.clone())]);
        let others = self.peers.configured().filter(|peer| peer.id != own.node);
        let responses = futures::future::join_all(others.map(|peer| async move {
            let response = identify(&self.peers, own, &peer.raft, IDENTIFY_TIMEOUT).await;
            (peer, response)
        }))
        .await;
        // Do not stop at a silent peer: a later one may belong to a cluster, which is the more important blocker.
        let mut blocker = None;
        for (peer, response) in responses {
            if let Ok(response) = &response {
                // The first leader chooses the feature level from these statuses.
                self.peer_statuses
                    .note_status(peer.id, PeerStatus::from_response(response));
            }
            match member_info_from_response(peer, own, response) {
                Ok(info) => {
                    members.insert(peer.id.0, info);
                }
                Err(BootstrapBlocker::AlreadyInCluster(node, peer_cluster)) => {
                    // This master's earlier bootstrap may have been interrupted after others had joined.
                    let own_cluster = self.identity.cluster().map(|cluster| cluster.to_string());
                    if own_cluster.as_ref() == Some(&peer_cluster) {
                        return Ok(());
                    }
                    return Err(BootstrapBlocker::AlreadyInCluster(node, peer_cluster));
                }
                Err(other) => blocker = blocker.or(Some(other)),
            }
        }
        if let Some(blocker) = blocker {
            return Err(blocker);
        }

        self.initialize_cluster(members).await
    }

    /// Stores the cluster id in the data directory, and then writes the first membership.
    async fn initialize_cluster(
        &self,
        members: BTreeMap<u64, MemberInfo>,
    ) -> Result<(), BootstrapBlocker> {
        let own_node = self.identity.member().node;
        let own_failure = |reason: String| BootstrapBlocker::InvalidResponse(own_node, reason);
        let identity = Arc::clone(&self.identity);
        let cluster = match self.identity.cluster() {
            Some(existing) => existing,
            None => self.id_generator.cluster_id(),
        };
        let joined = regency_runtime::spawn_blocking(move || identity.join(cluster)).await;
        let stored = joined.map_err(|error| own_failure(error.to_string()))?;
        stored.map_err(|error| own_failure(error.to_string()))?;
        let n_members = members.len();
        match self.raft.initialize(members).await {
            Ok(()) => {
                tracing::info!(cluster_id = %cluster, n_members, "bootstrapped cluster");
                Ok(())
            }
            // The core was initialized concurrently, so the cluster exists.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(own_failure(error.to_string())),
        }
    }
}

/// Returns a peer's record for the first membership, if it is the expected node and belongs to no cluster.
fn member_info_from_response(
    peer: &PeerSpec,
    own: Member,
    response: Result<proto::IdentifyResponse, RequestError>,
) -> Result<MemberInfo, BootstrapBlocker> {
    let response =
        response.map_err(|error| BootstrapBlocker::Silent(peer.id, error.to_string()))?;
    let invalid = |error: convert::ConvertError| {
        BootstrapBlocker::InvalidResponse(peer.id, error.to_string())
    };
    let member = response
        .member
        .as_ref()
        .ok_or(convert::ConvertError::Missing("member"))
        .and_then(convert::member_from_proto)
        .map_err(invalid)?;
    let is_this_master_or_its_copy = member.incarnation == own.incarnation;
    if member.node != peer.id || is_this_master_or_its_copy {
        return Err(BootstrapBlocker::WrongIdentity(
            peer.id,
            format!("node {member}"),
        ));
    }
    if !response.cluster_id.is_empty() {
        let cluster = convert::cluster_from_proto(&response.cluster_id).map_err(invalid)?;
        return Err(BootstrapBlocker::AlreadyInCluster(
            peer.id,
            cluster.to_string(),
        ));
    }
    Ok(MemberInfo {
        incarnation: member.incarnation,
        raft: peer.raft.clone(),
        http: peer.http.clone(),
        agent: peer.agent.clone(),
        hostname: response.hostname,
        promote: false,
    })
}

#[cfg(test)]
mod tests {
    use regency_types::{ClusterId, Incarnation};

    use super::*;

    fn peer() -> PeerSpec {
        PeerSpec {
            id: NodeId(2),
            raft: "r:1".into(),
            http: "h:1".into(),
            agent: "a:1".into(),
        }
    }

    fn own() -> Member {
        Member {
            node: NodeId(1),
            incarnation: Incarnation(11),
        }
    }

    fn answer(node: u64, incarnation: u128, cluster: Option<ClusterId>) -> proto::IdentifyResponse {
        proto::IdentifyResponse {
            member: Some(convert::member_to_proto(Member {
                node: NodeId(node),
                incarnation: Incarnation(incarnation),
            })),
            cluster_id: cluster.map(convert::cluster_to_proto).unwrap_or_default(),
            hostname: "two".into(),
            ..Default::default()
        }
    }

    #[test]
    fn only_a_peer_without_a_cluster_that_is_who_it_should_be_counts() {
        let good =
            member_info_from_response(&peer(), own(), Ok(answer(2, 22, None))).expect("good");
        assert_eq!(good.incarnation, Incarnation(22));
        assert_eq!(good.hostname, "two");
        let check =
            |response| member_info_from_response(&peer(), own(), response).expect_err("not yet");
        assert!(matches!(
            check(Err(RequestError::Timeout(IDENTIFY_TIMEOUT))),
            BootstrapBlocker::Silent(..)
        ));
        assert!(matches!(
            check(Ok(answer(3, 22, None))),
            BootstrapBlocker::WrongIdentity(..)
        ));
        // Our own address in place of the peer's.
        assert!(matches!(
            check(Ok(answer(2, 11, None))),
            BootstrapBlocker::WrongIdentity(..)
        ));
        assert!(matches!(
            check(Ok(answer(2, 22, Some(ClusterId(9))))),
            BootstrapBlocker::AlreadyInCluster(..)
        ));
        assert!(matches!(
            check(Ok(proto::IdentifyResponse::default())),
            BootstrapBlocker::InvalidResponse(..)
        ));
    }
}
