//! Pacing of appends to followers that are not needed for the commit quorum.
//!
//! An entry is committed once a majority has it: with three masters, the leader and one follower. The other follower
//! gets its entries in batches, [`RoundTrip::paced_interval`] apart. That saves requests, syncs and responses, and so
//! CPU and disk time on shared machines.
//!
//! The choice is stable: the paced followers are those with the highest ids. The others have all committed entries, and
//! campaign first when the leader is lost (`election`). As soon as one of those falls behind, no follower is paced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::alias::WatchReceiverOf;

use crate::types::{LogId, TypeConfig, is_majority};

/// A request with so many entries saves nothing by waiting.
const ENTRIES_MANY: usize = 32;

type Metrics = WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

/// The smoothed time from an append to its response. The delays are derived from it: on a slower link, a fixed delay
/// would end before the next entry exists, and no requests would be combined.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct RoundTrip(Duration);

impl RoundTrip {
    const MIN: Duration = Duration::from_millis(1);
    const MAX: Duration = Duration::from_millis(5);

    /// Updates the moving average. The new sample has a weight of one eighth, and is capped to limit outliers.
    pub(super) fn record(&mut self, sample: Duration) {
        self.0 = (self.0 * 7 + sample.min(Self::MAX * 2)) / 8;
    }

    /// The time for which a message with only a commit index waits to be combined with entries. Without it, each of
    /// several consecutive commits costs two requests to each follower and two responses.
    pub(super) fn commit_linger(self) -> Duration {
        self.0.clamp(Self::MIN, Self::MAX)
    }

    /// The interval between requests to a follower that no commit waits for.
    pub(super) fn paced_interval(self) -> Duration {
        (self.0 * 4).clamp(Self::MIN * 2, Self::MAX * 3)
    }
}

/// Decides from openraft's replication metrics which followers are paced, once the core runs.
#[derive(Default)]
pub(crate) struct AppendPacer(OnceLock<Metrics>);

impl AppendPacer {
    /// Sets the core's metrics as the source for pacing.
    pub(crate) fn set_metrics_source(&self, metrics: Metrics) {
        // Called only once, so this cannot fail.
        let _ = self.0.set(metrics);
    }

    /// Returns the delay between this request to `target` and the next one.
    pub(super) fn delay_after(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        target: u64,
        round_trip: RoundTrip,
    ) -> Option<Duration> {
        if request.entries.len() >= ENTRIES_MANY {
            return None;
        }
        let previous_index = request.prev_log_id.map_or(0, |at| at.index);
        let metrics = self.0.get()?.borrow_watched();
        let matched = metrics.replication.as_ref()?;
        let voter_sets = metrics.membership_config.membership().get_joint_config();
        has_majority_without(target, metrics.id, previous_index, matched, voter_sets)
            .then_some(round_trip.paced_interval())
    }
}

/// Whether the leader `own` and the followers with lower ids than `node` are a majority that has all entries up to
/// `previous_index`.
fn has_majority_without(
    node: u64,
    own: u64,
    previous_index: u64,
    matched: &BTreeMap<u64, Option<LogId>>,
    voter_sets: &[BTreeSet<u64>],
) -> bool {
    let up_to_date = matched
        .range(..node)
        .filter(|(_, at)| at.is_some_and(|at| at.index >= previous_index));
    let mut holders: BTreeSet<u64> = up_to_date.map(|(node, _)| *node).collect();
    holders.insert(own);
    is_majority(voter_sets, &holders)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn only_those_are_spare_without_whom_a_majority_keeps_up() {
        let sets = |sets: &[&[u64]]| -> Vec<BTreeSet<u64>> {
            sets.iter()
                .map(|set| set.iter().copied().collect())
                .collect()
        };
        let matched = |all: &[(u64, u64)]| -> BTreeMap<u64, Option<LogId>> {
            all.iter()
                .map(|(node, index)| (*node, Some(log_id(1, *index))))
                .collect()
        };
        let three = sets(&[&[1, 2, 3]]);
        let two = matched(&[(1, 10), (3, 10)]);
        assert!(has_majority_without(3, 2, 10, &two, &three));
        assert!(!has_majority_without(1, 2, 10, &two, &three));
        // The other one is behind.
        assert!(!has_majority_without(3, 2, 11, &two, &three));

        let five = sets(&[&[1, 2, 3, 4, 5]]);
        let four = matched(&[(2, 10), (3, 10), (4, 7), (5, 7)]);
        let spare = |node| has_majority_without(node, 1, 10, &four, &five);
        assert_eq!([2, 3, 4, 5].map(spare), [false, false, true, true]);
        // 2 and 3 are not enough for the second set.
        let joint = sets(&[&[1, 2, 4], &[1, 3, 4, 5, 6]]);
        assert!(!has_majority_without(4, 1, 10, &four, &joint));

        // Who does not vote is no help.
        let learner = matched(&[(1, 10), (3, 0), (4, 10)]);
        assert!(!has_majority_without(
            5,
            2,
            10,
            &learner,
            &sets(&[&[2, 3, 5]])
        ));
        // Alone, or with a learner that is sent everything a little later.
        assert!(has_majority_without(7, 2, 10, &learner, &sets(&[&[2]])));
    }

    #[test]
    fn delays_follow_the_round_trip_within_bounds() {
        let delays_ms = |sample_us| {
            let mut round_trip = RoundTrip::default();
            (0..100).for_each(|_| round_trip.record(Duration::from_micros(sample_us)));
            [round_trip.commit_linger(), round_trip.paced_interval()].map(|it| it.as_millis())
        };
        assert_eq!(
            [300, 2_100, 80_000].map(delays_ms),
            [[1, 2], [2, 8], [5, 15]]
        );
    }
}
