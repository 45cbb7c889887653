//! Lockout of fast elections after a false alarm, with exponential backoff.
//!
//! A *fast election* replaces a leader without waiting for the election timeout. It was a *false alarm* if that leader
//! turns out to be alive. Broken connections then start no fast election for 1 s, then 2 s, 4 s and so on, up to 60 s.

use std::time::{Duration, Instant};

const LOCKOUT_FIRST: Duration = Duration::from_secs(1);
const LOCKOUT_MAX: Duration = Duration::from_secs(60);
/// After so long without a false alarm the next one counts as the first.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// The lockout state of one master.
#[derive(Debug, Default)]
pub(super) struct Lockout {
    /// The last false alarm, and how long it locks.
    last: Option<(Instant, Duration)>,
}

impl Lockout {
    pub(super) fn is_locked(&self, now: Instant) -> bool {
        self.last
            .is_some_and(|(alarm_at, duration)| now.saturating_duration_since(alarm_at) < duration)
    }

    /// Starts a lockout, and returns its duration.
    pub(super) fn note_false_alarm(&mut self, now: Instant) -> Duration {
        let duration = match self.last {
            Some((alarm_at, duration))
                if now.saturating_duration_since(alarm_at) < FORGOTTEN_AFTER =>
            {
                (duration * 2).min(LOCKOUT_MAX)
            }
            _ => LOCKOUT_FIRST,
        };
        self.last = Some((now, duration));
        duration
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_false_alarm_locks_twice_as_long_until_it_is_forgotten() {
        let begin = Instant::now();
        let mut lock = Lockout::default();
        assert!(!lock.is_locked(begin));
        assert_eq!(lock.note_false_alarm(begin), LOCKOUT_FIRST);
        assert!(lock.is_locked(begin + LOCKOUT_FIRST / 2));
        let mut alarm_at = begin + LOCKOUT_FIRST;
        assert!(!lock.is_locked(alarm_at));
        for expected in [2, 4, 8, 16, 32, 60, 60] {
            let duration = lock.note_false_alarm(alarm_at);
            assert_eq!(duration, Duration::from_secs(expected));
            alarm_at += duration;
        }
        assert_eq!(
            lock.note_false_alarm(alarm_at + FORGOTTEN_AFTER),
            LOCKOUT_FIRST
        );
    }
}
