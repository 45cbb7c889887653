//! The attempts of a run: their stored records, the choice of the next attempt, and the history of
//! ended ones.
//!
//! A run executes its job once for each *index* of its array. An *attempt* is one task for one
//! index, and takes one of the run's *slots*, which bound its parallelism.

use regency_types::{ClusterTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{DRAINED_MESSAGE, Outcome, Run};
use crate::market::Deposit;
use crate::spec::is_default;

/// Ended attempts that a run keeps, beside its first failure.
pub(super) const RECENT_MAX: usize = 3;

/// An index that waits for its next attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingRetry {
    pub(crate) index: u32,
    pub(crate) failures: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) drains: u32,
    pub(crate) at: ClusterTime,
}

/// An attempt whose task was launched, and whose end is not recorded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ActiveAttempt {
    pub(crate) index: u32,
    /// Its number among the launches of the run.
    pub(crate) launch: u64,
    /// The earlier failures of its index.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) failures: u32,
    /// The earlier attempts of its index that a drain has ended, and that used no retry.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) drains: u32,
    /// Recorded only if the job has a timeout or a deadline.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) start: Option<AttemptStart>,
    /// Whether it was killed for its timeout.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) timed_out: bool,
    /// Whether it was killed for other work.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) preempted: bool,
    /// The credits that were taken for it, in a pool with prices.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) deposit: Option<Deposit>,
}

/// The start of an attempt's command. The agent's clock is recorded too, because cluster time does
/// not advance without a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AttemptStart {
    pub(crate) at: ClusterTime,
    pub(crate) agent_wall: WallTime,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndedAttempt {
    pub(crate) index: u32,
    pub(crate) launch: u64,
    /// Its number among the attempts of its index, from 1.
    pub(crate) attempt: u32,
    /// As [`ActiveAttempt::drains`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) drains: u32,
    pub(crate) outcome: Outcome,
    /// The exit status, if its command exited by itself or timed out.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) status: Option<u8>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) message: String,
    pub(crate) agent: Option<String>,
    pub(crate) started: Option<WallTime>,
    pub(crate) finished: WallTime,
}

impl PendingRetry {
    /// The attempt that it waits for, without a launch number.
    pub(crate) fn attempt(&self) -> ActiveAttempt {
        ActiveAttempt {
            index: self.index,
            failures: self.failures,
            drains: self.drains,
            ..ActiveAttempt::default()
        }
    }
}

impl ActiveAttempt {
    /// Its number among the attempts of its index, from 1. After a preemption, or a launch that never ran or was given
    /// up, the number is used again.
    pub(crate) fn number(&self) -> u32 {
        self.failures + self.drains + 1
    }
}

impl EndedAttempt {
    /// The failures of its index before this attempt.
    pub(crate) fn n_earlier_failures(&self) -> u32 {
        self.attempt - 1 - self.drains
    }

    /// The next attempt of its index, which uses no retry.
    pub(crate) fn repetition(&self, at: ClusterTime) -> PendingRetry {
        PendingRetry {
            index: self.index,
            failures: self.n_earlier_failures(),
            drains: self.drains + u32::from(self.message == DRAINED_MESSAGE),
            at,
        }
    }

    /// The next attempt of its index, which uses a retry.
    pub(crate) fn retry(&self, at: ClusterTime) -> PendingRetry {
        PendingRetry {
            index: self.index,
            failures: self.n_earlier_failures() + 1,
            drains: self.drains,
            at,
        }
    }
}

impl Run {
    /// The number of attempts that may start at `now`: retries that are due, and pending indexes.
    pub(crate) fn n_startable(&self, slots: u32, now: ClusterTime) -> usize {
        let n_free = (slots as usize).saturating_sub(self.active.len());
        // Up to `delayed_indexes` indexes may wait for a retry without a slot. Each further one keeps a slot from new
        // indexes: if 3 wait and the limit is 2, then 4 free slots take 3 new indexes.
        let n_kept_for_retries = self
            .retrying
            .len()
            .saturating_sub(self.limits.delayed_indexes as usize);
        let n_new_max = n_free.saturating_sub(n_kept_for_retries);
        let n_due = self.retrying.iter().filter(|retry| retry.at <= now).count();
        let n_new = n_new_max.min(self.pending.len() as usize);
        n_free.min(n_due + n_new)
    }

    /// The attempt that would start next at `now`, if any may.
    pub(crate) fn next_attempt(&self, slots: u32, now: ClusterTime) -> Option<ActiveAttempt> {
        if self.n_startable(slots, now) == 0 {
            return None;
        }
        let attempt = match self.retrying.iter().find(|retry| retry.at <= now) {
            Some(retry) => retry.attempt(),
            None => ActiveAttempt {
                index: self.pending.first()?,
                ..ActiveAttempt::default()
            },
        };
        Some(ActiveAttempt {
            launch: self.launches + 1,
            ..attempt
        })
    }

    /// Whether no attempt is active, although one is ready to start.
    pub(crate) fn is_idle_with_attempt_ready(&self, now: ClusterTime) -> bool {
        // A single slot is free only if no attempt is active.
        let slots = 1;
        self.next_attempt(slots, now).is_some()
    }

    /// Records a launch. Returns false, and changes nothing, if the index does not wait.
    pub(crate) fn record_launch(&mut self, attempt: ActiveAttempt, wall: WallTime) -> bool {
        let is_its_retry = |retry: &PendingRetry| retry.index == attempt.index;
        if let Some(position) = self.retrying.iter().position(is_its_retry) {
            self.retrying.remove(position);
        } else {
            let was_pending = self.pending.remove(attempt.index);
            if !was_pending {
                return false;
            }
        }
        self.launches = self.launches.max(attempt.launch);
        self.started.get_or_insert(wall);
        self.active.push(attempt);
        true
    }

    /// Whether the task of an attempt is to be killed.
    pub(crate) fn must_kill(&self, attempt: &ActiveAttempt) -> bool {
        attempt.timed_out
            || attempt.preempted
            || self.stop_request.is_some()
            || self.gang_abort.is_some()
    }

    /// Adds an ended attempt to the short history. Successes are evicted before failures, and of
    /// the attempts that the drain of an agent ended, only the last is kept.
    pub(crate) fn add_to_history(&mut self, ended: EndedAttempt) {
        if ended.message == DRAINED_MESSAGE {
            self.recent_attempts
                .retain(|attempt| attempt.message != DRAINED_MESSAGE);
        }
        if self.recent_attempts.len() >= RECENT_MAX {
            let success = self
                .recent_attempts
                .iter()
                .position(|attempt| attempt.outcome == Outcome::Succeeded);
            // The oldest failure stays, since it is often the cause of the others.
            let second_oldest = 1;
            self.recent_attempts
                .remove(success.unwrap_or(second_oldest));
        }
        self.recent_attempts.push(ended);
    }

    /// The attempt whose stderr is kept: the first failure that was not retried, or else the last
    /// failure.
    pub(crate) fn reported_failure(&self) -> Option<&EndedAttempt> {
        let has_failed = |it: &&EndedAttempt| it.outcome.is_failure();
        self.first_failure
            .as_ref()
            .or_else(|| self.recent_attempts.iter().rfind(has_failed))
    }
}
