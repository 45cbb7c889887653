//! The rule that spaces out the snapshots of a large state: the log must first grow by the size of the last one.
//!
//! openraft asks for a snapshot after a fixed number of entries, however small they are. Deferring it keeps the work for
//! snapshots proportional to the work for the log.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// A smaller snapshot takes so little time that it is never deferred.
const DEFERRED_BYTES_MIN: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct SnapshotSchedule {
    /// The size of the entries that were applied since the last snapshot began.
    grown_bytes: AtomicU64,
    is_required: AtomicBool,
}

impl SnapshotSchedule {
    pub(crate) fn count_applied(&self, bytes: usize) {
        self.grown_bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Exempts the next snapshot from the rule. Call this before `Trigger::snapshot`, because openraft asks for a
    /// triggered snapshot just as for a periodic one (`build_snapshot` in its `src/core/sm/worker.rs`).
    pub(crate) fn forbid_next_deferral(&self) {
        self.is_required.store(true, Relaxed);
    }

    /// Returns whether a snapshot is to be written now, and starts a new period if so.
    pub(crate) fn begin_if_due(&self, last_snapshot_bytes: u64) -> bool {
        let is_required = self.is_required.swap(false, Relaxed);
        let is_due = is_required
            || last_snapshot_bytes < DEFERRED_BYTES_MIN
            || self.grown_bytes.load(Relaxed) >= last_snapshot_bytes;
        if is_due {
            self.grown_bytes.store(0, Relaxed);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_snapshot_waits_for_the_log_to_grow_unless_it_is_required() {
        let schedule = SnapshotSchedule::default();
        assert!(schedule.begin_if_due(DEFERRED_BYTES_MIN - 1));
        schedule.count_applied(3 << 20);
        assert!(!schedule.begin_if_due(4 << 20));
        schedule.count_applied(1 << 20);
        assert_eq!(
            [(); 2].map(|()| schedule.begin_if_due(4 << 20)),
            [true, false]
        );
        schedule.forbid_next_deferral();
        assert_eq!(
            [(); 2].map(|()| schedule.begin_if_due(4 << 20)),
            [true, false]
        );
    }
}
