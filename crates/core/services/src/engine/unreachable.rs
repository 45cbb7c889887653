//! The treatment of instances on unreachable agents.
//!
//! Such an instance counts towards its app's `instances` until it is *given up*. The app then launches a replacement.

use regency_types::{DurationMs, TaskState};

use super::RoundInputs;
use super::reconcile::Reconciler;
use crate::{Definition, Instance};

/// The time that a returned agent gets to report what happened while it was unreachable.
const RETURN_REPORT_MS: u64 = 5_000;

impl<'a> Reconciler<'_, 'a> {
    /// The active instances that are not given up.
    pub(super) fn counted_instances(
        &self,
        definition: &Definition,
        active: &[&'a Instance],
    ) -> Vec<&'a Instance> {
        active
            .iter()
            .copied()
            .filter(|it| !is_given_up(self.inputs, definition, it))
            .collect()
    }

    /// The unreachable instances of a single-instance app whose successor runs.
    pub(super) fn replaced_single_instances(
        &self,
        definition: &Definition,
        active: &[&'a Instance],
    ) -> Vec<&'a Instance> {
        let is_replaced = definition.app.is_single_instance()
            && active.iter().any(|it| it.task.state == TaskState::Running);
        if !is_replaced {
            return Vec::new();
        }
        active
            .iter()
            .copied()
            .filter(|it| is_given_up(self.inputs, definition, it))
            .collect()
    }
}

/// Whether an instance is unreachable and to be replaced: immediately if it is outdated, otherwise after its timeout.
/// Giving up does not kill it: it may be the only one that serves when its agent returns.
fn is_given_up(inputs: RoundInputs<'_>, newest: &Definition, instance: &Instance) -> bool {
    let Some(unreachable_since) = inputs.catalog.unreachable_since(instance) else {
        return false;
    };
    let is_outdated = !instance.runs_config_of(newest);
    if is_outdated {
        return true;
    }
    newest.app.unreachable_timeouts().is_some_and(|timeouts| {
        let timeout = DurationMs::from_secs(timeouts.inactive_after_seconds.into());
        inputs.now.since(unreachable_since) >= timeout
    })
}

/// Whether an instance was unreachable and its agent has only just reregistered. Its status may then still be the one
/// from before the partition.
pub(super) fn agent_just_returned(inputs: RoundInputs<'_>, instance: &Instance) -> bool {
    if instance.time_of_state(TaskState::Unreachable).is_none() {
        return false;
    }
    let agent = inputs.catalog.state.agent(&instance.task.agent);
    let reregistered = agent.and_then(|agent| agent.reregistered);
    reregistered.is_some_and(|time| time.0.abs_diff(inputs.wall.0) < RETURN_REPORT_MS)
}
