//! The feature level at which a new or restored cluster begins, or one of a release before the floor continues.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_state::FEATURE_LEVEL_FLOOR;
use regency_types::NodeId;
use tokio::time::Instant;

use super::peer_status::{PeerStatuses, has_majority_without};
use crate::state::Raft;

/// Maximum time that the leader waits for all members to report their supported level.
const MEMBER_LEVELS_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until the members allow a level of at least the floor, and returns it.
pub(super) async fn wait_for_initial_level(raft: &Raft, peer_statuses: &PeerStatuses) -> u32 {
    let started_at = Instant::now();
    loop {
        let stored = raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let membership = stored.membership();
        let members = Vec::from_iter(membership.nodes().map(|(node, _)| NodeId(*node)));
        let level = initial_level(
            &members,
            membership.get_joint_config(),
            |node| Some(peer_statuses.build_version(node)?.feature_level_max),
            started_at.elapsed(),
        );
        if let Some(level) = level {
            return level;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The level that all members support. A silent member cannot hold the cluster below the floor, because removing it
/// needs a leader. But a majority must have reported: older voters would store the entry, and then halt.
fn initial_level(
    members: &[NodeId],
    voters: &[BTreeSet<u64>],
    supported: impl Fn(NodeId) -> Option<u32>,
    waited: Duration,
) -> Option<u32> {
    let is_silent = |node| supported(node).is_none();
    let lowest = members.iter().filter_map(|node| supported(*node)).min()?;
    if lowest < FEATURE_LEVEL_FLOOR {
        return None;
    }
    if !members.iter().copied().any(is_silent) {
        return Some(lowest);
    }
    let may_go_on = waited >= MEMBER_LEVELS_TIMEOUT && has_majority_without(voters, is_silent);
    may_go_on.then_some(FEATURE_LEVEL_FLOOR)
}

#[cfg(test)]
mod tests {
    use regency_state::FEATURE_LEVEL;

    use super::*;

    #[test]
    fn the_floor_needs_a_majority_that_supports_it_and_no_member_that_does_not() {
        const NEW: Option<u32> = Some(FEATURE_LEVEL);
        const FLOOR: Option<u32> = Some(FEATURE_LEVEL_FLOOR);
        const OLD: Option<u32> = Some(FEATURE_LEVEL_FLOOR - 1);
        // Three voters and a learner; then the level at once, and after the timeout.
        for (reported, expected) in [
            ([NEW, NEW, NEW, NEW], [NEW, NEW]),
            ([NEW, NEW, NEW, FLOOR], [FLOOR, FLOOR]),
            ([NEW, NEW, None, None], [None, FLOOR]),
            ([NEW, None, None, NEW], [None, None]),
            ([NEW, NEW, OLD, NEW], [None, None]),
            ([NEW, NEW, None, OLD], [None, None]),
        ] {
            let members = [0, 1, 2, 3].map(NodeId);
            let voters = [BTreeSet::from([0, 1, 2])];
            let supported = |node: NodeId| reported[node.0 as usize];
            let levels = [Duration::ZERO, MEMBER_LEVELS_TIMEOUT]
                .map(|waited| initial_level(&members, &voters, supported, waited));
            assert_eq!(levels, expected, "{reported:?}");
        }
    }
}
