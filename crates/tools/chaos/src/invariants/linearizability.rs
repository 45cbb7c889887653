//! The `linearizability` invariant: the writes and consistent reads of each register are linearizable.

use super::Verdict;
use crate::history::History;
use crate::linearizable::{SearchResult, check as search};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "linearizability",
        "Writes and consistent reads of each register are linearizable",
    );
    for (key, operations) in history.registers() {
        verdict.count_check();
        match search(&operations) {
            SearchResult::Linearizable => {}
            SearchResult::NotLinearizable(read) => verdict.add_violation(format!(
                "{read:?} is not linearizable among the {} operations of {key}",
                operations.len()
            )),
            SearchResult::Undecided => {
                verdict.undecided = Some(format!("the linearizability check of {key} timed out"));
            }
        }
    }
    verdict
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
