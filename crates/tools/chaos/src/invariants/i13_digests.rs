//! Invariant I13: masters that applied the same log entries have the same state digest.

use std::collections::BTreeMap;

use super::Verdict;
use crate::history::History;
use crate::narrative::index_events;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I13",
        "masters have equal state",
        "Masters have the same state at the same log index",
    );
    // The first digest that was reported for each log index, and the master that reported it.
    let mut first_by_index: BTreeMap<u64, (&str, u64)> = BTreeMap::new();
    for reported in &history.digests {
        let (digest, master) = *first_by_index
            .entry(reported.index)
            .or_insert((&reported.digest, reported.master));
        // Comparing a report with itself is no check.
        if master == reported.master && digest == reported.digest {
            continue;
        }
        verdict.count_check();
        if digest != reported.digest {
            let description = format!(
                "at index {} master {master} has digest {digest}, master {} has {}",
                reported.index, reported.master, reported.digest
            );
            verdict.add_violation_with(description, || index_events(history, reported.index));
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::StateDigest;

    #[test]
    fn replicas_that_differ_are_found() {
        let reported = |master, digest: &str| StateDigest {
            index: 50,
            master,
            digest: digest.to_owned(),
        };
        let mut history = History {
            digests: vec![reported(1, "a"), reported(2, "a")],
            ..History::default()
        };
        assert!(check(&history).holds());
        history.digests.push(reported(3, "b"));
        assert_eq!(check(&history).n_violations, 1);
    }
}
