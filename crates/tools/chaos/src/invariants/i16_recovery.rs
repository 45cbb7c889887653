//! Invariant I16: writes succeed soon after each fault, and the cluster recovers after the last one.

use super::Verdict;
use crate::history::History;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I16",
        "Writes succeed within write_within of each fault, also during it if a majority is left; \
         after the last one, the cluster recovers within heal_within",
    );
    for outage in &history.outages {
        verdict.count_check();
        if outage.ms > history.write_within_ms {
            verdict.add_violation(format!(
                "{}: write outage of {} ms at {} s, although a majority was available",
                outage.nemesis.name(),
                outage.ms,
                outage.since_us / 1_000_000
            ));
        }
    }
    if history.healed_after_ms.is_some() {
        verdict.count_check();
    } else if !history.unrecovered_parts.is_empty() {
        // An empty list means that the run did not get that far.
        verdict.count_check();
        verdict.add_violation(format!(
            "not recovered: {}",
            history.unrecovered_parts.join("; ")
        ));
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outages::Outage;
    use crate::scenario::Nemesis;

    #[test]
    fn a_cluster_that_does_not_recover_is_a_violation() {
        let mut history = History {
            healed_after_ms: Some(1),
            ..History::default()
        };
        assert!(check(&history).holds());
        history.healed_after_ms = None;
        history.unrecovered_parts.push("no leader".to_owned());
        assert_eq!(check(&history).violations, ["not recovered: no leader"]);
        history.unrecovered_parts.clear();
        assert_eq!(check(&history).checked, 0, "nobody looked");
    }

    #[test]
    fn a_write_outage_may_last_as_long_as_the_limit() {
        let of = |ms| {
            check(&History {
                outages: vec![Outage {
                    nemesis: Nemesis::LeaderKill,
                    since_us: 0,
                    ms,
                }],
                write_within_ms: 100,
                ..History::default()
            })
        };
        assert!(of(100).holds());
        assert_eq!(of(101).n_violations, 1);
    }
}
