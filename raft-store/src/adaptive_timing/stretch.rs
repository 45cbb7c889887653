//! The stretch level of a timeout: the number of doublings, which rises with delays and drops after calm periods.

use std::time::{Duration, Instant};

/// The level drops by one after this long without a cause for it.
const CALM: Duration = Duration::from_secs(20);

/// The reason that timeouts are longer than configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StretchCause {
    /// The replication thread was busy or waited for a processor.
    LateWakeUps,
    /// Syncs of the log took long. Lengthens only the wait for votes.
    SlowDisk,
    /// The majority answered this leader late.
    SlowQuorum,
    /// Campaigns ended without a leader. Lengthens only the wait for votes.
    Election,
    /// The leader has stretched its timeouts.
    Leader,
    /// The leader's heartbeats were late, and it still leads.
    LateLeader,
    /// The median round trip to the other masters is long.
    RoundTrip,
}

impl StretchCause {
    /// Its name in logs and in the status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::LateWakeUps => "late_wake_ups",
            Self::SlowDisk => "slow_disk",
            Self::SlowQuorum => "slow_quorum",
            Self::Election => "election",
            Self::Leader => "leader",
            Self::LateLeader => "late_leader",
            Self::RoundTrip => "round_trip",
        }
    }
}

/// Returns how often `tolerated` must be doubled to cover `delay`.
pub(super) fn covering_level(delay: Duration, tolerated: Duration) -> u32 {
    let exceeded = (0..u32::BITS).take_while(|level| delay > tolerated * (1 << level));
    exceeded.count() as u32
}

/// The number of times that a timeout is doubled, and the latest cause.
#[derive(Debug)]
pub(super) struct StretchLevel {
    level: u32,
    level_max: u32,
    /// The last reason for this level, and its time.
    last_cause: Option<(StretchCause, Instant)>,
}

impl StretchLevel {
    pub(super) fn new(level_max: u32) -> Self {
        Self {
            level: 0,
            level_max,
            last_cause: None,
        }
    }

    pub(super) fn level(&self) -> u32 {
        self.level
    }

    pub(super) fn cause(&self) -> Option<StretchCause> {
        self.last_cause.map(|(cause, _)| cause)
    }

    /// Records a delay; up to `tolerated` is harmless at level 0. One delay adds one level at most: a single pause is
    /// no overload.
    pub(super) fn note_delay(
        &mut self,
        delay: Duration,
        tolerated: Duration,
        cause: StretchCause,
        now: Instant,
    ) {
        let level = covering_level(delay, tolerated).min(self.level + 1);
        self.raise_to(level, cause, now);
    }

    /// Raises the level to `level` and restarts the calm period. Does nothing if the level is already higher.
    pub(super) fn raise_to(&mut self, level: u32, cause: StretchCause, now: Instant) {
        let level = level.min(self.level_max);
        if level > 0 && level >= self.level {
            self.level = level;
            self.last_cause = Some((cause, now));
        }
    }

    /// Lowers the level by one if the calm period has passed.
    pub(super) fn lower_if_calm(&mut self, now: Instant) {
        if let Some((cause, since)) = self.last_cause
            && now.saturating_duration_since(since) >= CALM
        {
            self.level -= 1;
            self.last_cause = (self.level > 0).then_some((cause, now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERATED: Duration = Duration::from_millis(50);

    #[test]
    fn it_grows_by_one_with_each_long_delay_and_shrinks_by_one_in_each_calm_period() {
        let begin = Instant::now();
        let mut stretch = StretchLevel::new(3);
        let mut delayed = |ms| {
            let delay = Duration::from_millis(ms);
            stretch.note_delay(delay, TOLERATED, StretchCause::SlowDisk, begin);
            stretch.level()
        };
        assert_eq!(
            [50, 900, 60, 900, 900, 900].map(&mut delayed),
            [0, 1, 1, 2, 3, 3]
        );
        // What a lower level tolerates does not keep this one.
        stretch.note_delay(
            TOLERATED * 3,
            TOLERATED,
            StretchCause::SlowQuorum,
            begin + CALM / 2,
        );
        assert_eq!(stretch.cause(), Some(StretchCause::SlowDisk));
        let levels = [1, 2, 3, 4, 5, 6, 7].map(|halves| {
            stretch.lower_if_calm(begin + CALM * halves / 2);
            stretch.level()
        });
        assert_eq!(levels, [3, 2, 2, 1, 1, 0, 0]);
        assert_eq!(stretch.cause(), None);
    }

    #[test]
    fn without_levels_nothing_changes() {
        let mut stretch = StretchLevel::new(0);
        stretch.raise_to(7, StretchCause::Leader, Instant::now());
        assert_eq!((stretch.level(), stretch.cause()), (0, None));
    }
}
