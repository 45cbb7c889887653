//! The two changes of an instance that come with time alone.
//!
//! An instance ends its *warm-up* when it has run for its minimum uptime. It is *expunged*, that is, no longer listed,
//! when its agent has been unreachable for too long.

use std::sync::Arc;

use regency_state::model::AgentPhase;
use regency_types::{ClusterTime, DurationMs, TaskId, TaskState, WallTime};

use super::Catalog;
use crate::Instance;

impl Catalog {
    /// Marks the instances that have reached their minimum uptime. It uses the time of the newest log entry, so that all
    /// masters agree.
    pub(super) fn end_warm_ups(&mut self) {
        while let Some((end, id)) = self.due_warm_up() {
            self.warm_up_ends.remove(&(end, id.clone()));
            if let Some(instance) = self.instances.get(&id) {
                self.put_instance(Arc::new(Instance {
                    is_warm: true,
                    ..Instance::clone(instance)
                }));
            }
        }
    }

    /// Returns an entry of `warm_up_ends` whose warm-up is over. Normally that is the earliest entry. But a warm-up
    /// also ends if the clock has gone far back (see `is_warm_up_over`), so the latest entry is checked too.
    fn due_warm_up(&self) -> Option<(WallTime, TaskId)> {
        let earliest_and_latest = [self.warm_up_ends.get_min(), self.warm_up_ends.get_max()];
        earliest_and_latest
            .into_iter()
            .flatten()
            .find(|(end, id)| self.is_warm_up_over(*end, id))
            .cloned()
    }

    fn is_warm_up_over(&self, end: WallTime, id: &TaskId) -> bool {
        let now_ms = self.state.wall().0;
        if end.0 <= now_ms {
            return true;
        }
        let Some(instance) = self.instances.get(id) else {
            return true;
        };
        // If a new leader's clock is behind that of its predecessor, the instance seems to start in the future. When
        // that is a whole warm-up or more away, the warm-up ends now instead of waiting for the clock to catch up.
        let started = instance.time_of_state(TaskState::Running);
        started.is_some_and(|start| start.0 >= now_ms + instance.labels.warm_up_ms())
    }

    pub(super) fn expunge_due_instances(&mut self, now: ClusterTime) {
        while self
            .expunge_times
            .get_min()
            .is_some_and(|(due, _)| *due <= now)
            && let Some((_, id)) = self.expunge_times.remove_min()
        {
            // The refresh derives `is_expunged` from the current time, and so expunges the instance.
            self.refresh_instance(&id);
        }
    }

    pub(super) fn expunge_time(&self, instance: &Instance) -> Option<ClusterTime> {
        let since = self.unreachable_since(instance)?;
        let timeouts = self
            .definition(instance.app())?
            .app
            .unreachable_timeouts()?;
        Some(since + DurationMs::from_secs(timeouts.expunge_after_seconds.into()))
    }

    /// The time since which the agent of an instance is unreachable.
    pub(crate) fn unreachable_since(&self, instance: &Instance) -> Option<ClusterTime> {
        if instance.task.state != TaskState::Unreachable {
            return None;
        }
        match self.state.agent(&instance.task.agent)?.phase {
            AgentPhase::Unreachable { since, .. } => Some(since),
            _ => None,
        }
    }
}
