//! A startup check that the data directory belongs to the same cluster as the configured peers.
//!
//! A mistyped path, or a peer list copied from another cluster, gives a master of one cluster the peers of another.
//! That does no harm, since every call names its cluster, but the master would wait for ever and only its log would say
//! why. So a master that belongs to a cluster queries its peers at startup, and refuses to run if most of them belong
//! to another. A single foreign peer is no reason: that peer is the misplaced one.
//!
//! The same query exchanges *high-water marks*: the highest term and index that each master's disk is known to have held.
//! A master that now has less than its mark was rolled back, for example to an older copy of its disk.

use std::time::Duration;

use regency_types::ClusterId;

use crate::convert;
use crate::data_dir::identity::{Identity, IdentityError};
use crate::network::{Peers, identify};
use crate::types::Member;

/// Timeout of the request for a peer's identity. Peers that are down refuse immediately, so only silent ones use it up.
const IDENTIFY_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks the peers for their cluster and for their high-water mark of this master's log.
///
/// # Errors
/// [`IdentityError::OtherCluster`] when a majority of the configured masters belongs to one cluster and this directory
/// to another.
pub(crate) async fn check(identity: &Identity, peers: &Peers) -> Result<(), IdentityError> {
    let own = identity.member();
    let Some(found) = identity.cluster() else {
        return Ok(());
    };
    let clusters = query_peer_clusters(own, peers).await;
    if peers.high_water.own_rollback().is_some() {
        // The responses have just revealed a rollback. The query is repeated only to inform the peers of it.
        query_peer_clusters(own, peers).await;
    }
    match majority(&clusters, peers.configured().count()) {
        Some(expected) if expected != found => Err(IdentityError::OtherCluster { found, expected }),
        Some(_) | None => Ok(()),
    }
}

async fn query_peer_clusters(own: Member, peers: &Peers) -> Vec<ClusterId> {
    let others = peers.configured().filter(|peer| peer.id != own.node);
    let responses = futures::future::join_all(others.map(|peer| async move {
        let response = identify(peers, own, &peer.raft, IDENTIFY_TIMEOUT)
            .await
            .ok()?;
        peers.high_water.merge_marks_from(&response);
        convert::cluster_from_proto(&response.cluster_id).ok()
    }))
    .await;
    responses.into_iter().flatten().collect()
}

/// The cluster that more than half of `n_masters` belong to.
fn majority(clusters: &[ClusterId], n_masters: usize) -> Option<ClusterId> {
    let count = |candidate: &ClusterId| {
        clusters
            .iter()
            .filter(|cluster| *cluster == candidate)
            .count()
    };
    clusters
        .iter()
        .copied()
        .find(|cluster| count(cluster) * 2 > n_masters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_all_masters_decides() {
        let a = ClusterId(1);
        let b = ClusterId(2);
        assert_eq!(majority(&[b, b], 3), Some(b));
        assert_eq!(majority(&[a, b], 3), None);
        assert_eq!(majority(&[b], 3), None);
        assert_eq!(majority(&[b, b], 5), None);
        assert_eq!(majority(&[], 1), None);
    }
}
