//! A workaround that parks most threads of sled's thread pool, to save CPU time.
//!
//! sled hands each write of its log to a pool of seven threads and wakes all seven. One writes and the others find
//! nothing to do, which costs a quarter of the CPU time of a commit when commits are sequential. No option controls
//! this. But the waker of an asynchronous flush runs on the pool thread that did the flush, and may block it. So most
//! threads are repeatedly given a flush whose waker sleeps for [`PARK_TIME`].
//!
//! The sleep is short because pool tasks can depend on each other: the lock of sled's segment accounting is held while
//! waiting for the pool to truncate a segment, and tasks that started earlier may wait for that lock. Work that the
//! remaining threads cannot do is delayed by one sleep at most.

use std::future::Future as _;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use sled::Db;

/// Maximum number of the seven threads that sleep at the same time.
const PARKED_MAX: usize = 5;
/// Sleep time of a parked thread.
const PARK_TIME: Duration = Duration::from_millis(200);

/// The number of threads that are parked or about to be. Global, because sled has one pool per process.
static N_PARKED: AtomicUsize = AtomicUsize::new(0);

/// A waker that blocks the pool thread that calls it.
struct SleepingWaker {
    flushed: mpsc::Sender<()>,
}

impl SleepingWaker {
    fn try_new(flushed: &mpsc::Sender<()>) -> Option<Self> {
        let increment_below_max = |n_parked: usize| (n_parked < PARKED_MAX).then_some(n_parked + 1);
        N_PARKED
            .fetch_update(Relaxed, Relaxed, increment_below_max)
            .ok()?;
        Some(Self {
            flushed: flushed.clone(),
        })
    }
}

impl Wake for SleepingWaker {
    fn wake(self: Arc<Self>) {
        if self.flushed.send(()).is_ok() {
            std::thread::sleep(PARK_TIME);
        }
    }
}

impl Drop for SleepingWaker {
    fn drop(&mut self) {
        N_PARKED.fetch_sub(1, Relaxed);
    }
}

/// Parks as many pool threads as allowed. Call it only when there is nothing to flush: the result of the asynchronous
/// flush is discarded.
///
/// It waits until these flushes are over. If one ran concurrently with an insert, sled 0.34 would leave the write to
/// `exit_reservation` (`pagecache/logger.rs`), which wakes no waiter if the write fails. On a full disk, the next flush
/// would then never return.
pub(super) fn park_idle_threads(db: &Db) {
    let (sender, flushes) = mpsc::channel();
    let mut n_pending = 0;
    while let Some(sleeper) = SleepingWaker::try_new(&sender) {
        let waker = Waker::from(Arc::new(sleeper));
        let flush = pin!(db.flush_async());
        if flush.poll(&mut Context::from_waker(&waker)).is_ready() {
            // The flush finished before it could be awaited. The next sync tries again.
            break;
        }
        n_pending += 1;
    }
    drop(sender);
    flushes.iter().take(n_pending).for_each(drop);
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use regency_testkit::wait::{PATIENCE, eventually_blocking};

    use super::*;

    #[test]
    fn no_flush_of_a_parked_thread_meets_a_later_insert() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = sled::Config::new().path(dir.path()).flush_every_ms(None);
        let db = config.open().expect("opens");
        db.flush().expect("flushes");
        for key in 0..10_u8 {
            park_idle_threads(&db);
            db.insert([key], b"value").expect("inserts");
            // A flush that was still queued would write it now. And the next round has threads to park.
            std::thread::sleep(PARK_TIME + PARK_TIME / 10);
            assert_ne!(db.flush().expect("flushes"), 0, "key {key} was written");
        }
    }

    // Other tests in this process have databases, too, and send threads of the same pool to sleep.
    #[test]
    fn most_threads_sleep_and_the_database_goes_on() {
        let dir = tempfile::tempdir().expect("a directory");
        let db = sled::open(dir.path()).expect("opens");
        let started_at = Instant::now();
        while N_PARKED.load(Relaxed) < PARKED_MAX {
            park_idle_threads(&db);
            assert!(started_at.elapsed() < PATIENCE, "they do not sleep");
        }
        for i in 0..1000_u32 {
            park_idle_threads(&db);
            assert!(N_PARKED.load(Relaxed) <= PARKED_MAX);
            db.insert(i.to_be_bytes(), vec![0; 64]).expect("inserts");
            db.flush().expect("flushes");
        }
        drop(db);
        // A database releases its lock in the background.
        let db = eventually_blocking(|| sled::open(dir.path()).expect("opens again"));
        assert_eq!(db.len(), 1000);
    }
}
