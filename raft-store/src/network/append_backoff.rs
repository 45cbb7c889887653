//! The timeout of an open append stream, which doubles after each stall.
//!
//! While a large request arrives, a follower sends *receipts*, which restart the timeout. On a very slow link they are
//! rare. A request may then need longer than a fixed timeout on every retry.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

const DOUBLINGS_MAX: u32 = 6;

/// The number of times that the timeout for one follower is doubled.
#[derive(Debug, Default)]
pub(super) struct AppendBackoff(AtomicU32);

impl AppendBackoff {
    pub(super) fn timeout(&self, base: Duration) -> Duration {
        base * 2_u32.pow(self.0.load(Relaxed))
    }

    pub(super) fn note_stall(&self) {
        let doublings = self.0.load(Relaxed) + 1;
        self.0.store(doublings.min(DOUBLINGS_MAX), Relaxed);
    }

    /// Records that the follower has answered all requests, the last one after `silence`. Undoes one doubling if half
    /// the timeout is still more than twice that silence.
    pub(super) fn note_caught_up(&self, silence: Duration, base: Duration) {
        if silence * 4 < self.timeout(base) {
            let doublings = self.0.load(Relaxed).saturating_sub(1);
            self.0.store(doublings, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_grows_with_stalls_and_shrinks_only_after_quick_responses() {
        let base = Duration::from_secs(1);
        let backoff = AppendBackoff::default();
        backoff.note_stall();
        backoff.note_stall();
        backoff.note_caught_up(base * 3, base);
        assert_eq!(backoff.timeout(base), base * 4);
        (0..100).for_each(|_| backoff.note_stall());
        assert_eq!(backoff.timeout(base), base * 64);
        (0..100).for_each(|_| backoff.note_caught_up(Duration::ZERO, base));
        assert_eq!(backoff.timeout(base), base);
    }
}
