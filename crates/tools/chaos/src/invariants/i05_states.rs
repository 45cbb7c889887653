//! Invariant I5: task states only advance, and a terminal state is final.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::history::{FrameworkEventKind, History};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I5",
        "task states only advance",
        "The states of a task advance, and a terminal state is final",
    );
    let mut seen_uuids: BTreeSet<&str> = BTreeSet::new();
    // The last state of each task, with its rank.
    let mut last: BTreeMap<&str, (&str, u8)> = BTreeMap::new();
    for event in &history.framework_events {
        let FrameworkEventKind::Updated {
            task, state, uuid, ..
        } = &event.kind
        else {
            continue;
        };
        // A repeated update was already checked.
        if !uuid.is_empty() && !seen_uuids.insert(uuid) {
            continue;
        }
        verdict.count_check();
        let Some(rank) = rank(state) else {
            verdict.add_violation_about(
                history,
                task,
                format!("{task} has the unknown state {state}"),
            );
            continue;
        };
        match last.get(task.as_str()) {
            Some((ended, RANK_TERMINAL)) if *ended != state => {
                verdict.add_violation_about(
                    history,
                    task,
                    format!("{task} is {state} after the terminal state {ended}"),
                );
            }
            // An agent that was unreachable may report any state.
            Some((_, RANK_UNREACHABLE)) | None => {}
            Some((before, rank_before)) if rank < *rank_before && rank != RANK_UNREACHABLE => {
                verdict.add_violation_about(
                    history,
                    task,
                    format!("{task} is {state} after {before}"),
                );
            }
            Some(_) => {}
        }
        last.insert(task, (state, rank));
    }
    verdict
}

/// Rank of `TASK_UNREACHABLE`, which may come between any two states.
const RANK_UNREACHABLE: u8 = 0;
/// Rank of all terminal states.
const RANK_TERMINAL: u8 = 5;

/// The position of a state in the life cycle of a task.
fn rank(state: &str) -> Option<u8> {
    Some(match state {
        "TASK_UNREACHABLE" => RANK_UNREACHABLE,
        "TASK_STAGING" => 1,
        "TASK_STARTING" => 2,
        "TASK_RUNNING" => 3,
        "TASK_KILLING" => 4,
        "TASK_FINISHED"
        | "TASK_FAILED"
        | "TASK_KILLED"
        | "TASK_ERROR"
        | "TASK_LOST"
        | "TASK_DROPPED"
        | "TASK_GONE"
        | "TASK_GONE_BY_OPERATOR" => RANK_TERMINAL,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{framework, updated};

    fn check_states(states: &[&str]) -> Verdict {
        let updates = states.iter().zip(0..);
        check(&framework(updates.map(|(state, n)| {
            updated("t", &format!("TASK_{state}"), &format!("{n:02x}"))
        })))
    }

    #[test]
    fn states_move_forward_to_one_end() {
        assert!(check_states(&["STARTING", "RUNNING", "RUNNING", "FINISHED"]).holds());
        assert!(check_states(&["RUNNING", "UNREACHABLE", "RUNNING", "KILLING", "KILLED"]).holds());
        assert!(check_states(&["ERROR"]).holds());
        assert_eq!(check_states(&["RUNNING", "STARTING"]).n_violations, 1);
        assert_eq!(check_states(&["FINISHED", "RUNNING"]).n_violations, 1);
        assert_eq!(check_states(&["FINISHED", "FAILED"]).n_violations, 1);
        assert_eq!(check_states(&["FINISHED", "UNREACHABLE"]).n_violations, 1);
        assert_eq!(check_states(&["HAPPY"]).n_violations, 1);
    }

    #[test]
    fn a_redelivered_update_is_not_a_step_back() {
        let again = [
            updated("t", "TASK_STARTING", "01"),
            updated("t", "TASK_RUNNING", "02"),
            updated("t", "TASK_STARTING", "01"),
        ];
        assert!(check(&framework(again)).holds());
    }
}
