//! Detection of disk stalls: the age of the log write in progress.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The value of `busy_since_us` while no write is pending.
const IDLE: u64 = 0;

/// The time since which the log writer has been busy with one group of writes.
#[derive(Debug)]
pub struct DiskWatch {
    origin: Instant,
    /// Microseconds after `origin`, or `IDLE`.
    busy_since_us: AtomicU64,
    /// The log writer is waiting for free space, which does not count as a stall.
    is_waiting_for_space: AtomicBool,
}

impl Default for DiskWatch {
    fn default() -> Self {
        Self {
            origin: Instant::now(),
            busy_since_us: AtomicU64::new(IDLE),
            is_waiting_for_space: AtomicBool::new(false),
        }
    }
}

impl DiskWatch {
    fn now_us(&self) -> u64 {
        let us = u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX);
        // A time must not be mistaken for `IDLE`.
        us.max(1)
    }

    /// Records a write request. The age counts from the oldest pending request, so a writer that never starts is
    /// detected too.
    pub fn write_requested(&self) {
        let now = self.now_us();
        // If the writer is already busy, keep the earlier time.
        let _ =
            self.busy_since_us
                .compare_exchange(IDLE, now, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Restarts the age after a part of the group was synced, so that a large group does not count as a stall.
    pub fn note_progress(&self) {
        let now = self.now_us();
        let restart_if_busy = |since| (since != IDLE).then_some(now);
        // Stay idle if no write was requested: opening and closing a log sync too.
        let _ =
            self.busy_since_us
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, restart_if_busy);
    }

    /// Records that a group of writes is done.
    pub fn note_write_finished(&self, has_more_writes: bool) {
        let since = if has_more_writes { self.now_us() } else { IDLE };
        self.busy_since_us.store(since, Ordering::Relaxed);
    }

    /// Marks the current group as waiting for disk space, or as resumed. That wait does not count as a stall, nor for
    /// writes queued behind it: a full disk is reported separately and must not abort the process.
    pub fn set_waiting_for_space(&self, waits: bool) {
        self.busy_since_us.store(self.now_us(), Ordering::Release);
        self.is_waiting_for_space.store(waits, Ordering::Release);
    }

    /// Whether the log writer is waiting for free disk space.
    #[must_use]
    pub fn is_waiting_for_space(&self) -> bool {
        self.is_waiting_for_space.load(Ordering::Acquire)
    }

    /// Returns a progress marker, which changes whenever a group of writes or a part of one is done. A caller that
    /// reads the same nonzero value twice knows that the writer has made no progress in between. The value is 0 while
    /// the writer is idle or waits for free space.
    #[must_use]
    pub fn mark(&self) -> u64 {
        if self.is_waiting_for_space() {
            IDLE
        } else {
            self.busy_since_us.load(Ordering::Relaxed)
        }
    }

    /// Returns how long the current group has taken so far; zero if there is none.
    #[must_use]
    pub fn busy_for(&self) -> Duration {
        match self.mark() {
            IDLE => Duration::ZERO,
            since_us => self
                .origin
                .elapsed()
                .saturating_sub(Duration::from_micros(since_us)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Advances the clock of a watch.
    fn advance(watch: &mut DiskWatch, time: Duration) {
        watch.origin -= time;
    }

    #[test]
    fn only_a_write_in_progress_grows_old() {
        let mut watch = DiskWatch::default();
        assert_eq!(watch.busy_for(), Duration::ZERO);
        watch.write_requested();
        advance(&mut watch, 2 * HOUR);
        watch.write_requested();
        assert!(watch.busy_for() >= HOUR);
        let mark = watch.mark();
        watch.note_progress();
        assert!(watch.mark() > mark, "a part of it is done");
        let mark = watch.mark();
        advance(&mut watch, HOUR);
        watch.note_write_finished(true);
        assert!(watch.mark() > mark, "the next group began");
        watch.note_write_finished(false);
        watch.note_progress();
        assert_eq!(watch.busy_for(), Duration::ZERO);
    }

    #[test]
    fn nothing_grows_old_for_want_of_room() {
        let mut watch = DiskWatch::default();
        watch.write_requested();
        watch.set_waiting_for_space(true);
        watch.write_requested();
        advance(&mut watch, HOUR);
        assert_eq!(watch.busy_for(), Duration::ZERO);
        watch.set_waiting_for_space(false);
        let waited = watch.busy_for();
        assert!(waited < HOUR, "{waited:?}");
        assert_ne!(watch.mark(), 0, "the group is written now");
    }
}
