//! The handler of `BeginTerm`, the first entry of each leader.

use crate::applied::ApplyResult;
use crate::command::BeginTerm;
use crate::effect::Effect;
use crate::model::TermRecord;
use crate::outcome::Refusal;
use crate::state::State;

/// A leader begins its term. The first one gives the cluster its identity.
pub(crate) fn begin(state: &mut State, command: &BeginTerm) -> ApplyResult {
    if state
        .cluster
        .is_some_and(|cluster| cluster != command.cluster)
    {
        return Refusal::WrongCluster.into();
    }
    if let Some(record) = &state.term
        && record.term > command.term
    {
        return Refusal::TermOver(command.term.0).into();
    }
    state.cluster = Some(command.cluster);
    state.term = Some(TermRecord {
        term: command.term,
        master: command.master.clone(),
        began: state.now,
        wall: state.wall,
    });
    ApplyResult::done(vec![Effect::WakeAllocator])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::commands::fixture::{TestCluster, begin_term};
    use regency_types::ClusterId;

    #[test]
    fn the_first_term_names_the_cluster_and_a_foreign_cluster_is_refused() {
        let mut given = TestCluster::new();
        assert_eq!(given.state.cluster(), Some(ClusterId(7)));
        let mut foreign_term = begin_term(2);
        foreign_term.cluster = ClusterId(8);
        let before = given.state.to_parts().cluster;
        assert_eq!(
            given.apply(Command::BeginTerm(foreign_term)).verdict,
            Err(Refusal::WrongCluster)
        );
        assert_eq!(given.state.to_parts().cluster, before);
    }

    #[test]
    fn a_term_that_is_over_cannot_begin() {
        let mut given = TestCluster::new();
        given.ok(Command::BeginTerm(begin_term(5)));
        assert_eq!(
            given.apply(Command::BeginTerm(begin_term(4))).verdict,
            Err(Refusal::TermOver(4))
        );
        assert_eq!(given.state.term().expect("a term began").term.0, 5);
    }
}
