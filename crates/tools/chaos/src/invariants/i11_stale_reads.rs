//! Invariant I11: stale reads return equal data at equal log indexes, and never go backwards on one master.

use std::collections::BTreeMap;

use super::Verdict;
use crate::history::{History, Operation, OperationOutcome, RegisterCall};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I11",
        "Every read carries its index, which is not below the requested one and never goes \
         backwards on one master; equal indexes have equal data on all masters",
    );
    // The digest and the master of the first response at each log index. A response has all registers, so its
    // digest does not depend on the key that was read.
    let mut first_responses: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
    // Reads with their indexes, by master and number of its restarts: after a restart it may be behind.
    let mut reads_by_process: BTreeMap<(u64, u32), Vec<(&Operation, u64)>> = BTreeMap::new();
    for operation in &history.operations {
        let OperationOutcome::Read {
            index,
            digest,
            start: n_restarts,
            ..
        } = operation.outcome
        else {
            continue;
        };
        verdict.count_check();
        if let RegisterCall::ReadStale(index_min) = operation.call
            && index < index_min
        {
            verdict.add_violation(format!(
                "master {} returned index {index} instead of at least {index_min}",
                operation.master
            ));
        }
        let (first_digest, master) = *first_responses
            .entry(index)
            .or_insert((digest, operation.master));
        if first_digest != digest {
            verdict.add_violation(format!(
                "masters {master} and {} have different data at index {index}",
                operation.master
            ));
        }
        if let Some(n_restarts) = n_restarts {
            let reads = reads_by_process
                .entry((operation.master, n_restarts))
                .or_default();
            reads.push((operation, index));
        }
    }
    for ((master, _), reads) in reads_by_process {
        check_monotonic(master, reads, &mut verdict);
    }
    verdict
}

/// A read that started after another had ended must not return older data.
fn check_monotonic(master: u64, mut reads: Vec<(&Operation, u64)>, verdict: &mut Verdict) {
    let mut ends: Vec<(u64, u64)> = reads
        .iter()
        .map(|(read, index)| (read.to_us, *index))
        .collect();
    ends.sort_unstable();
    let mut ends = ends.into_iter().peekable();
    reads.sort_by_key(|(read, _)| read.from_us);
    // The highest index among the reads that ended before the current one started.
    let mut highest = 0;
    for (read, index) in reads {
        while let Some((_, earlier_index)) = ends.next_if(|(end_us, _)| *end_us < read.from_us) {
            highest = highest.max(earlier_index);
        }
        if index < highest {
            verdict.add_violation(format!(
                "master {master} went back from index {highest} to {index} at {} us",
                read.from_us
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{operation, read_outcome};

    fn stale(from_us: u64, index_min: u64, value: u64, index: u64) -> Operation {
        let call = RegisterCall::ReadStale(index_min);
        operation(from_us, from_us + 1, call, read_outcome(Some(value), index))
    }

    fn n_violations(operations: Vec<Operation>) -> u64 {
        let history = History {
            operations,
            ..History::default()
        };
        check(&history).n_violations
    }

    #[test]
    fn going_back_too_old_and_forked_reads_are_found() {
        assert_eq!(n_violations(vec![stale(0, 0, 1, 5), stale(2, 5, 1, 5)]), 0);
        assert_eq!(n_violations(vec![stale(0, 0, 2, 6), stale(2, 0, 1, 5)]), 1);
        assert_eq!(n_violations(vec![stale(0, 7, 1, 5)]), 1);
        assert_eq!(n_violations(vec![stale(0, 0, 1, 5), stale(2, 0, 2, 5)]), 1);
        let mut other = stale(2, 0, 1, 5);
        other.master = 2;
        assert_eq!(n_violations(vec![stale(0, 0, 2, 6), other]), 0);
    }
}
