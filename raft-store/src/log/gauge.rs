//! Read-only views of the log for other tasks: purge index, memory use, high-water mark.
//!
//! A *high-water mark* says how far a master's log has come. A master whose disk is behind the mark that it has
//! acknowledged earlier knows that the disk was rolled back.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::mpsc;

use super::request::WriteRequest;
use super::shared::{QUEUE_MAX, SharedLog};

/// A view of how far the log is purged.
pub(crate) struct PurgeView(pub(super) Arc<SharedLog>);

impl PurgeView {
    /// Index of the last entry that was removed.
    pub(crate) fn index(&self) -> Option<u64> {
        self.0.read().purged.map(|purged| purged.index)
    }
}

/// A view of the log's size and positions.
pub(crate) struct LogGauge {
    pub(super) shared: Arc<SharedLog>,
    /// The writer's queue. The sender is weak, so that a gauge does not keep the writer thread running.
    pub(super) requests: mpsc::WeakSender<WriteRequest>,
}

impl LogGauge {
    /// Returns two numbers: the bytes of the entries in memory, and the count of writes queued for the writer thread.
    pub(crate) fn memory_use(&self) -> (usize, usize) {
        let queued = self
            .requests
            .upgrade()
            .map_or(0, |requests| QUEUE_MAX - requests.capacity());
        (self.shared.read().cached_bytes, queued)
    }

    /// The newest vote and the last entry in the log.
    pub(crate) fn high_water(&self) -> HighWater {
        let log = self.shared.read();
        HighWater {
            term: log.vote.map_or(0, |vote| vote.leader_id.term),
            index: log.last.map_or(0, |last| last.index),
        }
    }

    /// The high-water mark of entries that are both durable and committed, which no later leader truncates.
    pub(crate) fn stable_high_water(&self) -> HighWater {
        let log = self.shared.read();
        let durable = log.durable_below.saturating_sub(1);
        HighWater {
            term: log.vote.map_or(0, |vote| vote.leader_id.term),
            index: log.committed.map_or(0, |at| at.index.min(durable)),
        }
    }

    /// The index of the last entry known to be committed, provided that this master's newest vote is in `term`.
    pub(crate) fn committed_in(&self, term: u64) -> Option<u64> {
        let log = self.shared.read();
        let is_current_term = log.vote.is_some_and(|vote| vote.leader_id.term == term);
        if !is_current_term {
            return None;
        }
        log.committed.map(|at| at.index)
    }

    /// Bytes of entries that were not purged; `None` before they are measured.
    pub(crate) fn live_bytes(&self) -> Option<u64> {
        let bytes = self.shared.live_bytes.load(Ordering::Relaxed);
        (bytes > 0).then_some(bytes)
    }
}

/// A high-water mark: votes up to a term, and entries up to an index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct HighWater {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

impl HighWater {
    pub(crate) fn is_reached_by(self, actual: Self) -> bool {
        actual.term >= self.term && actual.index >= self.index
    }

    /// Merges two marks into one with the higher term and the higher index.
    pub(crate) fn merged_with(self, other: Self) -> Self {
        Self {
            term: self.term.max(other.term),
            index: self.index.max(other.index),
        }
    }
}
