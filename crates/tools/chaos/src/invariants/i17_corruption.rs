//! Invariant I17: a master detects corruption on its disk before it serves the data.

use super::Verdict;
use crate::history::{CorruptionReaction, History};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I17",
        "corruption is detected",
        "Corruption is detected before data is served: the master exits with the reason, or \
         recovers",
    );
    for corruption in &history.corruptions {
        // The master follows the leader again, but its state could not be compared, so nothing was checked.
        if corruption.reaction == CorruptionReaction::Unseen {
            continue;
        }
        verdict.count_check();
        let description = format!("master {}, {}", corruption.master, corruption.description);
        match &corruption.reaction {
            CorruptionReaction::Refused { .. }
            | CorruptionReaction::Repaired
            | CorruptionReaction::Unseen => {}
            CorruptionReaction::Crashed { message } => {
                verdict.add_violation_at(corruption.at_us, format!("{description}: {message}"))
            }
            CorruptionReaction::Differs { digests } => verdict
                .add_violation_at(corruption.at_us, format!("{description}: serves {digests}")),
            CorruptionReaction::Silent => {
                verdict.add_violation_at(
                    corruption.at_us,
                    format!("{description}: neither exits with a reason nor follows"),
                );
            }
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Corruption;

    #[test]
    fn a_replica_that_serves_damage_is_found() {
        let corruption = |reaction| History {
            corruptions: vec![Corruption {
                at_us: 0,
                master: 2,
                description: "bit 3".to_owned(),
                reaction,
            }],
            ..History::default()
        };
        assert!(check(&corruption(CorruptionReaction::Repaired)).holds());
        let message = "checksum".to_owned();
        assert!(check(&corruption(CorruptionReaction::Refused { message })).holds());
        let digests = "a, not b".to_owned();
        assert_eq!(
            check(&corruption(CorruptionReaction::Differs { digests })).n_violations,
            1
        );
        assert_eq!(
            check(&corruption(CorruptionReaction::Silent)).n_violations,
            1
        );
        let message = "exit status: 101".to_owned();
        assert_eq!(
            check(&corruption(CorruptionReaction::Crashed { message })).n_violations,
            1
        );
        assert_eq!(check(&corruption(CorruptionReaction::Unseen)).checked, 0);
    }
}
