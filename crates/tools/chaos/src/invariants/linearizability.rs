//! The `linearizability` invariant: the writes and consistent reads of each register are linearizable.

use super::Verdict;
use crate::history::{History, Operation, RegisterCall};
use crate::linearizable::{SearchResult, check as search};
use crate::narrative::{TimedEvent, operation_event};

/// Number of operations that the history of a violation has before the read that no order explains.
const EARLIER_OPERATIONS: usize = 5;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "linearizability",
        "writes and reads have one order",
        "Writes and consistent reads of each register are linearizable",
    );
    for (key, operations) in history.registers() {
        verdict.count_check();
        match search(&operations) {
            SearchResult::Linearizable => {}
            SearchResult::NotLinearizable(read) => {
                let description = format!(
                    "no order of the {} operations on {key} explains a read at master {}",
                    operations.len(),
                    read.master
                );
                verdict.add_violation_with(description, || events_up_to(&read, &operations));
            }
            SearchResult::Undecided => {
                verdict.undecided = Some(format!("the linearizability check of {key} timed out"));
            }
        }
    }
    verdict
}

fn events_up_to(read: &Operation, operations: &[&Operation]) -> Vec<TimedEvent> {
    let earlier = operations.iter().rev().copied().filter(|it| {
        *it != read && it.from_us <= read.to_us && !matches!(it.call, RegisterCall::ReadStale(_))
    });
    earlier
        .take(EARLIER_OPERATIONS)
        .chain([read])
        .map(operation_event)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{read, write};

    #[test]
    fn a_register_that_goes_back_is_found() {
        let mut history = History {
            operations: vec![write(0, 1, 1), write(2, 3, 2), read(4, 5, Some(2))],
            ..History::default()
        };
        assert!(check(&history).holds());
        history.operations.push(read(6, 7, Some(1)));
        assert_eq!(check(&history).n_violations, 1);
    }
}
