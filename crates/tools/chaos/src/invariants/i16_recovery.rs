//! Invariant I16: writes succeed while a sound majority is left, and the cluster recovers after the last fault.

use super::Verdict;
use crate::history::{History, RegisterCall};
use crate::narrative::TimedEvent;
use crate::outages::Outage;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I16",
        "a sound majority writes",
        "Writes succeed within write_within of each fault, also during it if a sound majority is left; \
         after the last one, the cluster recovers within heal_within",
    );
    for outage in &history.outages {
        verdict.count_check();
        if outage.ms > history.write_within_ms {
            let description = format!(
                "{}: no write succeeded for {} ms, although a sound majority was left",
                outage.nemesis.name(),
                outage.ms
            );
            verdict.add_violation_with(description, || outage_events(history, outage));
        }
    }
    if history.healed_after_ms.is_some() {
        verdict.count_check();
    } else if !history.unrecovered_parts.is_empty() {
        // An empty list means that the run did not get that far.
        verdict.count_check();
        let description = format!("not recovered: {}", history.unrecovered_parts.join("; "));
        verdict.add_violation_with(description, || {
            let last_fault = history.phases.last();
            let begin = last_fault.map(|it| TimedEvent::new(it.at_us, "no fault is left"));
            let last_operation = history.operations.last();
            let end = last_operation.map(|it| TimedEvent::new(it.to_us, "the run gives up"));
            begin.into_iter().chain(end).collect()
        });
    }
    verdict
}

fn outage_events(history: &History, outage: &Outage) -> Vec<TimedEvent> {
    let limit_us = outage.from_us + history.write_within_ms * 1000;
    let in_vain = history.operations.iter().filter(|operation| {
        matches!(operation.call, RegisterCall::Write(_))
            && (outage.from_us + 1..=limit_us).contains(&operation.to_us)
    });
    let limit = format!(
        "the limit of {} ms passes; {} writes have failed or timed out",
        history.write_within_ms,
        in_vain.count()
    );
    let mut events = vec![
        TimedEvent::new(outage.from_us, "from here on no write succeeds"),
        TimedEvent::new(limit_us, limit),
    ];
    let next = history.acknowledged_writes().find(|it| it.to_us > limit_us);
    events.extend(next.map(|write| {
        let text = format!("a write succeeds again, at master {}", write.master);
        TimedEvent::new(write.to_us, text)
    }));
    events
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::check_all;
    use crate::invariants::fixtures::{phase, unknown, write};
    use crate::outages::per_fault;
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
    fn a_failover_that_needs_the_end_of_the_fault_is_a_violation_with_a_history() {
        let verdict = |phases| {
            let mut history = History {
                operations: vec![
                    write(900_000, 1_010_000, 1),
                    unknown(1_100_000, 2_100_000, 2),
                    write(16_100_000, 16_200_000, 3),
                ],
                phases,
                write_within_ms: 15_000,
                ..History::default()
            };
            history.outages = per_fault(&history, 17_000_000);
            let mut verdicts = check_all(&history).into_iter();
            verdicts.find(|it| it.id == "I16").expect("a verdict")
        };
        let without_majority = vec![phase(0, 1_000, None), phase(0, 16_020, Some(16_020))];
        assert!(verdict(without_majority).holds());
        let violated = verdict(vec![
            phase(0, 1_000, Some(1_000)),
            phase(0, 16_020, Some(1_000)),
        ]);
        assert_eq!(violated.n_violations, 1);
        let lines: Vec<String> = violated.histories[0]
            .iter()
            .map(ToString::to_string)
            .collect();
        let expected = [
            "   1.000 s  a fault",
            "   1.010 s  from here on no write succeeds",
            "  16.010 s  the limit of 15000 ms passes; 1 writes have failed or timed out",
            "  16.020 s  a fault",
            "  16.200 s  a write succeeds again, at master 1",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_write_outage_may_last_as_long_as_the_limit() {
        let of = |ms| {
            check(&History {
                outages: vec![Outage {
                    nemesis: Nemesis::LeaderKill,
                    since_us: 0,
                    from_us: 0,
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
