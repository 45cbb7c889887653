//! Timeouts of the agent's state machine, and its timers for kills and health checks.

use regency_types::DurationMs;

use crate::reason::Reason;

/// The timeouts of the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Until an executor that was asked to shut down is killed, unless it sets its own grace period.
    pub shutdown_grace: DurationMs,
    /// Until a SIGKILL that showed no effect is repeated.
    pub sigkill_retry_interval: DurationMs,
    /// Until an executor that was started must have subscribed.
    pub registration_timeout: DurationMs,
    /// Until an executor must have subscribed again after a restart of the agent.
    pub reregistration_timeout: DurationMs,
}

impl Timing {
    /// The defaults. `shutdown_grace` and `registration_timeout` are those of Mesos. `reregistration_timeout` allows
    /// for executors that wait 15 s between two attempts.
    pub const STANDARD: Self = Self {
        shutdown_grace: DurationMs(5_000),
        sigkill_retry_interval: DurationMs(5_000),
        registration_timeout: DurationMs(60_000),
        reregistration_timeout: DurationMs(20_000),
    };

    /// Between SIGTERM and SIGKILL for tasks without a kill policy that end with their framework or agent. It is what a
    /// Mesos executor gives them, which needs the rest to report their end (launcher/executor.cpp, `shutdown`).
    pub(super) fn task_shutdown_grace(&self) -> DurationMs {
        const REPORTING_MS: u64 = 2_000;
        DurationMs(self.shutdown_grace.0.saturating_sub(REPORTING_MS))
    }
}

/// The time of the next SIGKILL for a process that is being killed.
#[derive(Debug, Clone, Copy)]
pub(super) struct KillTimer {
    /// The time at which the process was asked to terminate.
    grace_started_ms: u64,
    pub(super) at_ms: u64,
}

impl KillTimer {
    pub(super) fn new(now_ms: u64, grace: DurationMs) -> Self {
        Self {
            grace_started_ms: now_ms,
            at_ms: now_ms.saturating_add(grace.0),
        }
    }

    /// A later kill counts from the first one, and can only shorten the wait (Mesos, launcher/executor.cpp).
    pub(super) fn shorten(&mut self, grace: DurationMs) {
        self.at_ms = self
            .at_ms
            .min(self.grace_started_ms.saturating_add(grace.0));
    }
}

/// The time by which an executor must subscribe.
#[derive(Debug, Clone, Copy)]
pub(super) struct SubscriptionDeadline {
    pub(super) at_ms: u64,
    /// The reason reported for the executor's tasks.
    pub(super) reason_if_missed: Reason,
}

/// The in-memory state of a running health check.
#[derive(Debug, Clone)]
pub(super) struct HealthCheckState {
    /// Until then failures do not count, if the task was never healthy.
    pub(super) grace_until_ms: u64,
    /// Failures in a row.
    pub(super) failures: u32,
    /// The message that was last reported in the grace period.
    pub(super) last_failure_message: Option<String>,
}
