//! Queue depths and storage size of this master, for monitoring.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::handle::Consensus;

/// A sample of the queue depths and the storage size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Backlog {
    /// Proposals that have no verdict yet.
    pub proposals: usize,
    /// Entries whose effects the leader's duties have not taken yet.
    pub effect_batches: usize,
    /// Bytes that the state takes on this master's disk: its newest snapshot, and the entries of the
    /// log that were not removed. `None` until the log was measured.
    pub stored_bytes: Option<u64>,
    /// Time that this process took to read the snapshot and the log at startup.
    pub startup_read_time: Duration,
}

/// A guard that counts a proposal as pending until it is dropped.
pub(super) struct PendingProposal(Arc<AtomicUsize>);

impl PendingProposal {
    pub(super) fn begin(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(count))
    }
}

impl Drop for PendingProposal {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Consensus {
    /// Returns this master's queue depths and storage size.
    #[must_use]
    pub fn backlog(&self) -> Backlog {
        let inner = &*self.inner;
        let snapshot = inner.outgoing.newest();
        let snapshot_bytes = snapshot.map_or(0, |(_, file)| file.bytes());
        Backlog {
            proposals: inner.proposals.load(Ordering::Relaxed),
            effect_batches: inner.effects.queued(),
            stored_bytes: inner.log.live_bytes().map(|log| log + snapshot_bytes),
            startup_read_time: inner.startup_read_time,
        }
    }
}
