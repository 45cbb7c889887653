//! Write outages: the longest time without an acknowledged write that each fault caused, while writes were promised.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::history::History;
use crate::scenario::Nemesis;

/// The longest time without an acknowledged write that one fault caused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// The kind of fault.
    pub nemesis: Nemesis,
    /// Since when a sound majority was available, in microseconds: from the start of the fault if it leaves one,
    /// otherwise from its end.
    pub since_us: u64,
    /// Start time of the outage.
    #[serde(default)]
    pub from_us: u64,
    /// Its duration, in milliseconds.
    pub ms: u64,
}

/// The outage of each fault. Writes were made until `end_us`.
#[must_use]
pub fn per_fault(history: &History, end_us: u64) -> Vec<Outage> {
    let mut write_times: Vec<u64> = history.acknowledged_writes().map(|it| it.to_us).collect();
    write_times.sort_unstable();
    let mut by_step: BTreeMap<usize, Outage> = BTreeMap::new();
    for (n, phase) in history.phases.iter().enumerate() {
        if phase.promised_since_us != Some(phase.at_us) {
            continue;
        }
        let mut later = history.phases[n + 1..].iter();
        let next = later.find(|it| it.promised_since_us != phase.promised_since_us);
        let until_us = next.map_or(end_us, |next| next.at_us);
        let (duration_us, from_us) = longest_gap(&write_times, phase.at_us, until_us);
        let outage = Outage {
            nemesis: phase.nemesis,
            since_us: phase.at_us,
            from_us,
            ms: duration_us / 1000,
        };
        if by_step.get(&phase.step).is_none_or(|it| it.ms < outage.ms) {
            by_step.insert(phase.step, outage);
        }
    }
    by_step.into_values().collect()
}

/// The duration and the start of the longest gap between sorted `write_times`, from `start` until `end`.
fn longest_gap(write_times: &[u64], start: u64, end: u64) -> (u64, u64) {
    let first = write_times.partition_point(|at| *at < start);
    let within = write_times[first..].iter().take_while(|at| **at < end);
    let mut gap_start = start;
    let mut longest = (0, start);
    for gap_end in within.copied().chain([end]) {
        longest = longest.max((gap_end.saturating_sub(gap_start), gap_start));
        gap_start = gap_end;
    }
    longest
}

/// Median, 90th percentile and maximum as text. None without outages.
#[must_use]
pub fn summarize<'a>(outages: impl Iterator<Item = &'a Outage>) -> Option<String> {
    let mut durations_ms: Vec<u64> = outages.map(|outage| outage.ms).collect();
    durations_ms.sort_unstable();
    let last = durations_ms.len().checked_sub(1)?;
    let median = durations_ms[last / 2];
    let p90 = durations_ms[last * 9 / 10];
    let longest = durations_ms[last];
    Some(format!(
        "median {median} ms, 90 % up to {p90} ms, longest {longest} ms"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{phase, write};

    #[test]
    fn outages_count_only_while_writes_are_promised() {
        let times = [900, 1_100, 3_100, 3_200, 6_500, 20_000];
        let outages = |phases: &[(usize, u64, Option<u64>)], end_ms: u64| {
            let phases = phases.iter();
            let history = History {
                operations: times.map(|ms| write(0, ms * 1000, ms)).to_vec(),
                phases: phases.map(|it| phase(it.0, it.1, it.2)).collect(),
                ..History::default()
            };
            per_fault(&history, end_ms * 1000)
        };
        let spans = |outages: &[Outage]| -> Vec<(u64, u64)> {
            let outages = outages.iter();
            outages.map(|it| (it.from_us / 1000, it.ms)).collect()
        };
        let with_majority = [(0, 1_000, Some(1_000)), (0, 3_000, Some(1_000))];
        assert_eq!(spans(&outages(&with_majority, 4_000)), [(1_100, 2_000)]);
        let without = [(0, 1_000, None), (0, 7_000, Some(7_000))];
        assert_eq!(spans(&outages(&without, 30_000)), [(7_000, 13_000)]);
        assert_eq!(spans(&outages(&without, 9_000)), [(7_000, 2_000)]);
        // The second fault takes the majority away for a while.
        let overlapping = [
            (0, 7_000, Some(7_000)),
            (1, 8_000, None),
            (1, 15_000, Some(15_000)),
            (0, 16_000, Some(15_000)),
        ];
        let both = outages(&overlapping, 21_000);
        assert_eq!(spans(&both), [(7_000, 1_000), (15_000, 5_000)]);
        assert_eq!(
            summarize(both.iter()).expect("two"),
            "median 1000 ms, 90 % up to 1000 ms, longest 5000 ms"
        );
        assert_eq!(summarize([].iter()), None);
    }
}
