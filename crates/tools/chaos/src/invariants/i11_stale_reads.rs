//! Invariant I11: stale reads return equal data at equal log indexes, and never go backwards on one master.

use std::collections::BTreeMap;

use super::Verdict;
use crate::history::{History, Operation, OperationOutcome, RegisterCall};
use crate::narrative::operation_event;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I11",
        "reads never go backwards",
        "Every read carries its index, which is not below the requested one and never goes \
         backwards on one master; equal indexes have equal data on all masters",
    );
    let mut first_read_by_index: BTreeMap<u64, AnsweredRead<'_>> = BTreeMap::new();
    // By master and number of its restarts: after a restart it may be behind.
    let mut reads_by_process: BTreeMap<(u64, u32), Vec<AnsweredRead<'_>>> = BTreeMap::new();
    for read in history.operations.iter().filter_map(answered_read) {
        verdict.count_check();
        check_requested_index(read, &mut verdict);
        let first = *first_read_by_index.entry(read.index).or_insert(read);
        check_same_data(first, read, &mut verdict);
        if let Some(n_restarts) = read.n_restarts {
            let process = (read.operation.master, n_restarts);
            reads_by_process.entry(process).or_default().push(read);
        }
    }
    for reads in reads_by_process.into_values() {
        check_monotonic(reads, &mut verdict);
    }
    verdict
}

#[derive(Clone, Copy)]
struct AnsweredRead<'a> {
    operation: &'a Operation,
    index: u64,
    /// A response has all registers, so its digest does not depend on the key that was read.
    digest: u64,
    n_restarts: Option<u32>,
}

fn answered_read(operation: &Operation) -> Option<AnsweredRead<'_>> {
    match operation.outcome {
        OperationOutcome::Read {
            index,
            digest,
            start,
            ..
        } => Some(AnsweredRead {
            operation,
            index,
            digest,
            n_restarts: start,
        }),
        _ => None,
    }
}

fn check_requested_index(read: AnsweredRead<'_>, verdict: &mut Verdict) {
    if let RegisterCall::ReadStale(index_min) = read.operation.call
        && read.index < index_min
    {
        let description = format!(
            "master {} returned index {} instead of at least {index_min}",
            read.operation.master, read.index
        );
        verdict.add_violation_with(description, || vec![operation_event(read.operation)]);
    }
}

fn check_same_data(first: AnsweredRead<'_>, read: AnsweredRead<'_>, verdict: &mut Verdict) {
    if first.digest != read.digest {
        let description = format!(
            "masters {} and {} have different data at index {}",
            first.operation.master, read.operation.master, read.index
        );
        verdict.add_violation_with(description, || {
            [first.operation, read.operation]
                .map(operation_event)
                .to_vec()
        });
    }
}

/// A read that started after another had ended must not return older data.
fn check_monotonic(mut reads: Vec<AnsweredRead<'_>>, verdict: &mut Verdict) {
    let mut by_end = reads.clone();
    by_end.sort_unstable_by_key(|read| read.operation.to_us);
    let mut by_end = by_end.into_iter().peekable();
    reads.sort_by_key(|read| read.operation.from_us);
    // The read with the highest index among those that ended before the current one started.
    let mut highest: Option<AnsweredRead<'_>> = None;
    for read in reads {
        let start_us = read.operation.from_us;
        while let Some(ended) = by_end.next_if(|other| other.operation.to_us < start_us) {
            highest = highest.filter(|it| it.index > ended.index).or(Some(ended));
        }
        if let Some(earlier) = highest.filter(|it| read.index < it.index) {
            let description = format!(
                "master {} went back from index {} to {}",
                read.operation.master, earlier.index, read.index
            );
            verdict.add_violation_with(description, || {
                [earlier.operation, read.operation]
                    .map(operation_event)
                    .to_vec()
            });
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
