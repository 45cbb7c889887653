//! Choice of the voter to which a leader transfers leadership.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_types::NodeId;

use super::peer_status::PeerStatuses;
use crate::adaptive_timing::AdaptiveTiming;
use crate::network::Peers;
use crate::state::Raft;
use crate::timing::Timing;

/// A voter besides this master.
#[derive(Debug, Clone, Copy)]
struct TransferCandidate {
    node: NodeId,
    /// Time since the candidate's last response.
    silent_for: Duration,
    has_disk_space: bool,
    has_descriptors: bool,
    /// The last entry that is durable there.
    index: u64,
}

/// The voter to transfer leadership to; as leader only. `None` if no voter responds and makes progress: a leader that
/// transfers to another one accepts no writes and sends no heartbeats until the next election.
pub(crate) fn transfer_target(
    raft: &Raft,
    peers: &Peers,
    peer_statuses: &PeerStatuses,
    timing: &AdaptiveTiming,
) -> Option<NodeId> {
    let own = peer_statuses.own();
    let metrics = raft.metrics().borrow_watched().clone();
    let replication = metrics.replication.as_ref()?;
    let heartbeat = metrics.heartbeat.as_ref()?;
    let membership = metrics.membership_config.membership();
    let others = membership
        .voter_ids()
        .filter(|voter| *voter != own.0 && !peers.progress.is_stalled(NodeId(*voter), timing));
    let candidates = others.filter_map(|voter| {
        let last_response = (*heartbeat.get(&voter)?)?;
        Some(TransferCandidate {
            node: NodeId(voter),
            silent_for: last_response.elapsed(),
            has_disk_space: peer_statuses.has_disk_space(NodeId(voter)),
            has_descriptors: !peer_statuses.lacks_descriptors(NodeId(voter)),
            index: replication.get(&voter)?.as_ref()?.index,
        })
    });
    best(candidates, &timing.in_force())
}

/// Whether a follower has entries on its disk that this leader has not. The library's progress of replication
/// includes the leader (`update_local_progress` in openraft's `src/engine/handler/replication_handler/mod.rs`).
pub(super) fn has_follower_ahead(raft: &Raft) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.replication.as_ref().is_some_and(|durable| {
        let own = durable.get(&metrics.id).copied().flatten();
        durable.values().any(|other| *other > own)
    })
}

/// Picks the best candidate: responsive ones first, then those with free disk space and descriptors, then the one with the longest log.
fn best(candidates: impl Iterator<Item = TransferCandidate>, timing: &Timing) -> Option<NodeId> {
    let alive = candidates.filter(|candidate| candidate.silent_for <= timing.member_silence_max());
    alive
        .max_by_key(|candidate| {
            // This limit is stricter: one election timeout, whereas a member counts as alive for at least three.
            let is_responsive = candidate.silent_for <= timing.leader_silence_max();
            (
                is_responsive,
                candidate.has_disk_space,
                candidate.has_descriptors,
                candidate.index,
                candidate.node,
            )
        })
        .map(|candidate| candidate.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responsiveness_outranks_log_length_and_dead_voters_are_never_chosen() {
        let timing = Timing::default();
        let candidate = |node, silent_for, has_disk_space, index| TransferCandidate {
            node: NodeId(node),
            silent_for,
            has_disk_space,
            has_descriptors: true,
            index,
        };
        let now = Duration::from_millis(10);
        let silent = timing.leader_silence_max() * 2;
        let dead = timing.member_silence_max() * 2;
        let best =
            |all: &[TransferCandidate]| best(all.iter().copied(), &timing).map(|node| node.0);
        assert_eq!(best(&[]), None);
        assert_eq!(best(&[candidate(2, dead, true, 9)]), None);
        let well = candidate(3, now, true, 5);
        assert_eq!(best(&[candidate(2, silent, true, 9), well]), Some(3));
        assert_eq!(best(&[candidate(2, now, false, 9), well]), Some(3));
        assert_eq!(best(&[candidate(2, now, true, 9), well]), Some(2));
        // Better than no target at all.
        assert_eq!(best(&[candidate(2, silent, false, 1)]), Some(2));
    }
}
