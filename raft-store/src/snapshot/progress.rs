//! Progress of a snapshot transfer, and rate limiting of its log messages.

use std::time::{Duration, Instant};

/// The progress of a snapshot transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotProgress {
    /// Bytes that need not be sent any more.
    pub done_bytes: u64,
    /// Size of the whole file.
    pub bytes: u64,
}

impl SnapshotProgress {
    /// The part that is done, from 0 to 1.
    pub(crate) fn ratio(&self) -> f64 {
        self.done_bytes as f64 / self.bytes.max(1) as f64
    }

    /// The part that is done, in percent, rounded down.
    #[must_use]
    pub fn percent(&self) -> u64 {
        let done = u128::from(self.done_bytes.min(self.bytes));
        u64::try_from(done * 100 / u128::from(self.bytes.max(1))).unwrap_or(100)
    }
}

/// Parts of a transfer that are worth a line in the log, in percent.
const STEP_PERCENT: u64 = 10;
/// The least time between two lines.
const LOG_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Limits progress messages to one per tenth of the transfer, and to one per second.
#[derive(Debug)]
pub(crate) struct ProgressThrottle {
    logged_percent: u64,
    logged_at: Instant,
}

impl ProgressThrottle {
    /// Starts at `progress`, which is not logged.
    pub(crate) fn starting_at(progress: SnapshotProgress) -> Self {
        Self {
            logged_percent: progress.percent(),
            logged_at: Instant::now(),
        }
    }

    /// Returns the percentage to log, if a message is due.
    pub(crate) fn percent_to_log(&mut self, progress: SnapshotProgress) -> Option<u64> {
        self.percent_to_log_at(progress, Instant::now())
    }

    fn percent_to_log_at(&mut self, progress: SnapshotProgress, now: Instant) -> Option<u64> {
        let percent = progress.percent();
        let stepped = percent / STEP_PERCENT > self.logged_percent / STEP_PERCENT;
        if !stepped || now.saturating_duration_since(self.logged_at) < LOG_INTERVAL_MIN {
            return None;
        }
        self.logged_percent = percent;
        self.logged_at = now;
        Some(percent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tenth_part_is_logged_but_not_too_often() {
        let at = |done_bytes| SnapshotProgress {
            done_bytes,
            bytes: 1000,
        };
        let mut steps = ProgressThrottle::starting_at(at(150));
        let begin = steps.logged_at;
        assert_eq!(steps.percent_to_log_at(at(500), begin), None);
        assert_eq!(
            steps.percent_to_log_at(at(199), begin + LOG_INTERVAL_MIN),
            None
        );
        assert_eq!(
            steps.percent_to_log_at(at(200), begin + LOG_INTERVAL_MIN),
            Some(20)
        );
        assert_eq!(
            steps.percent_to_log_at(at(1000), begin + LOG_INTERVAL_MIN),
            None
        );
        assert_eq!(
            steps.percent_to_log_at(at(1000), begin + LOG_INTERVAL_MIN * 2),
            Some(100)
        );
        assert_eq!(
            steps.percent_to_log_at(at(1000), begin + LOG_INTERVAL_MIN * 9),
            None
        );
    }

    #[test]
    fn percents_are_rounded_down_and_nothing_is_too_large() {
        let of = |done_bytes, bytes| SnapshotProgress { done_bytes, bytes }.percent();
        assert_eq!(of(999, 1000), 99);
        assert_eq!(of(u64::MAX, u64::MAX), 100);
        assert_eq!(of(0, 0), 0);
    }
}
