//! The retry policy of a job: which failures are retried, how often, and after which delay.
//!
//! A run executes its job once for each *index*, a position in the job's array. An *attempt* is one task for one index,
//! and a retry is a further attempt for the same index.
//!
//! A job asks for retries with `retries`, or with `restart`, the field of the job scheduler Metronome.
//!
//! The delay grows by a factor with each failure: with the defaults it is 1, 2, 4, 8 seconds and so
//! on. It stops growing at `maxLaunchDelay`.

use regency_types::DurationMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::RunSpec;

/// Metronome's policy: retry without a limit of count, for as long as the run is younger than the deadline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Restart {
    policy: RestartPolicy,
    #[serde(skip_serializing_if = "Option::is_none")]
    active_deadline_seconds: Option<u32>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum RestartPolicy {
    #[default]
    Never,
    OnFailure,
}

impl Restart {
    /// Whether an attempt after `delay` would start before the run's deadline, if there is one.
    fn is_before_deadline(&self, run_age: DurationMs, delay: DurationMs) -> bool {
        self.time_limit()
            .is_none_or(|limit| run_age.0 + delay.0 < limit.0)
    }

    /// The time for restarts, from when the run may start.
    pub(crate) fn time_limit(&self) -> Option<DurationMs> {
        // Metronome's clients send 0 for none.
        let seconds = self.active_deadline_seconds.filter(|it| *it > 0)?;
        Some(DurationMs::from_secs(seconds.into()))
    }
}

/// The retries of each index.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Retries {
    /// The attempts after the first.
    pub(crate) count: u32,
    #[serde(default = "one_second")]
    pub(crate) delay_seconds: f64,
    #[serde(default = "double")]
    pub(crate) backoff_factor: f64,
    /// If any are listed, only these are retried.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) on_exit_status: Vec<u8>,
    /// Exit statuses after which no attempt follows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) not_on_exit_status: Vec<u8>,
}

impl Retries {
    /// Whether both lists of statuses allow a retry after this one.
    fn applies_to(&self, status: u8) -> bool {
        let is_included = self.on_exit_status.is_empty() || self.on_exit_status.contains(&status);
        is_included && !self.not_on_exit_status.contains(&status)
    }
}

fn one_second() -> f64 {
    1.0
}

fn double() -> f64 {
    2.0
}

impl RunSpec {
    /// Whether the job asks for any kind of retry, so that the document of a run needs space for further attempts.
    /// `retry_lost_after_seconds` counts too, because it repeats an attempt whose agent stays unreachable that long.
    pub(crate) fn has_retries(&self) -> bool {
        self.retries.is_some()
            || self.restart.policy == RestartPolicy::OnFailure
            || self.retry_lost_after_seconds.is_some()
    }

    /// Whether the job's author accepts that a command which was interrupted starts again.
    pub(crate) fn is_repeatable(&self) -> bool {
        let allows_retry = match &self.retries {
            Some(retries) => retries.count > 0,
            None => self.restart.policy == RestartPolicy::OnFailure,
        };
        allows_retry || self.preemptible
    }

    /// The delay before the next attempt of an index that has failed `failures` times; `None` if there is none.
    /// An attempt that did not exit by itself has no `exit_status`, and the lists of statuses do not apply to it.
    pub(crate) fn retry_delay(
        &self,
        failures: u32,
        exit_status: Option<u8>,
        run_age: DurationMs,
    ) -> Option<DurationMs> {
        let (first_delay, factor) = match &self.retries {
            Some(retries) => {
                let is_retried = failures <= retries.count
                    && exit_status.is_none_or(|status| retries.applies_to(status));
                if !is_retried {
                    return None;
                }
                (retries.delay_seconds, retries.backoff_factor)
            }
            None if self.restart.policy == RestartPolicy::OnFailure => (one_second(), double()),
            None => return None,
        };
        // The growth stays finite, since a delay of 0 times infinity is not a number.
        let growth = factor.powf(failures.saturating_sub(1).into()).min(f64::MAX);
        // `maxLaunchDelay` limits only the growth: it does not shorten a first delay that is longer.
        let seconds_max = f64::from(self.max_launch_delay).max(first_delay);
        let seconds = (first_delay * growth).min(seconds_max);
        let delay = DurationMs((seconds * 1000.0) as u64);
        self.restart
            .is_before_deadline(run_age, delay)
            .then_some(delay)
    }
}
