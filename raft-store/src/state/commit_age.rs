//! The age of the newest applied entry, which reveals a cluster that cannot commit.
//!
//! A leader in contact with a majority may still be unable to commit: followers with full disks respond to heartbeats
//! but accept no entries. So an idle leader writes an entry periodically, and each master tracks the age of the newest
//! one that it applied. If that age grows on all of them, writes are unavailable, whichever master is frozen, full or
//! down.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::uptime::now;

/// The time at which this master applied the newest entry.
#[derive(Debug)]
pub(crate) struct CommitAge(AtomicU64);

impl Default for CommitAge {
    fn default() -> Self {
        let newest = Self(AtomicU64::new(0));
        newest.note_applied();
        newest
    }
}

impl CommitAge {
    /// An entry was applied.
    pub(crate) fn note_applied(&self) {
        let us = u64::try_from(now().as_micros()).unwrap_or(u64::MAX);
        self.0.store(us, Ordering::Relaxed);
    }

    pub(crate) fn age(&self) -> Duration {
        now().saturating_sub(Duration::from_micros(self.0.load(Ordering::Relaxed)))
    }
}
