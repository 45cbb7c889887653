//! The handler of `RaiseFeatureLevel`.
//!
//! The *feature level* says which commands all masters support, and so which may be written to the log.

use crate::applied::ApplyResult;
use crate::command::RaiseFeatureLevel;
use crate::completed_task;
use crate::level::FEATURE_LEVEL_SHARED_STORE;
use crate::state::State;

/// Raises the level. It never goes back; a lower one is no error, so that it may be proposed twice.
pub(crate) fn raise(state: &mut State, command: RaiseFeatureLevel) -> ApplyResult {
    // From this level on, completed tasks are stored without their payload. The existing ones are converted once.
    if state.feature_level() < FEATURE_LEVEL_SHARED_STORE
        && command.level >= FEATURE_LEVEL_SHARED_STORE
    {
        completed_task::compact_all(state);
    }
    state.raise_feature_level(command.level);
    ApplyResult::done(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::commands::fixture::TestCluster;

    #[test]
    fn the_level_only_rises() {
        let mut given = TestCluster::at_level(1);
        let mut seen = vec![given.state.feature_level()];
        for level in [0, 1, 3, 2, 3] {
            given.ok(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }));
            seen.push(given.state.feature_level());
        }
        assert_eq!(seen, [1, 1, 1, 3, 3, 3]);
    }
}
