//! Invariant I7: a term has one leader, and no task runs whose launch was not committed.
//!
//! That agents reject masters of lower terms cannot be observed from outside; the model test and the simulator check
//! it. The consequence can be observed: a task that ran and that the masters do not know.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::history::{FrameworkEventKind, History};
use crate::narrative::leader_event;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I7",
        "a term has one leader",
        "A term has one leader, and the masters know all tasks that ran",
    );
    let mut leader_of: BTreeMap<u64, u64> = BTreeMap::new();
    for (term, master) in &history.leadership_claims {
        verdict.count_check();
        let first = *leader_of.entry(*term).or_insert(*master);
        if first != *master {
            verdict.add_violation_with(
                format!("masters {first} and {master} both led term {term}"),
                || {
                    let leaders = history.leaders.iter();
                    leaders
                        .filter(|it| it.term == *term)
                        .map(leader_event)
                        .collect()
                },
            );
        }
    }
    let reported_tasks: BTreeSet<&str> = history
        .framework_events
        .iter()
        .filter_map(|event| match &event.kind {
            FrameworkEventKind::Updated { task, .. } => Some(task.as_str()),
            _ => None,
        })
        .collect();
    // The ledger is a file to which each task appends its id when it starts.
    for task in history.ledger.iter().flat_map(|ledger| ledger.keys()) {
        verdict.count_check();
        // A cluster that never recovered from the faults cannot report all tasks. That violates I16 instead.
        let has_recovered = history.healed_after_ms.is_some();
        if has_recovered && !reported_tasks.contains(task.as_str()) {
            verdict.add_violation_about(
                history,
                task,
                format!("{task} ran, but no master reported it"),
            );
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{framework, updated};

    fn history_with_leaders(all: &[(u64, u64)]) -> History {
        History {
            leadership_claims: all.iter().copied().collect(),
            ..History::default()
        }
    }

    #[test]
    fn a_term_has_one_leader() {
        assert!(check(&history_with_leaders(&[(1, 1), (2, 1), (3, 2)])).holds());
        assert_eq!(
            check(&history_with_leaders(&[(1, 1), (2, 1), (2, 2)])).n_violations,
            1
        );
    }

    #[test]
    fn every_task_that_ran_is_known_to_the_masters() {
        let mut history = framework([updated("t1", "TASK_FINISHED", "01")]);
        history.ledger = Some([("t1".to_owned(), 1)].into());
        assert!(check(&history).holds());
        history.ledger = Some([("t1".to_owned(), 1), ("t2".to_owned(), 1)].into());
        assert_eq!(check(&history).n_violations, 1);
    }
}
