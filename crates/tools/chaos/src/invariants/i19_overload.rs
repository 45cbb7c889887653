//! Invariant I19: overloaded masters mark no live agent unreachable, and the cluster recovers within a minute.

use super::Verdict;
use crate::history::History;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I19",
        "overload loses no agent",
        "Under overload no living agent is marked unreachable, and the cluster is whole within a \
         minute after it",
    );
    for overload in &history.overloads {
        verdict.checked += 1 + overload.n_agents;
        for agent in &overload.marked_unreachable {
            verdict.add_violation_at(
                overload.at_us,
                format!("agent {agent} was alive and marked unreachable"),
            );
        }
        if overload.reconnected_after_ms.is_none() {
            verdict.add_violation_at(
                overload.at_us,
                "the cluster was not whole a minute after the load".to_owned(),
            );
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::OverloadOutcome;

    #[test]
    fn a_marked_agent_and_a_cluster_that_stays_broken_are_found() {
        let of = |marked: &[&str], reconnected_after_ms| {
            let overloads = vec![OverloadOutcome {
                at_us: 0,
                n_agents: 2,
                marked_unreachable: marked.iter().map(ToString::to_string).collect(),
                reconnected_after_ms,
            }];
            check(&History {
                overloads,
                ..History::default()
            })
        };
        assert!(of(&[], Some(900)).holds());
        assert_eq!(of(&["S1"], Some(900)).n_violations, 1);
        assert_eq!(of(&[], None).n_violations, 1);
    }
}
