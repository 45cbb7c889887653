//! Invariant I1: a launch starts at most once, and has exactly one definite outcome.
//!
//! Outcomes are the terminal updates that the framework received. Starts are counted in the *ledger*, a file to
//! which each task appends its id.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::history::{FrameworkEventKind, History};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I1",
        "a launch has one outcome",
        "A launch starts at most once, and exactly one definite outcome is reported",
    );
    let mut launched = BTreeSet::new();
    // The state and uuid of the terminal updates of each task; a repeated update has the same uuid.
    let mut terminal_updates: BTreeMap<&str, BTreeSet<(&str, &str)>> = BTreeMap::new();
    for event in &history.framework_events {
        match &event.kind {
            FrameworkEventKind::Launched { task } => {
                launched.insert(task.as_str());
            }
            FrameworkEventKind::Updated {
                task,
                state,
                terminal: true,
                uuid,
            } => {
                let ends = terminal_updates.entry(task).or_default();
                // A reconciliation returns the terminal state without a uuid. It counts only if that state is new.
                if !uuid.is_empty() || !ends.iter().any(|(end_state, _)| end_state == state) {
                    ends.insert((state, uuid));
                }
            }
            _ => {}
        }
    }
    for task in launched {
        verdict.count_check();
        match terminal_updates.get(task) {
            // The cluster did not recover, which invariant I16 reports.
            None if history.healed_after_ms.is_none() => {}
            None => {
                verdict.add_violation_about(history, task, format!("no terminal update for {task}"))
            }
            Some(ends) if ends.len() > 1 => {
                let states: Vec<&str> = ends.iter().map(|(state, _)| *state).collect();
                let description =
                    format!("{task} has several terminal updates: {}", states.join(", "));
                verdict.add_violation_about(history, task, description);
            }
            Some(_) => {}
        }
    }
    for (task, starts) in history.ledger.iter().flatten() {
        verdict.count_check();
        if *starts > 1 {
            verdict.add_violation_about(history, task, format!("{task} ran {starts} times"));
        }
        // Its framework would launch it again.
        let mut ends = terminal_updates.get(task.as_str()).into_iter().flatten();
        if ends.any(|(state, _)| *state == "TASK_DROPPED") {
            verdict.add_violation_about(history, task, format!("{task} ran, and is TASK_DROPPED"));
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{framework, launched, updated};

    #[test]
    fn a_repeated_terminal_update_is_allowed_and_other_outcomes_are_violations() {
        let base = || launched("t", "o", false).into_iter();
        let end = || updated("t", "TASK_FINISHED", "a");
        let good = framework(base().chain([updated("t", "TASK_RUNNING", "r"), end(), end()]));
        assert!(check(&good).holds());
        let mut open = framework(base());
        assert_eq!(check(&open).n_violations, 1, "no fate");
        open.healed_after_ms = None;
        assert_eq!(check(&open).n_violations, 0, "no fate yet");
        let repeated = base().chain([end(), updated("t", "TASK_FINISHED", "")]);
        assert!(check(&framework(repeated)).holds());
        for (state, uuid) in [
            ("TASK_LOST", "b"),
            ("TASK_FINISHED", "b"),
            ("TASK_LOST", ""),
        ] {
            let two = framework(base().chain([end(), updated("t", state, uuid)]));
            assert_eq!(check(&two).n_violations, 1);
        }
        let mut again = good;
        again.ledger = Some([("t".to_owned(), 2)].into());
        assert_eq!(check(&again).violations, ["t ran 2 times"]);
        let mut dropped = framework(base().chain([updated("t", "TASK_DROPPED", "a")]));
        assert!(check(&dropped).holds());
        dropped.ledger = Some([("t".to_owned(), 1)].into());
        assert_eq!(check(&dropped).violations, ["t ran, and is TASK_DROPPED"]);
    }
}
