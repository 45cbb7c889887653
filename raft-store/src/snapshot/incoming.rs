//! The lock and the progress of the one incoming snapshot transfer that may write.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::progress::SnapshotProgress;
use crate::metrics;

/// The state of the current incoming transfer.
#[derive(Debug, Default)]
pub(super) struct IncomingSlot {
    /// The number of the newest transfer, the only one that may write. Locked during each disk write.
    generation: Mutex<u64>,
    /// Progress of the current transfer. Changed only by the holder of `generation`, and locked only for that
    /// update, so that readers never wait for the disk.
    progress: Mutex<Option<SnapshotProgress>>,
}

impl IncomingSlot {
    pub(super) fn lock_generation(&self) -> MutexGuard<'_, u64> {
        self.generation
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Option<SnapshotProgress>> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_progress(&self, progress: Option<SnapshotProgress>) {
        *self.progress() = progress;
        metrics::snapshot_receiving(progress.map(|progress| progress.ratio()));
    }
}
