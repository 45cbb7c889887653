//! Admission of RPCs between masters: checks of cluster id, node ids, incarnations and TLS certificates.
//!
//! Each call except `identify` carries an *envelope* that names its cluster, its sender and its target. A master is
//! named by its node id and its *incarnation*, the unique id of its data directory, so that one with a new disk is not
//! taken for the old one.

use std::io;
use std::path::Path;
use std::sync::Arc;

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_tls::Transport;
use regency_types::{ClusterId, NodeId};
use tokio::sync::watch;
use tonic::Status;

use super::logged_rejections::LoggedRejections;
use crate::convert::{self, ConvertError};
use crate::data_dir::identity::{self, Identity, IdentityError, io_error};
use crate::metrics;
use crate::removed_members::RemovedMembers;
use crate::state::AppliedState;
use crate::types::{Member, Membership};

/// Stands in the log for a caller whose node id is not known.
const UNKNOWN_PEER: NodeId = NodeId(0);

/// The reason that a call from another master is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerRejection {
    #[error("the call is malformed: {0}")]
    Malformed(#[from] ConvertError),
    #[error(
        "the call is for node {expected}, this is node {own}; check the addresses of the peers"
    )]
    OtherNode { expected: NodeId, own: NodeId },
    #[error("the call is of cluster {theirs}, this master belongs to cluster {own}")]
    OtherCluster { theirs: ClusterId, own: ClusterId },
    #[error(
        "the cluster knows node {node} by another data directory ({expected}) than this one ({own}): \
         this master is not that member, it may have lost its disk; to let it rejoin, remove node \
         {node} from the cluster and add this master as a new one, with a node id never used before"
    )]
    OtherDirectory {
        node: NodeId,
        expected: regency_types::Incarnation,
        own: regency_types::Incarnation,
    },
    #[error(
        "node {node} calls with another data directory ({theirs}) than the one this cluster knows \
         ({known}): it may have lost its disk; remove it from the cluster and add it as a new master"
    )]
    OtherSender {
        node: NodeId,
        theirs: regency_types::Incarnation,
        known: regency_types::Incarnation,
    },
    #[error(
        "node {node} was removed from this cluster (its data directory was {known}), and its id is \
         never used again: a new master needs a node id never used before and an empty directory"
    )]
    Removed {
        node: NodeId,
        known: regency_types::Incarnation,
    },
    #[error(
        "the call is in the name of node {0}, but was not made with the certificate of that master"
    )]
    OtherCertificate(NodeId),
    #[error("this master cannot join the cluster: {0}")]
    Join(#[source] IdentityError),
}

impl PeerRejection {
    const fn reason(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "malformed",
            Self::OtherNode { .. } | Self::OtherDirectory { .. } => "target",
            Self::OtherCluster { .. } | Self::Join(_) => "cluster",
            Self::OtherSender { .. } | Self::OtherCertificate(_) => "sender",
            Self::Removed { .. } => "removed",
        }
    }
}

/// Checks incoming envelopes and makes outgoing ones.
#[derive(Debug)]
pub(crate) struct PeerGate {
    identity: Arc<Identity>,
    states: watch::Receiver<Arc<AppliedState>>,
    logged_rejections: LoggedRejections,
}

impl PeerGate {
    pub(crate) fn new(identity: Arc<Identity>, states: watch::Receiver<Arc<AppliedState>>) -> Self {
        Self {
            identity,
            states,
            logged_rejections: LoggedRejections::default(),
        }
    }

    /// Returns the members removed from the cluster, as far as this master has applied the log.
    pub(crate) fn removed_members(&self) -> RemovedMembers {
        self.states.borrow().removed_members.clone()
    }

    /// Index of the last entry that this master applied.
    pub(crate) fn applied_index(&self) -> u64 {
        self.states.borrow().index
    }

    pub(crate) fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// The envelope of a call to `target`; `None` while this master belongs to no cluster.
    pub(crate) fn envelope(&self, target: Member) -> Option<proto::Envelope> {
        Some(proto::Envelope {
            cluster_id: convert::cluster_to_proto(self.identity.cluster()?),
            sender: Some(convert::member_to_proto(self.identity.member())),
            target: Some(convert::member_to_proto(target)),
        })
    }

    /// Refuses a call with TLS whose sender is not the master in its certificate. A call without TLS passes: where TLS
    /// is required, the listener has refused it already.
    pub(crate) fn authenticate(
        &self,
        transport: &Transport,
        sender: Option<&proto::Member>,
    ) -> Result<(), Status> {
        let (Transport::Tls(identity), Some(sender)) = (transport, sender) else {
            return Ok(());
        };
        let certified_node = match identity {
            Some(regency_tls::Identity::Master(node)) if *node == sender.node_id => return Ok(()),
            Some(regency_tls::Identity::Master(node)) => NodeId(*node),
            _ => UNKNOWN_PEER,
        };
        let rejection = PeerRejection::OtherCertificate(NodeId(sender.node_id));
        self.report_rejection(certified_node, &rejection);
        Err(Status::permission_denied(rejection.to_string()))
    }

    /// Admits a call, or returns the reason for rejecting it. A master without a cluster durably joins that of the
    /// first call really addressed to it, before responding.
    pub(crate) async fn admit(
        &self,
        transport: &Transport,
        envelope: Option<&proto::Envelope>,
        membership: &Membership,
    ) -> Result<Member, Status> {
        let sender = envelope.and_then(|envelope| envelope.sender.as_ref());
        self.authenticate(transport, sender)?;
        match self.check_and_join(envelope, membership).await {
            Ok(sender) => Ok(sender),
            Err(rejection) => {
                let sender = sender.map_or(UNKNOWN_PEER, |sender| NodeId(sender.node_id));
                self.report_rejection(sender, &rejection);
                Err(Status::failed_precondition(rejection.to_string()))
            }
        }
    }

    async fn check_and_join(
        &self,
        envelope: Option<&proto::Envelope>,
        membership: &Membership,
    ) -> Result<Member, PeerRejection> {
        let envelope = envelope.ok_or(ConvertError::Missing("envelope"))?;
        let theirs = convert::cluster_from_proto(&envelope.cluster_id)?;
        let member = |member: Option<&proto::Member>, field| {
            convert::member_from_proto(member.ok_or(ConvertError::Missing(field))?)
        };
        let sender = member(envelope.sender.as_ref(), "sender")?;
        let target = member(envelope.target.as_ref(), "target")?;
        let own = self.identity.member();
        if target.node != own.node {
            return Err(PeerRejection::OtherNode {
                expected: target.node,
                own: own.node,
            });
        }
        if let Some(cluster) = self.identity.cluster().filter(|own| *own != theirs) {
            return Err(PeerRejection::OtherCluster {
                theirs,
                own: cluster,
            });
        }
        if target.incarnation != own.incarnation {
            return Err(PeerRejection::OtherDirectory {
                node: own.node,
                expected: target.incarnation,
                own: own.incarnation,
            });
        }
        if let Some(known) = self.removed_members().get(sender.node) {
            return Err(PeerRejection::Removed {
                node: sender.node,
                known,
            });
        }
        if let Some(known) = membership
            .get_node(&sender.node.0)
            .filter(|known| known.incarnation != sender.incarnation)
        {
            return Err(PeerRejection::OtherSender {
                node: sender.node,
                theirs: sender.incarnation,
                known: known.incarnation,
            });
        }
        if self.identity.cluster().is_none() {
            self.join_cluster(theirs)
                .await
                .map_err(PeerRejection::Join)?;
        }
        Ok(sender)
    }

    /// Durably records that this master belongs to `cluster`.
    async fn join_cluster(&self, cluster: ClusterId) -> Result<(), IdentityError> {
        let identity = Arc::clone(&self.identity);
        let outcome = regency_runtime::spawn_blocking(move || identity.join(cluster)).await;
        outcome.unwrap_or_else(|task_error| {
            let to_identity_error = io_error("note the cluster in", Path::new(identity::FILE));
            Err(to_identity_error(io::Error::other(task_error)))
        })?;
        Ok(())
    }

    fn report_rejection(&self, peer: NodeId, rejection: &PeerRejection) {
        let reason = rejection.reason();
        metrics::refused_peer(reason);
        let is_new = self.logged_rejections.insert(peer, reason);
        if is_new {
            tracing::warn!(peer = %peer, reason, "{rejection}");
        }
    }

    /// Logs once that a peer rejects this master, with the peer's message.
    pub(crate) fn log_rejection_by(&self, peer: NodeId, message: &str) {
        let is_new = self.logged_rejections.insert(peer, "refused_by");
        if is_new {
            tracing::warn!(peer = %peer, "rejected by peer: {message}");
        }
    }
}
