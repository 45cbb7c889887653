//! The handler of `ReportStateHash`: stores the state hashes that masters report, to detect divergence.

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::ReportStateHash;
use crate::state::State;

/// Stores a master's state hash. Its first report for an index counts; only the newest [`bounds::STATE_HASHES_MAX`] are
/// kept.
///
/// The state does not compare them: that needs the membership, which it does not know.
pub(crate) fn report(state: &mut State, command: &ReportStateHash) -> ApplyResult {
    let key = (command.index, command.schema, command.node);
    state.state_hashes.entry(key).or_insert(command.digest);
    if state.state_hashes.len() > bounds::STATE_HASHES_MAX
        && let Some(oldest) = state.state_hashes.keys().next().copied()
    {
        state.state_hashes.remove(&oldest);
    }
    ApplyResult::done(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::commands::fixture::TestCluster;
    use regency_types::NodeId;

    fn hash_report(node: u64, index: u64, digest: u128) -> ReportStateHash {
        ReportStateHash {
            node: NodeId(node),
            index,
            schema: 1,
            digest,
        }
    }

    fn kept(given: &TestCluster) -> Vec<ReportStateHash> {
        given.state.state_hashes().collect()
    }

    #[test]
    fn the_first_report_of_a_master_for_an_entry_counts() {
        let mut given = TestCluster::new();
        for report in [
            hash_report(2, 1000, 7),
            hash_report(1, 1000, 7),
            hash_report(2, 1000, 8),
        ] {
            given.ok(Command::ReportStateHash(report));
        }
        assert_eq!(
            kept(&given),
            [hash_report(1, 1000, 7), hash_report(2, 1000, 7)]
        );
        let other_form = ReportStateHash {
            schema: 2,
            ..hash_report(2, 1000, 9)
        };
        given.ok(Command::ReportStateHash(other_form));
        assert_eq!(kept(&given).len(), 3);
    }

    #[test]
    fn only_the_newest_are_kept() {
        let mut given = TestCluster::new();
        let max = bounds::STATE_HASHES_MAX as u64;
        for index in (0..max + 5).rev() {
            given.ok(Command::ReportStateHash(hash_report(1, index, 1)));
        }
        let kept = kept(&given);
        assert_eq!(kept.len() as u64, max);
        assert_eq!(kept[0].index, 5);
        given.ok(Command::ReportStateHash(hash_report(1, max + 5, 1)));
        assert_eq!(
            given.state.state_hashes().next(),
            Some(hash_report(1, 6, 1))
        );
    }
}
