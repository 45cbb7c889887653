//! Periods in which the leader could not receive from its agents, because it was stalled or overloaded. They do not
//! count towards any agent's timeout.
//!
//! Such a period is a *gap*. The thread that serves agents sends a *report* every 250 ms. If one comes at 1,000 ms
//! and the next at 4,000 ms, the gap lasts from 1,500 ms, when the thread became late, to 4,000 ms. If agents were
//! refused in between, it begins at 1,000 ms.

use std::collections::VecDeque;

/// Interval between the reports of the thread that serves agents.
pub const REPORT_INTERVAL_MS: u64 = 250;
/// Without a report for this long, that thread is late.
const LATE_AFTER_MS: u64 = 2 * REPORT_INTERVAL_MS;
/// Beyond this many gaps the two oldest are merged, which can only delay marking an agent unreachable.
const GAPS_MAX: usize = 4096;

/// The periods in which a leader was not listening, in milliseconds of its own monotonic clock.
#[derive(Debug)]
pub struct ListeningGaps {
    /// The time of the last report.
    reported_ms: u64,
    /// Oldest first, without overlaps.
    gaps: VecDeque<Gap>,
}

#[derive(Debug, Clone, Copy)]
struct Gap {
    from_ms: u64,
    to_ms: u64,
    /// The total length of all earlier gaps.
    earlier_gaps_ms: u64,
}

impl ListeningGaps {
    /// Starts without gaps at `now_ms`.
    #[must_use]
    pub fn new(now_ms: u64) -> Self {
        Self {
            reported_ms: now_ms,
            gaps: VecDeque::new(),
        }
    }

    /// Records a report of the thread that serves agents, and returns the length of the gap
    /// since the previous one. `was_admitting` means that no agent was refused or kept waiting in
    /// between.
    pub fn report(&mut self, now_ms: u64, was_admitting: bool) -> u64 {
        let last_ms = std::mem::replace(&mut self.reported_ms, now_ms);
        let listened_ms = if was_admitting { LATE_AFTER_MS } else { 0 };
        let from_ms = last_ms + listened_ms;
        if from_ms >= now_ms {
            return 0;
        }
        let earlier_gaps_ms = self.total_gap_ms_until(from_ms);
        match self.gaps.back_mut() {
            Some(last) if last.to_ms == from_ms => last.to_ms = now_ms,
            _ => self.gaps.push_back(Gap {
                from_ms,
                to_ms: now_ms,
                earlier_gaps_ms,
            }),
        }
        if self.gaps.len() > GAPS_MAX {
            self.merge_oldest_gaps();
        }
        now_ms - from_ms
    }

    /// Merges the two oldest gaps. The time between them becomes part of the gap.
    fn merge_oldest_gaps(&mut self) {
        let Some(oldest) = self.gaps.pop_front() else {
            return;
        };
        let between_ms = self.gaps[0].from_ms - oldest.to_ms;
        self.gaps[0].from_ms = oldest.from_ms;
        self.gaps[0].earlier_gaps_ms = oldest.earlier_gaps_ms;
        for gap in self.gaps.iter_mut().skip(1) {
            gap.earlier_gaps_ms += between_ms;
        }
    }

    /// Returns how much of the time since `since_ms` the leader could not receive, including the delay of an overdue
    /// report.
    #[must_use]
    pub fn missed_ms(&self, since_ms: u64, now_ms: u64) -> u64 {
        let late_from_ms = self.reported_ms + LATE_AFTER_MS;
        let overdue_ms = now_ms.saturating_sub(since_ms.max(late_from_ms));
        let recorded_ms = self
            .total_gap_ms_until(now_ms)
            .saturating_sub(self.total_gap_ms_until(since_ms));
        recorded_ms + overdue_ms
    }

    /// The total length of the recorded gaps up to `at_ms`.
    fn total_gap_ms_until(&self, at_ms: u64) -> u64 {
        let n_begun = self.gaps.partition_point(|gap| gap.from_ms < at_ms);
        if n_begun == 0 {
            return 0;
        }
        let last = self.gaps[n_begun - 1];
        last.earlier_gaps_ms + last.to_ms.min(at_ms) - last.from_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lateness_and_refusals_are_gaps_and_punctual_reports_are_not() {
        let mut listening = ListeningGaps::new(1_000);
        assert_eq!(listening.report(1_250, true), 0);
        assert_eq!(listening.missed_ms(1_000, 1_400), 0);
        // The thread has not reported yet that it is late.
        assert_eq!(listening.missed_ms(1_000, 4_750), 3_000);
        assert_eq!(listening.report(4_750, true), 3_000);
        assert_eq!(listening.missed_ms(1_000, 4_750), 3_000);
        assert_eq!(listening.report(5_000, true), 0);
        assert_eq!(listening.report(5_250, false), 250);
        assert_eq!(listening.report(5_500, false), 250);
        assert_eq!(listening.missed_ms(1_000, 5_600), 3_500);
        assert_eq!(listening.missed_ms(4_000, 5_600), 1_250);
        assert_eq!(listening.missed_ms(5_500, 5_600), 0);
    }

    #[test]
    fn memory_is_bounded_and_only_old_gaps_grow() {
        let mut listening = ListeningGaps::new(0);
        let n_reports = 4 * GAPS_MAX as u64;
        for n in 1..=n_reports {
            listening.report(n * 100, n % 2 == 0);
        }
        let now_ms = n_reports * 100;
        assert_eq!(listening.gaps.len(), GAPS_MAX);
        assert_eq!(listening.missed_ms(now_ms - 10_000, now_ms), 5_000);
        assert!(listening.missed_ms(0, now_ms) > now_ms / 2);
    }
}
