//! Invariant I9: no task is lost because of a failover.

use super::Verdict;
use crate::history::{FrameworkEventKind, History};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I9",
        "failovers lose no task",
        "No task is lost or unreachable: no fault disconnects an agent for as long as its timeout",
    );
    for event in &history.framework_events {
        if let FrameworkEventKind::Updated { task, state, .. } = &event.kind {
            verdict.count_check();
            if matches!(state.as_str(), "TASK_LOST" | "TASK_UNREACHABLE") {
                verdict.add_violation_about(history, task, format!("{task} is {state}"));
            }
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{framework, updated};

    #[test]
    fn lost_and_unreachable_tasks_are_violations_and_dropped_ones_are_not() {
        let of = |state: &str| check(&framework([updated("t", state, "01")]));
        assert!(of("TASK_FINISHED").holds());
        assert!(of("TASK_DROPPED").holds());
        assert_eq!(of("TASK_LOST").n_violations, 1);
        assert_eq!(of("TASK_UNREACHABLE").n_violations, 1);
    }
}
