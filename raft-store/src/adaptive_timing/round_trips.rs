//! The median round trip from this master to the others.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use regency_types::NodeId;

const WINDOW: Duration = Duration::from_secs(15);
/// A peer with fewer samples within [`WINDOW`] has no median.
const SAMPLES_MIN: usize = 3;

/// The recent round trips to each peer, with the times at which they ended.
#[derive(Debug, Default)]
pub(super) struct RoundTrips(BTreeMap<NodeId, VecDeque<(Instant, Duration)>>);

impl RoundTrips {
    pub(super) fn record(&mut self, peer: NodeId, round_trip: Duration, now: Instant) {
        self.0.entry(peer).or_default().push_back((now, round_trip));
        self.0.retain(|_, samples| {
            samples.retain(|(at, _)| now.saturating_duration_since(*at) < WINDOW);
            !samples.is_empty()
        });
    }

    /// Returns the median round trip within which half of the peers respond. They form a majority with this master.
    pub(super) fn median_to_majority(&self) -> Option<Duration> {
        lower_median(self.medians().map(|(_, median)| median))
    }

    /// Returns the median round trip to each peer that has one.
    pub(super) fn medians(&self) -> impl Iterator<Item = (NodeId, Duration)> {
        let measured = self
            .0
            .iter()
            .filter(|(_, samples)| samples.len() >= SAMPLES_MIN);
        measured.filter_map(|(peer, samples)| {
            let median = lower_median(samples.iter().map(|(_, round_trip)| *round_trip))?;
            Some((*peer, median))
        })
    }
}

/// Returns the middle value, or the lower of the two middle ones; `None` if there are no values.
fn lower_median(times: impl Iterator<Item = Duration>) -> Option<Duration> {
    let mut times: Vec<Duration> = times.collect();
    times.sort_unstable();
    times.get(times.len().checked_sub(1)? / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_one_pause_nor_one_distant_peer_counts() {
        let now = Instant::now();
        let mut round_trips = RoundTrips::default();
        for ms in [1, 900, 2] {
            assert_eq!(round_trips.median_to_majority(), None);
            round_trips.record(NodeId(2), Duration::from_millis(ms), now);
            round_trips.record(NodeId(3), Duration::from_millis(80), now + WINDOW / 2);
        }
        assert_eq!(
            round_trips.median_to_majority(),
            Some(Duration::from_millis(2))
        );

        // The near peer no longer responds.
        round_trips.record(NodeId(3), Duration::from_millis(80), now + WINDOW);
        assert_eq!(
            round_trips.median_to_majority(),
            Some(Duration::from_millis(80))
        );
    }
}
