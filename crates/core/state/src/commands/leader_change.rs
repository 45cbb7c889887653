//! The handler of `RecordLeaderChange`: keeps the history of leader changes and their durations.

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::RecordLeaderChange;
use crate::model::{LeaderChange, MasterName};
use crate::outcome::Refusal;
use crate::state::State;

/// Records how the current term began. The first record counts, so a proposal with an unknown outcome may be retried.
pub(crate) fn record(state: &mut State, command: &RecordLeaderChange) -> ApplyResult {
    let Some(current_term) = state.term.as_ref().filter(|t| t.term == command.term) else {
        return Refusal::TermOver(command.term.0).into();
    };
    let newest = state.leader_changes.last().map(|change| change.term);
    if newest >= Some(command.term) {
        return ApplyResult::done(Vec::new());
    }
    state.leader_changes.push_back(LeaderChange {
        term: command.term,
        from: command.from.clone(),
        to: MasterName {
            node: current_term.master.node,
            hostname: current_term.master.hostname.clone(),
        },
        reason: command.reason,
        stages: command.stages,
        agents_expected: command.agents_expected,
        agents_returned: command.agents_returned.min(command.agents_expected),
        at: current_term.began,
        wall: current_term.wall,
    });
    while state.leader_changes.len() > bounds::LEADER_CHANGES_MAX {
        state.leader_changes.pop_front();
    }
    ApplyResult::done(Vec::new())
}

#[cfg(test)]
mod tests {
    use regency_types::{ClusterTime, DurationMs, NodeId, Term};

    use super::*;
    use crate::command::Command;
    use crate::commands::fixture::{TestCluster, begin_term};
    use crate::model::{LeaderChangeReason, LeaderChangeStages};

    fn change(term: u64) -> RecordLeaderChange {
        RecordLeaderChange {
            term: Term(term),
            from: Some(MasterName {
                node: NodeId(3),
                hostname: "m3".into(),
            }),
            reason: LeaderChangeReason::ConnectionLost,
            stages: LeaderChangeStages {
                detection: Some(DurationMs(8)),
                election: Some(DurationMs(5)),
                first_commit: Some(DurationMs(3)),
                ..LeaderChangeStages::default()
            },
            agents_expected: 5,
            agents_returned: 4,
        }
    }

    fn terms(given: &TestCluster) -> Vec<u64> {
        given.state.leader_changes().map(|c| c.term.0).collect()
    }

    #[test]
    fn a_change_is_that_of_the_current_term_and_the_first_record_counts() {
        let mut given = TestCluster::new();
        given.at = ClusterTime(900);
        given.ok(Command::BeginTerm(begin_term(4)));
        given.at = ClusterTime(7_000);
        for other in [3, 5] {
            let refused = given.refused(Command::RecordLeaderChange(change(other)));
            assert_eq!(refused, Refusal::TermOver(other));
        }
        given.ok(Command::RecordLeaderChange(change(4)));
        let noted = given.state.leader_changes().next().expect("one").clone();
        assert_eq!(
            (noted.to.node, noted.to.hostname.as_str()),
            (NodeId(1), "m1")
        );
        assert_eq!(noted.at, ClusterTime(900), "when the term began");
        assert_eq!(noted.outage(), Some(DurationMs(16)));
        assert!(noted.timed_out());
        let mut again = change(4);
        again.reason = LeaderChangeReason::Unknown;
        given.ok(Command::RecordLeaderChange(again));
        assert_eq!(given.state.leader_changes().collect::<Vec<_>>(), [&noted]);
    }

    #[test]
    fn what_was_not_measured_is_no_outage_of_zero() {
        let mut given = TestCluster::new();
        let mut command = change(1);
        command.stages.detection = None;
        command.agents_returned = 9;
        given.ok(Command::RecordLeaderChange(command));
        let noted = given.state.leader_changes().next().expect("one");
        assert_eq!(noted.outage(), None);
        assert_eq!(noted.agents_returned, 5);
    }

    #[test]
    fn only_the_newest_are_kept() {
        let mut given = TestCluster::new();
        let n = bounds::LEADER_CHANGES_MAX as u64 + 3;
        for term in 1..=n {
            given.ok(Command::BeginTerm(begin_term(term)));
            given.ok(Command::RecordLeaderChange(change(term)));
        }
        assert_eq!(terms(&given), (4..=n).collect::<Vec<_>>());
    }
}
