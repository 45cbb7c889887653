//! Task statistics: counts by state, and the ages of unacknowledged status updates.

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_state::model::Task;
use regency_state::{Difference, State};
use regency_types::{ClusterTime, TaskKey, TaskState};

use crate::ages::Ages;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tasks {
    by_state: BTreeMap<TaskState, u64>,
    /// The tasks with an unacknowledged update, each with the time at which that was first seen
    /// here. The state does not record that time.
    pub(crate) unacked: Ages<TaskKey>,
}

/// Whether a task counts as using its resources. An unreachable one does not, since its agent's
/// resources do not count as the cluster's.
pub(crate) fn uses_resources(task: &Task) -> bool {
    !task.is_terminal() && task.state != TaskState::Unreachable
}

impl Tasks {
    pub(crate) fn count(&self, state: TaskState) -> u64 {
        self.by_state.get(&state).copied().unwrap_or(0)
    }

    /// Updates the counts and ages for a task that was added, changed or removed. Returns the task's final state if
    /// this change ended it.
    pub(crate) fn follow(
        &mut self,
        change: Difference<'_, Task>,
        new_state: &State,
    ) -> Option<TaskState> {
        self.follow_counts(change);
        self.follow_unacked(change, new_state.now());
        final_state_if_just_ended(change, new_state)
    }

    fn follow_counts(&mut self, change: Difference<'_, Task>) {
        if let Some(task) = change.after {
            *self.by_state.entry(task.state).or_default() += 1;
        }
        if let Some(task) = change.before {
            let count = self.by_state.entry(task.state).or_default();
            *count -= 1;
            if *count == 0 {
                self.by_state.remove(&task.state);
            }
        }
    }

    /// The age belongs to one status update, so it starts again when another update becomes the unacknowledged one.
    fn follow_unacked(&mut self, change: Difference<'_, Task>, now: ClusterTime) {
        let uuid = |task: Option<&Arc<Task>>| {
            let unacked = task.and_then(|task| task.unacked.as_ref());
            unacked.map(|update| update.uuid)
        };
        let old_unacked = uuid(change.before);
        let new_unacked = uuid(change.after);
        if old_unacked != new_unacked
            && let Some(task) = change.before.or(change.after)
        {
            if new_unacked.is_some() {
                self.unacked.insert(&task.key, now);
            } else {
                self.unacked.remove(&task.key);
            }
        }
    }
}

fn final_state_if_just_ended(change: Difference<'_, Task>, new_state: &State) -> Option<TaskState> {
    let previously_live = change.before.filter(|task| !task.is_terminal())?;
    let end = match change.after {
        Some(current) => Some(current.state),
        None => new_state.final_state_of(previously_live),
    };
    end.filter(|state| state.is_terminal())
}
