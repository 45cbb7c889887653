//! The `crashes` invariant: no process exits unexpectedly.

use super::Verdict;
use crate::history::History;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "crashes",
        "no process crashes",
        "No process exits unexpectedly",
    );
    if history.sees_crashes {
        verdict.count_check();
    }
    for crash in &history.crashes {
        verdict.add_noticed_violation(history, crash);
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_is_found() {
        let mut history = History::default();
        assert_eq!(check(&history).checked, 0, "nobody looked");
        history.sees_crashes = true;
        assert!(check(&history).holds());
        history.crashes.push("master 1 ended: exit 101".to_owned());
        assert_eq!(check(&history).n_violations, 1);
    }
}
