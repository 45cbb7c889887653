//! Detection of state divergence: masters report different digests, and none has a majority.
//!
//! A *round* is the digests that were reported for one log index. With three voters, the digests A and B are a
//! divergence that the third report can still resolve. With A, B and C a majority is impossible.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use regency_types::NodeId;

/// The state digests that masters reported, by log index.
pub(super) type ReportedDigests = BTreeMap<u64, Vec<(NodeId, u128)>>;

/// A difference between the masters' states in which no digest has a majority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateDivergence {
    /// The entry after which they differ.
    pub index: u64,
    /// The digest of each voter that reported one.
    pub digests: BTreeMap<NodeId, u128>,
    /// Whether the missing reports can no longer produce a majority. Writes are then rejected.
    pub is_majority_impossible: bool,
}

impl fmt::Display for StateDivergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "after entry {} the masters have different states (",
            self.index
        )?;
        for (nth, (node, digest)) in self.digests.iter().enumerate() {
            let comma = if nth == 0 { "" } else { ", " };
            write!(f, "{comma}node {node}: {digest:032x}")?;
        }
        write!(f, "), and no majority has the same")
    }
}

/// Returns the unresolved divergence, if any. A later round in which a majority has the same state resolves it, and so
/// does the removal of the differing members.
///
/// A majority is impossible when too few reports are missing to make one, or when a later round has begun: members
/// that have not reported by then count as unresponsive.
pub(super) fn find_unresolved(
    reports: &ReportedDigests,
    voters: &BTreeSet<u64>,
) -> Option<StateDivergence> {
    // From the newest round back to the last one in which a majority agreed.
    let mut open_rounds = reports
        .iter()
        .rev()
        .filter_map(|(index, reports)| Round::among_voters(*index, reports, voters))
        .take_while(|round| !round.has_majority());
    let newest = open_rounds.next()?;
    if !newest.has_difference() {
        let older = open_rounds.find(Round::has_difference)?;
        return Some(StateDivergence {
            index: older.index,
            digests: older.digests,
            is_majority_impossible: true,
        });
    }
    // An older difference has had its time, and is not reopened by a round that is under way.
    let is_majority_impossible =
        !newest.can_reach_majority() || open_rounds.any(|older| older.has_difference());
    Some(StateDivergence {
        index: newest.index,
        digests: newest.digests,
        is_majority_impossible,
    })
}

/// The digests that the current voters reported for one log index.
struct Round {
    index: u64,
    digests: BTreeMap<NodeId, u128>,
    /// The number of reports of the most frequent digest.
    n_agreeing: usize,
    n_voters: usize,
}

impl Round {
    /// `None` if no voter has reported.
    fn among_voters(
        index: u64,
        reports: &[(NodeId, u128)],
        voters: &BTreeSet<u64>,
    ) -> Option<Self> {
        let voter_reports = reports.iter().filter(|(node, _)| voters.contains(&node.0));
        let digests: BTreeMap<NodeId, u128> = voter_reports.copied().collect();
        let mut counts: BTreeMap<u128, usize> = BTreeMap::new();
        for digest in digests.values() {
            *counts.entry(*digest).or_default() += 1;
        }
        Some(Self {
            index,
            digests,
            n_agreeing: counts.into_values().max()?,
            n_voters: voters.len(),
        })
    }

    fn has_difference(&self) -> bool {
        self.n_agreeing < self.digests.len()
    }

    fn has_majority(&self) -> bool {
        self.n_agreeing * 2 > self.n_voters
    }

    fn can_reach_majority(&self) -> bool {
        let n_missing = self.n_voters - self.digests.len();
        (self.n_agreeing + n_missing) * 2 > self.n_voters
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The entry in dispute, and whether a majority is impossible. Of each round, node and digest.
    fn dispute(voters: &[u64], rounds: &[(u64, &[(u64, u128)])]) -> Option<(u64, bool)> {
        let reports = rounds.iter().map(|(index, reports)| {
            let reports = reports
                .iter()
                .map(|(node, digest)| (NodeId(*node), *digest));
            (*index, reports.collect())
        });
        let result = find_unresolved(&reports.collect(), &voters.iter().copied().collect());
        result.map(|divergence| (divergence.index, divergence.is_majority_impossible))
    }

    #[test]
    fn a_majority_is_impossible_when_no_digest_can_reach_one() {
        let three = &[1, 2, 3];
        assert_eq!(dispute(three, &[]), None);
        assert_eq!(dispute(three, &[(10, &[(1, 7)])]), None);
        assert_eq!(
            dispute(three, &[(10, &[(1, 7), (2, 8)])]),
            Some((10, false))
        );
        let all_differ = &[(1, 7), (2, 8), (3, 9)];
        assert_eq!(dispute(three, &[(10, all_differ)]), Some((10, true)));
        assert_eq!(dispute(three, &[(10, &[(1, 7), (2, 8), (3, 8)])]), None);
        assert_eq!(
            dispute(&[1, 2], &[(10, &[(1, 7), (2, 8)])]),
            Some((10, true))
        );
        // Who has no vote makes none, and no dispute either.
        assert_eq!(dispute(three, &[(10, &[(1, 7), (4, 8)])]), None);
    }

    #[test]
    fn a_later_round_settles_a_divergence_without_silent_members() {
        let three = &[1, 2, 3];
        let two: &[_] = &[(1, 7), (2, 8)];
        assert_eq!(
            dispute(three, &[(10, two), (20, &[(1, 7)])]),
            Some((10, true))
        );
        // Nor does it open again while the later one is under way.
        assert_eq!(dispute(three, &[(10, two), (20, two)]), Some((20, true)));
    }

    #[test]
    fn it_ends_with_a_majority_or_without_those_who_differ() {
        let all_differ: &[_] = &[(1, 7), (2, 8), (3, 9)];
        let agreed: &[_] = &[(1, 7), (2, 7), (3, 9)];
        assert_eq!(dispute(&[1, 2, 3], &[(10, all_differ), (20, agreed)]), None);
        // A replacement has not reported yet.
        assert_eq!(dispute(&[1, 4, 5], &[(10, all_differ)]), None);
        assert_eq!(dispute(&[1], &[(10, all_differ)]), None);
    }

    #[test]
    fn a_divergence_names_all_members_in_one_line() {
        let digests = BTreeMap::from([(NodeId(1), 7), (NodeId(2), 8)]);
        let divergence = StateDivergence {
            index: 10,
            digests,
            is_majority_impossible: true,
        };
        let text = divergence.to_string();
        assert!(
            text.contains("entry 10") && text.contains("node 2: 0"),
            "{text}"
        );
        assert!(!text.contains('\n'), "{text}");
    }
}
