//! Aggregation of a task's health checks into one health status.

use std::sync::{Mutex, PoisonError};

/// A health status that is due to be reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HealthReport {
    Healthy,
    Unhealthy,
}

/// The failures in a row of each check; `None` before its first result.
#[derive(Debug)]
pub(super) struct CombinedHealth(Mutex<Vec<Option<u32>>>);

impl CombinedHealth {
    pub(super) fn new(n_checks: usize) -> Self {
        Self(Mutex::new(vec![None; n_checks]))
    }

    /// Takes a result of one check, and returns what to report, if anything: health when all pass, and a failure when
    /// the longest run of failures grows. So checks that fail together count once.
    /// Example: if the checks A, B and A fail in this order, only the two failures of A are reported.
    pub(super) fn record_result(&self, check: usize, has_passed: bool) -> Option<HealthReport> {
        let mut failure_counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if has_passed {
            failure_counts[check] = Some(0);
            let all_pass = failure_counts.iter().all(|count| *count == Some(0));
            return if all_pass {
                Some(HealthReport::Healthy)
            } else {
                None
            };
        }
        let earlier_failures = failure_counts[check].unwrap_or(0);
        let extends_longest_run = failure_counts
            .iter()
            .all(|count| count.unwrap_or(0) <= earlier_failures);
        failure_counts[check] = Some(earlier_failures.saturating_add(1));
        if extends_longest_run {
            Some(HealthReport::Unhealthy)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_healthy_when_all_pass_and_failures_count_once() {
        let health = CombinedHealth::new(2);
        for (check, has_passed, reported) in [
            (0, true, None),
            (1, true, Some(HealthReport::Healthy)),
            (0, false, Some(HealthReport::Unhealthy)),
            (1, false, None),
            (0, true, None),
            (1, false, Some(HealthReport::Unhealthy)),
            (1, true, Some(HealthReport::Healthy)),
        ] {
            assert_eq!(health.record_result(check, has_passed), reported);
        }
    }
}
