//! Background computation of digests of this master's state. All masters compute them at the same fixed log indexes,
//! and compare them to detect that their states differ.
//!
//! A digest takes time in proportion to the changes since the last one, and some in proportion to the whole state.
//! Under load, the next fixed index may arrive before it is done. If masters then took whichever state came next, they
//! would digest different indexes and have nothing to compare. So only one state is queued: the one whose index is
//! divisible by the highest power of two. A slower master thus skips the same indexes as the others, and some more.
//!
//! For example, with a digest every 1,000 entries, if 5,000, 6,000 and 7,000 are applied while 4,000 is being digested,
//! 6,000 is next.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_state::State;
use regency_stored::RunningDigest;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::metrics;

/// One digest in this many covers the whole state, to detect corruption in parts that no entry touches.
const FULL_DIGEST_EVERY: u64 = 64;
/// The pause after each digest, as a multiple of the digest's duration: a master that applies many entries in a burst,
/// as after a start, must not spend more than a tenth of a CPU on digests.
const PAUSE_FACTOR: u32 = 9;
/// The number of own digests that are remembered. The replicated state keeps the masters' reports for fewer indexes.
const DIGESTS_MAX: usize = 128;

/// The digests, and the work on them.
#[derive(Debug)]
pub(super) struct Digests {
    every_entries: u64,
    by_index: Mutex<BTreeMap<u64, u128>>,
    /// The incremental digest, which reuses its work on the previous state.
    running: Mutex<RunningDigest>,
    work: Mutex<DigestQueue>,
    /// Index of the newest digest.
    newest: watch::Sender<Option<u64>>,
}

#[derive(Debug, Default)]
struct DigestQueue {
    /// Whether a state is being digested.
    busy: bool,
    /// The next state to digest, with the index of its last entry.
    waiting: Option<(u64, State)>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Digests {
    /// Digests the state after entries whose index is a multiple of `every_entries`.
    pub(super) fn new(every_entries: u64) -> Arc<Self> {
        Arc::new(Self {
            every_entries: every_entries.max(1),
            by_index: Mutex::default(),
            running: Mutex::default(),
            work: Mutex::default(),
            newest: watch::Sender::new(None),
        })
    }

    pub(super) fn every_entries(&self) -> u64 {
        self.every_entries
    }

    /// Takes the state after each entry. Only starts a digest, or queues it. Must be called within a runtime.
    pub(super) fn on_applied(self: &Arc<Self>, index: u64, state: &State) {
        if index == 0 || !index.is_multiple_of(self.every_entries) {
            return;
        }
        {
            let mut work = lock(&self.work);
            if work.busy {
                let waiting = work.waiting.as_ref().map(|(waiting, _)| *waiting);
                if waiting.is_none_or(|waiting| self.rank(index) > self.rank(waiting)) {
                    let skipped = work.waiting.replace((index, state.clone()));
                    // Freeing a state takes time in proportion to the changes since, so do it off this thread.
                    regency_runtime::spawn_blocking(move || drop(skipped));
                }
                return;
            }
            work.busy = true;
        }
        regency_runtime::spawn(Arc::clone(self).digest_queued(index, state.clone()));
    }

    /// Returns the priority of an index: how often its number of intervals can be halved. With a digest every 1,000
    /// entries, 5,000 has rank 0, 6,000 rank 1 and 4,000 rank 2.
    fn rank(&self, index: u64) -> u32 {
        (index / self.every_entries).trailing_zeros()
    }

    async fn digest_queued(self: Arc<Self>, index: u64, state: State) {
        let mut next = Some((index, state));
        while let Some((index, state)) = next {
            let started_at = Instant::now();
            let digests = Arc::clone(&self);
            let task = regency_runtime::spawn_blocking(move || digests.compute(index, state));
            if let Err(error) = task.await {
                if error.is_panic() {
                    tracing::error!(%error, "state digest checks stopped");
                }
                // Without a panic, the runtime is shutting down.
                return;
            }
            let duration = started_at.elapsed();
            metrics::state_digested(duration);
            tokio::time::sleep(duration * PAUSE_FACTOR).await;
            let mut work = lock(&self.work);
            next = work.waiting.take();
            work.busy = next.is_some();
        }
    }

    fn compute(&self, index: u64, state: State) {
        let mut running = lock(&self.running);
        if (index / self.every_entries).is_multiple_of(FULL_DIGEST_EVERY) {
            *running = RunningDigest::default();
        }
        let digest = running.digest(state);
        drop(running);
        self.note(index, digest);
    }

    fn note(&self, index: u64, digest: u128) {
        let mut by_index = lock(&self.by_index);
        by_index.insert(index, digest);
        if by_index.len() > DIGESTS_MAX {
            by_index.pop_first();
        }
        drop(by_index);
        self.newest.send_replace(Some(index));
    }

    /// The digest after an entry, while it is remembered.
    pub(super) fn get(&self, index: u64) -> Option<u128> {
        lock(&self.by_index).get(&index).copied()
    }

    /// Waits for a digest at an index above `after`. Returns the highest-ranked such index, which other masters most
    /// likely have too.
    pub(super) async fn wait_for_digest_after(&self, after: Option<u64>) -> u64 {
        let mut newest = self.newest.subscribe();
        // The value is copied out, because the guard from `wait_for` must not be held across an await.
        let found = newest.wait_for(|at| *at > after).await.map(|at| *at);
        let Ok(Some(newest)) = found else {
            // The sender is a field of `self`, so the wait cannot fail.
            return std::future::pending().await;
        };
        let by_index = lock(&self.by_index);
        let candidates = by_index
            .keys()
            .copied()
            .filter(|index| Some(*index) > after);
        let best = candidates.max_by_key(|index| self.rank(*index));
        best.unwrap_or(newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(digests: &Digests) -> Vec<u64> {
        lock(&digests.by_index).keys().copied().collect()
    }

    #[tokio::test]
    async fn digests_are_made_at_fixed_entries_and_the_oldest_are_forgotten() {
        let digests = Digests::new(10);
        let state = State::default();
        for index in 0..=10 {
            digests.on_applied(index, &state);
        }
        assert_eq!(digests.wait_for_digest_after(None).await, 10);
        let digest = RunningDigest::default().digest(state);
        assert_eq!(digests.get(10), Some(digest));
        assert_eq!(digests.get(9), None);
        for index in 11..=10 + DIGESTS_MAX as u64 {
            digests.note(index, 1);
        }
        assert_eq!(digests.get(10), None);
        assert_eq!(digests.get(11), Some(1));
    }

    #[tokio::test]
    async fn masters_that_are_too_slow_for_all_skip_the_same_ones() {
        // Each is busy from another entry on, and for another time.
        for (from, to) in [(1, 5), (2, 7), (3, 4), (4, 7), (3, 6)] {
            let digests = Digests::new(10);
            lock(&digests.work).busy = true;
            for index in from * 10..=to * 10 {
                digests.on_applied(index, &State::default());
            }
            let waiting = lock(&digests.work).waiting.take();
            assert_eq!(waiting.map(|(index, _)| index), Some(40), "{from} to {to}");
        }
    }

    #[tokio::test]
    async fn what_waited_is_digested_when_there_is_time() {
        let digests = Digests::new(10);
        lock(&digests.work).busy = true;
        digests.on_applied(20, &State::default());
        Arc::clone(&digests)
            .digest_queued(10, State::default())
            .await;
        assert_eq!(made(&digests), [10, 20]);
        // The queue is empty, so the next digest starts immediately.
        digests.on_applied(30, &State::default());
        assert_eq!(digests.wait_for_digest_after(Some(20)).await, 30);
    }

    #[tokio::test]
    async fn a_leader_requests_the_index_that_slower_masters_also_have() {
        let digests = Digests::new(10);
        for n in 1..=7 {
            digests.note(n * 10, 1);
        }
        assert_eq!(digests.wait_for_digest_after(None).await, 40);
        assert_eq!(digests.wait_for_digest_after(Some(40)).await, 60);
        assert_eq!(digests.wait_for_digest_after(Some(60)).await, 70);
    }
}
