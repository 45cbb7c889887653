//! Write outages: the longest time without an acknowledged write that each fault caused.

use serde::{Deserialize, Serialize};

use crate::history::{History, OperationOutcome, RegisterCall};
use crate::report::InjectedFault;
use crate::scenario::Nemesis;

/// The longest time without an acknowledged write that one fault caused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// The kind of fault.
    pub nemesis: Nemesis,
    /// Since when a majority was available, in microseconds: from the start of the fault if it leaves one,
    /// otherwise from its end.
    pub since_us: u64,
    /// Its duration, in milliseconds.
    pub ms: u64,
}

/// Whether a majority of connected masters is left during the fault.
fn leaves_majority(nemesis: Nemesis) -> bool {
    matches!(
        nemesis,
        Nemesis::LeaderKill
            | Nemesis::LeaderFreeze
            | Nemesis::AnyKill
            | Nemesis::AgentKill
            | Nemesis::RestartLoop
            | Nemesis::LeaderTransfer
            | Nemesis::PartitionAsymmetric
            | Nemesis::PartitionLeader
            | Nemesis::PartitionBridge
            | Nemesis::PartitionAgents
            | Nemesis::HalfOpen
            | Nemesis::SlowReader
            | Nemesis::SnapshotSave
            | Nemesis::MembershipChurn
            | Nemesis::DeletedDataDir
            | Nemesis::BitFlip
            | Nemesis::DiskFull
            | Nemesis::DiskStall
            | Nemesis::DiskError
            | Nemesis::Upgrade
    )
}

/// The outage of each fault that took effect. Writes were made until `end_us`.
#[must_use]
pub fn per_fault(faults: &[InjectedFault], history: &History, end_us: u64) -> Vec<Outage> {
    let written = history.operations.iter().filter(|operation| {
        matches!(operation.call, RegisterCall::Write(_))
            && operation.outcome == OperationOutcome::Written
    });
    let mut write_times: Vec<u64> = written.map(|operation| operation.to_us).collect();
    write_times.sort_unstable();
    // Later outages may be caused by the next fault.
    let next_starts = faults.iter().skip(1).map(|fault| fault.from_us);
    let faults_with_next_start = faults.iter().zip(next_starts.chain([end_us]));
    let faults_with_next_start = faults_with_next_start.filter(|(fault, _)| fault.had_effect());
    let outages = faults_with_next_start.map(|(fault, next_us)| {
        let since_us = if leaves_majority(fault.nemesis) {
            fault.from_us
        } else {
            fault.to_us
        };
        Outage {
            nemesis: fault.nemesis,
            since_us,
            ms: longest_gap(&write_times, since_us, fault.to_us, next_us) / 1000,
        }
    });
    outages.collect()
}

/// The longest gap without a write that starts between `earliest_start` and `latest_start`. Time after `cutoff` does
/// not count.
///
/// With writes at 10 and 50, `earliest_start` 0, `latest_start` 20 and `cutoff` 40, the gaps are 0 to 10 and
/// 10 to 40, so the result is 30.
fn longest_gap(write_times: &[u64], earliest_start: u64, latest_start: u64, cutoff: u64) -> u64 {
    let first = write_times.partition_point(|at| *at < earliest_start);
    let mut gap_start = earliest_start;
    let mut longest = 0;
    for gap_end in write_times[first..].iter().copied().chain([cutoff]) {
        if gap_start > latest_start || gap_start >= cutoff {
            break;
        }
        longest = longest.max(gap_end.min(cutoff) - gap_start);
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
    use crate::invariants::fixtures::write;

    fn injected_fault(nemesis: Nemesis, from_ms: u64, to_ms: u64) -> InjectedFault {
        InjectedFault {
            step: 0,
            nemesis,
            from_us: from_ms * 1000,
            to_us: to_ms * 1000,
            targets: Vec::new(),
            confirmed: 1,
            evidence: String::new(),
        }
    }

    #[test]
    fn outages_count_from_when_a_majority_could_answer() {
        let times = [900, 1_100, 3_100, 3_200, 6_500, 20_000];
        let history = History {
            operations: times.map(|ms| write(0, ms * 1000, ms)).to_vec(),
            ..History::default()
        };
        let of = |nemesis, from_ms, to_ms, end_ms: u64| {
            per_fault(
                &[injected_fault(nemesis, from_ms, to_ms)],
                &history,
                end_ms * 1000,
            )[0]
            .ms
        };
        assert_eq!(of(Nemesis::LeaderKill, 1_000, 3_000, 30_000), 2_000);
        assert_eq!(of(Nemesis::MajorityKill, 1_000, 3_000, 30_000), 100);
        assert_eq!(of(Nemesis::MajorityKill, 1_000, 7_000, 30_000), 13_000);
        assert_eq!(
            of(Nemesis::MajorityKill, 1_000, 7_000, 9_000),
            2_000,
            "so far"
        );
        let two = [
            injected_fault(Nemesis::MajorityKill, 1_000, 7_000),
            injected_fault(Nemesis::LeaderKill, 8_000, 9_000),
        ];
        let both = per_fault(&two, &history, 30_000_000);
        let ms: Vec<u64> = both.iter().map(|outage| outage.ms).collect();
        assert_eq!(ms, [1_000, 12_000], "the second one took over");
        let summary = summarize(both.iter()).expect("two");
        assert_eq!(
            summary,
            "median 1000 ms, 90 % up to 1000 ms, longest 12000 ms"
        );
        assert_eq!(summarize([].iter()), None);
    }
}
