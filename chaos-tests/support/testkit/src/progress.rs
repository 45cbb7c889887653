//! The progress of a campaign of many seeds, for the person who waits for it.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The least time between two lines, and before the first.
const LINE_INTERVAL: Duration = Duration::from_secs(60);

/// A count of finished runs, which threads share.
#[derive(Debug)]
pub struct CampaignProgress {
    total: u64,
    unit: &'static str,
    state: Mutex<ProgressState>,
}

#[derive(Debug)]
struct ProgressState {
    n_finished: u64,
    next_line_at: Instant,
}

impl CampaignProgress {
    /// Starts a count up to `total`. `unit` is a noun in the plural, such as `histories`.
    #[must_use]
    pub fn new(total: u64, unit: &'static str, now: Instant) -> Self {
        let state = ProgressState {
            n_finished: 0,
            next_line_at: now + LINE_INTERVAL,
        };
        Self {
            total,
            unit,
            state: Mutex::new(state),
        }
    }

    /// Counts one finished run. Returns a line to print, at most once a minute.
    #[must_use]
    pub fn advance(&self, now: Instant) -> Option<String> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.n_finished += 1;
        if now < state.next_line_at {
            return None;
        }
        state.next_line_at = now + LINE_INTERVAL;
        let n_finished = state.n_finished;
        Some(format!("{n_finished} of {} {}", self.total, self.unit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_run_counts_and_lines_are_at_least_a_minute_apart() {
        let start = Instant::now();
        let progress = CampaignProgress::new(9, "seeds", start);
        let advance_at = |seconds| progress.advance(start + Duration::from_secs(seconds));
        assert_eq!(advance_at(59), None);
        assert_eq!(advance_at(60).as_deref(), Some("2 of 9 seeds"));
        assert_eq!(advance_at(119), None);
        // A slow run is followed by one line, not by one for each minute that it took.
        assert_eq!(advance_at(400).as_deref(), Some("4 of 9 seeds"));
        assert_eq!(advance_at(401), None);
    }
}
