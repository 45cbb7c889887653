//! Problems of masters whose `--peers` belong to other clusters.
//!
//! The *ancestors* of a cluster are the clusters from whose backups it was restored.
//! A *notice* is a pair of a kind and a text in the process report that a master sends to other masters.

use regency_api::problems::{Problem, ProblemArea};
use regency_raft_store::{ForeignPeer, ProcessReport};
use regency_types::{ClusterId, NodeId};

use super::problem;

/// The kind of the notice with the ids of the clusters from which a master's cluster was restored.
const ANCESTORS_NOTICE: &str = "ancestors";
/// The kind of the notice about clusters of the same origin that compete for agents. It makes the cluster unhealthy.
pub(super) const SAME_ORIGIN_PEERS_NOTICE: &str = "relative-peers";
/// The kind of the notice about all other foreign peers.
pub(super) const FOREIGN_PEERS_NOTICE: &str = "foreign-peers";

pub(super) fn ancestors_notice(ancestors: &[ClusterId]) -> (&'static str, String) {
    let ids: Vec<_> = ancestors.iter().map(ToString::to_string).collect();
    (ANCESTORS_NOTICE, ids.join(","))
}

/// The notices of a master of cluster `own_cluster` that has found these peers.
pub(super) fn notices(
    own_cluster: ClusterId,
    ancestors: &[ClusterId],
    peers: &[ForeignPeer],
) -> Vec<(&'static str, String)> {
    let (competitors, others): (Vec<_>, Vec<_>) = peers
        .iter()
        .partition(|peer| competes_for_agents(peer, own_cluster, ancestors));
    let mut notices = Vec::new();
    if !competitors.is_empty() {
        let text = format!(
            "its --peers include separate clusters with the same origin as its cluster {own_cluster}: {}; each takes \
             agents and runs the same apps and jobs; a backup is restored on one master only",
            describe(&competitors)
        );
        notices.push((SAME_ORIGIN_PEERS_NOTICE, text));
    }
    if !others.is_empty() {
        let text = format!(
            "its --peers include masters of another cluster: {}; correct --peers, or stop them",
            describe(&others)
        );
        notices.push((FOREIGN_PEERS_NOTICE, text));
    }
    notices
}

/// Whether the peer's cluster is an ancestor that still serves, or descends from `own_cluster` or one of its ancestors.
fn competes_for_agents(
    peer: &ForeignPeer,
    own_cluster: ClusterId,
    ancestors: &[ClusterId],
) -> bool {
    if ancestors.contains(&peer.cluster) {
        // A master that a recovery left behind does no harm without a majority.
        return peer.serves;
    }
    let peer_ancestors = peer
        .report
        .notices
        .get(ANCESTORS_NOTICE)
        .map_or("", String::as_str);
    let peer_descends_from = |id: &ClusterId| peer_ancestors.contains(&id.to_string());
    ancestors.iter().any(peer_descends_from) || peer_descends_from(&own_cluster)
}

fn describe(peers: &[&ForeignPeer]) -> String {
    let descriptions = peers
        .iter()
        .map(|peer| format!("{} (cluster {})", peer.address, peer.cluster));
    descriptions.collect::<Vec<_>>().join(", ")
}

/// The problem of a master whose report has a notice of this kind.
pub(super) fn problem_from_notice(
    node: NodeId,
    report: &ProcessReport,
    kind: &str,
) -> Option<Problem> {
    let subject = format!("master {node}");
    let message = format!("{subject}: {}", report.notices.get(kind)?);
    Some(problem(
        ProblemArea::Masters,
        "foreign-peer",
        subject,
        message,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_foreign_peer_is_reported_and_relatives_are_recognized() {
        for (case, cluster, ancestor, serves, expected) in [
            ("sibling", 3, Some(1), false, SAME_ORIGIN_PEERS_NOTICE),
            ("child", 3, Some(2), true, SAME_ORIGIN_PEERS_NOTICE),
            (
                "parent that serves",
                1,
                None,
                true,
                SAME_ORIGIN_PEERS_NOTICE,
            ),
            ("rest of the parent", 1, None, false, FOREIGN_PEERS_NOTICE),
            ("unrelated", 3, Some(4), true, FOREIGN_PEERS_NOTICE),
        ] {
            let (kind, text) = ancestors_notice(ancestor.map(ClusterId).as_slice());
            let peer = ForeignPeer {
                address: "m2:5060".to_owned(),
                cluster: ClusterId(cluster),
                serves,
                report: ProcessReport {
                    notices: [(kind.to_owned(), text)].into(),
                    ..ProcessReport::default()
                },
            };
            let found = notices(ClusterId(2), &[ClusterId(1)], &[peer]);
            assert_eq!(found.len(), 1, "{case}");
            assert_eq!(found[0].0, expected, "{case}");
            assert!(found[0].1.contains("m2:5060"), "{case}");
        }
    }
}
