//! The [`LogEngine`] and [`LogRead`] traits: the only interface to the log on disk.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::disk_watch::DiskWatch;
use crate::record::{Position, Record};
use crate::vote::Vote;

/// Durable storage for entries, the vote, and the commit and purge markers.
///
/// One thread owns it. Writes happen in the order of the calls; nothing later may be durable
/// before something earlier. An error from any method means that the disk can no longer be
/// believed: the caller must stop and never call the engine again.
pub trait LogEngine: Send + 'static {
    /// Adds entries at the end. Certainly durable only after [`Self::sync`]; an engine may make
    /// them durable earlier.
    fn append(&mut self, records: &[Record]) -> io::Result<()>;

    /// Replaces the vote. Durable after [`Self::sync`].
    fn save_vote(&mut self, vote: &Vote) -> io::Result<()>;

    /// Records the commit position. Need not become durable before the next [`Self::sync`]; its loss
    /// only makes a restart slower.
    fn save_committed(&mut self, at: Position) -> io::Result<()>;

    /// Makes everything so far durable.
    fn sync(&mut self) -> io::Result<()>;

    /// Removes all entries from `index` on, the last one first. Durable on return, as is
    /// everything before it.
    fn truncate_from(&mut self, index: u64) -> io::Result<()>;

    /// Removes all entries up to `at`, which may lie beyond the last one. That they are gone is
    /// durable on return, as is everything before it; their space is given back by
    /// [`Self::tidy`].
    fn purge_upto(&mut self, at: Position) -> io::Result<()>;

    /// Does a small bounded piece of work that can wait. `true` when there is more.
    fn tidy(&mut self) -> io::Result<bool>;

    /// Reads what was made durable, from any thread.
    fn reader(&self) -> Arc<dyn LogRead>;

    /// Returns the size of the log on disk and the size of its entries.
    fn bytes(&self) -> io::Result<LogBytes>;

    /// Registers `watch` to be notified whenever a part of a write becomes durable.
    fn watched_by(&mut self, watch: Arc<DiskWatch>);

    /// After about this many bytes of appends the writer should sync.
    fn group_bytes_max(&self) -> usize;
}

/// Size of a log in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBytes {
    /// Size of the log's files.
    pub disk: u64,
    /// Size of the entries that were not purged.
    pub live: u64,
}

/// Reads durable entries.
pub trait LogRead: Send + Sync + 'static {
    /// The entries with these indexes, in order, as far as they exist; at least one of them, and
    /// no further one after `bytes_max` bytes of payload.
    fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Record>>;
}

/// The state of a log as found when its engine was opened.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveredLog {
    /// The last entry that was purged.
    pub purged: Option<Position>,
    /// The last entry; the purged position when there is none behind it.
    pub last: Option<Position>,
    /// The vote.
    pub vote: Option<Vote>,
    /// The last entry recorded as committed.
    pub committed: Option<Position>,
    /// Index of an incompletely written entry at the end, which was never acknowledged and has been removed.
    pub torn_entry_index: Option<u64>,
}
