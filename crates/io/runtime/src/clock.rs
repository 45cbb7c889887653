//! Monotonic clock and wall clock.

use std::fmt;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use regency_types::WallTime;

/// A source of time.
///
/// Nothing may compare the two clocks with each other: the wall clock is for display.
pub trait Clock: fmt::Debug + Send + Sync + 'static {
    /// Milliseconds since an arbitrary start. Never goes back; does not advance while the machine is
    /// suspended.
    fn monotonic_ms(&self) -> u64;

    /// Milliseconds since the Unix epoch as this machine believes. May jump in both directions.
    fn wall(&self) -> WallTime;
}

/// The machine's clocks.
#[derive(Debug, Clone, Copy)]
pub struct SystemClock {
    origin: Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self {
            origin: Instant::now(),
        }
    }
}

impl Clock for SystemClock {
    fn monotonic_ms(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn wall(&self) -> WallTime {
        // A machine whose clock is before 1970 shows 1970; nothing is decided with it.
        let since_epoch = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        WallTime(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_clock_is_past_the_epoch_and_does_not_go_back() {
        let clock = SystemClock::default();
        let before = clock.monotonic_ms();
        assert!(clock.wall().0 > 1_500_000_000_000);
        assert!(clock.monotonic_ms() >= before);
    }
}
