//! The progress of replication to each member, as its leader sees it.
//!
//! A member's *stall* is the time for which it has lacked an entry without confirming any bytes of it, or of a
//! snapshot. Heartbeats say nothing about that: they need no disk and no large packet, and have their own connection.
//! The leader's own log is measured in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_types::NodeId;

use crate::adaptive_timing::AdaptiveTiming;
use crate::types::is_majority;

#[derive(Debug, Clone, Copy)]
struct MemberProgress {
    /// The last entry that is durable there.
    index: Option<u64>,
    stall: Duration,
}

/// The stall of each member. Empty unless this master leads.
#[derive(Debug, Default)]
pub(crate) struct ReplicationProgress(Mutex<BTreeMap<NodeId, MemberProgress>>);

impl ReplicationProgress {
    /// Compares each member's last durable entry with the leader's `last_index`. `awake` is the time for which the
    /// leader has run since the previous call.
    pub(crate) fn observe(
        &self,
        last_index: Option<u64>,
        durable: impl Iterator<Item = (NodeId, Option<u64>)>,
        awake: Duration,
    ) {
        let mut members = self.lock();
        let observed = durable.map(|(node, index)| {
            let stall = match members.get(&node) {
                Some(before) if before.index == index && index < last_index => before.stall + awake,
                _ => Duration::ZERO,
            };
            (node, MemberProgress { index, stall })
        });
        *members = observed.collect();
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    /// Records a step of a member that completes no entry: a part of one or of a snapshot, or a step in the search for
    /// the end of its log.
    pub(super) fn note_step(&self, node: NodeId) {
        if let Some(member) = self.lock().get_mut(&node) {
            member.stall = Duration::ZERO;
        }
    }

    pub(crate) fn stall(&self, node: NodeId) -> Duration {
        self.lock()
            .get(&node)
            .map_or(Duration::ZERO, |member| member.stall)
    }

    /// Whether a member cannot be counted on, although it may respond.
    pub(crate) fn is_stalled(&self, node: NodeId, timing: &AdaptiveTiming) -> bool {
        self.stall(node) > timing.stall_max()
    }

    /// The shortest stall that a majority does not exceed: the time for which nothing has moved towards a commit.
    pub(crate) fn stall_of_majority(&self, voter_sets: &[BTreeSet<u64>]) -> Duration {
        let members = self.lock();
        let covers_majority = |limit: &Duration| {
            let within = members.iter().filter(|(_, member)| member.stall <= *limit);
            is_majority(voter_sets, &within.map(|(node, _)| node.0).collect())
        };
        let stalls = members.values().map(|member| member.stall);
        stalls.filter(covers_majority).min().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, MemberProgress>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One second passes. Returns the stalls of the three members and of their majority, in seconds.
    fn observe(progress: &ReplicationProgress, durable: [Option<u64>; 3]) -> ([u64; 3], u64) {
        let nodes = [1, 2, 3].map(NodeId);
        let second = Duration::from_secs(1);
        progress.observe(Some(9), nodes.into_iter().zip(durable), second);
        let majority = progress.stall_of_majority(&[BTreeSet::from([1, 2, 3])]);
        let stalls = nodes.map(|node| progress.stall(node).as_secs());
        (stalls, majority.as_secs())
    }

    #[test]
    fn a_member_stalls_while_it_lacks_an_entry_and_confirms_nothing() {
        let progress = ReplicationProgress::default();
        assert_eq!(observe(&progress, [Some(9), Some(7), None]), ([0; 3], 0));
        assert_eq!(observe(&progress, [Some(9), Some(7), None]), ([0, 1, 1], 1));
        assert_eq!(observe(&progress, [Some(9), Some(8), None]), ([0, 0, 2], 0));
        assert_eq!(observe(&progress, [Some(9), Some(8), None]), ([0, 1, 3], 1));
        progress.note_step(NodeId(3));
        assert_eq!(observe(&progress, [Some(9), Some(8), None]), ([0, 2, 1], 1));
    }
}
