//! The `findings` invariant: faults, clients and drivers observed no other wrong behaviour of the cluster.

use super::Verdict;
use crate::history::History;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "findings",
        "operations on the cluster succeed",
        "Masters restart, resume after a pause, and exit when removed; membership changes and \
         subscriptions succeed; snapshots are valid",
    );
    verdict.count_check();
    for finding in &history.findings {
        verdict.add_noticed_violation(history, finding);
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_finding_is_a_violation() {
        let mut history = History::default();
        assert!(check(&history).holds());
        let finding = "master 1 was started and does not run".to_owned();
        history.findings.push(finding.clone());
        assert_eq!(check(&history).violations, [finding]);
    }
}
