//! The search for masters of other clusters at the addresses of `--peers`.

use std::time::Duration;

use regency_types::ClusterId;

use super::handle::Consensus;
use crate::convert;
use crate::network::{ProcessReport, identify};

const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// A configured peer that belongs to another cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignPeer {
    /// Its Raft address.
    pub address: String,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Whether it leads that cluster.
    pub serves: bool,
    /// The peer's process report; empty if its release sends none.
    pub report: ProcessReport,
}

impl Consensus {
    /// Queries the configured peers that do not respond as members, and returns those of other clusters.
    pub async fn foreign_peers(&self) -> Vec<ForeignPeer> {
        let Some(own_cluster) = self.cluster_id() else {
            return Vec::new();
        };
        let mut queries = Vec::new();
        for peer in self.peers().configured() {
            if peer.id != self.node() && self.process_report(peer.id).is_none() {
                queries.push(self.foreign_peer(&peer.raft, own_cluster));
            }
        }
        let peers = futures::future::join_all(queries).await;
        peers.into_iter().flatten().collect()
    }

    /// A peer that is down, or has no cluster yet, is not foreign.
    async fn foreign_peer(&self, address: &str, own_cluster: ClusterId) -> Option<ForeignPeer> {
        let response = identify(self.peers(), self.member(), address, IDENTIFY_TIMEOUT)
            .await
            .ok()?;
        let cluster = convert::cluster_from_proto(&response.cluster_id).ok()?;
        if cluster == own_cluster {
            return None;
        }
        Some(ForeignPeer {
            address: address.to_owned(),
            cluster,
            serves: response.serves.unwrap_or_default(),
            report: ProcessReport::from_response(&response).unwrap_or_default(),
        })
    }
}
