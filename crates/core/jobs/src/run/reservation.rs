//! The space that an unfinished run reserves in the document store. It is an upper bound on the
//! run's JSON, so that a full store never refuses a later write of the run.
//!
//! A run executes its job once for each of `count` *indexes*. An *attempt* is one task for one
//! index, and the *slots* are the attempts that may run at a time.

use serde::{Deserialize, Serialize};

use super::attempts::RECENT_MAX;
use super::{DRAINED_MESSAGE, MESSAGE_BYTES_MAX, Run};
use crate::Definition;
use crate::federation::record::Route;
use crate::spec::{RunSpec, is_default};

// Upper bounds on the size of each part of a run in JSON.

/// The fields whose size does not depend on the job, including one message.
const FIXED_BYTES: usize = 700 + MESSAGE_BYTES_MAX;
/// One attempt that has not ended.
const ACTIVE_ATTEMPT_BYTES: usize = 200;
/// One attempt that has ended, with the longest possible message.
pub(super) const ENDED_BYTES: usize = 280 + MESSAGE_BYTES_MAX;
/// One attempt that was killed by the drain of its agent, and so has a known message.
const DRAINED_ATTEMPT_BYTES: usize = 280 + DRAINED_MESSAGE.len();
/// The failed launches on one agent.
const FAILED_LAUNCHES_BYTES: usize = 100;
/// One index that waits for the start time of its next attempt.
const RETRY_BYTES: usize = 60;
/// The id under which another cluster has placed the run in this one, and that cluster's hold.
const PLACEMENT_ID_BYTES: usize = 200;
/// The times that a run records for a deadline, or for the limit of its restarts.
const TIME_LIMIT_BYTES: usize = 60;
/// One index in the list of pending or failed indexes.
const INDEX_BYTES: usize = 7;

/// The limits with which a run was created. They are 0 if the cluster was below feature level 15,
/// whose masters stored no limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunLimits {
    /// The maximum size of the run's outputs, measured as `NAME=value` lines.
    pub(crate) output_bytes: usize,
    /// The indexes that may wait for a retry without taking a slot.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) delayed_indexes: u32,
}

impl Run {
    /// Gives the run this definition, and reserves the most space that the run can need under that
    /// definition. Called for a new run, and again when a user retries it.
    pub(crate) fn set_definition_and_reserve(
        &mut self,
        definition: &Definition,
        limits: RunLimits,
    ) {
        let spec = &definition.job.run;
        self.version = definition.version;
        let dependencies = definition.job.dependencies.iter().map(|it| &it.id);
        let left_out = dependencies.filter(|id| !self.has_parent(id));
        self.left_out = Some(left_out.cloned().collect());
        self.is_gang = spec.gang.is_some();
        self.user = definition.run_as().user;
        self.priority = self.origin.priority.unwrap_or(spec.priority);
        // A retried run may have run in another cluster (a peer). The new `peer_route` no longer names that
        // cluster, so the attempts are forgotten, whose task ids are valid only there.
        if self.peer_placement().is_some() {
            self.forget_attempts();
        }
        self.peer_route = Route::for_job(definition).map(Box::new);
        let n_slots = spec.slots().min(self.count);
        self.limits = RunLimits {
            // A retried run may already hold outputs up to its earlier limit.
            output_bytes: limits.output_bytes.max(self.limits.output_bytes),
            delayed_indexes: if spec.has_retries() {
                limits.delayed_indexes.min(self.count - n_slots)
            } else {
                0
            },
        };
        self.reserve_space(definition, n_slots);
    }

    /// Makes an unfinished run that had no children keep its outputs from now on.
    pub(crate) fn keep_outputs(&mut self) {
        self.has_children = true;
        self.reserved_bytes += self.reserved_for_outputs();
    }

    /// Sets `reserved_bytes` to the sum of the bounds of all parts, with `n_slots` attempts at a time.
    fn reserve_space(&mut self, definition: &Definition, n_slots: u32) {
        let spec = &definition.job.run;
        let n_time_limits = usize::from(spec.deadline_seconds.is_some())
            + usize::from(spec.restart.time_limit().is_some());
        self.reserved_bytes = FIXED_BYTES
            + n_time_limits * TIME_LIMIT_BYTES
            + self.known_fields_bytes()
            + self.reserved_for_attempts(spec, n_slots)
            + self.reserved_for_outputs()
            + self.reserved_for_peers(definition)
            + self.limits.delayed_indexes as usize * RETRY_BYTES
            + self.count as usize * INDEX_BYTES
            + self.reserved_for_pools(spec);
    }

    /// The real size of the fields that differ between runs, but are known already.
    fn known_fields_bytes(&self) -> usize {
        let fields = serde_json::json!([
            self.origin,
            self.parents,
            self.user,
            self.submitter,
            self.key.job,
            self.selection,
            self.limits,
            self.left_out
        ]);
        fields.to_string().len()
    }

    fn reserved_for_attempts(&self, spec: &RunSpec, n_slots: u32) -> usize {
        // A run that has launched tasks before is being retried by a user, and may still hold its earlier attempts.
        let has_single_attempt =
            self.count == 1 && !spec.has_retries() && !spec.preemptible && self.launches == 0;
        if has_single_attempt {
            // The attempt, which is largest once it has ended. A leader of 0.4.0 may add one that a drain has killed.
            DRAINED_ATTEMPT_BYTES + ENDED_BYTES
        } else {
            // The running attempts, the recently ended ones, the first failure, and the agents of failed launches.
            n_slots as usize * ACTIVE_ATTEMPT_BYTES
                + (RECENT_MAX + 1) * ENDED_BYTES
                + self.n_agents_of_failed_launches_max() * FAILED_LAUNCHES_BYTES
        }
    }

    /// Outputs are `NAME=value` lines, kept only if other runs depend on this one. The shortest
    /// line grows most in JSON: `A=` and a newline are 3 bytes, and `"A":"",` is 7.
    fn reserved_for_outputs(&self) -> usize {
        if self.has_children {
            self.limits.output_bytes * 7 / 3
        } else {
            0
        }
    }

    fn reserved_for_peers(&self, definition: &Definition) -> usize {
        let route_bytes = if self.peer_route.is_some() {
            Route::bytes_max(definition)
        } else {
            0
        };
        let is_placed_here_by_peer = self.guest_placement.is_some();
        let placement_bytes = if is_placed_here_by_peer {
            PLACEMENT_ID_BYTES
        } else {
            0
        };
        route_bytes + placement_bytes
    }
}
