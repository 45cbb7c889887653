//! The log reader for openraft, which serves entries from the cache where possible and otherwise from disk.
//!
//! The cache holds the newest entries. If it begins at entry 100, a read of `90..110` takes `90..100` from disk and
//! `100..110` from the cache. A read is *bounded* if it has a byte limit other than `UNBOUNDED`; it may then end
//! early.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use openraft::{OptionalSend, RaftLogReader};
use regency_log_engine::{LogRead, is_damage};

use super::memory::{MemoryLog, payload_bytes};
use super::read_ahead::{DiskRead, ReadAhead};
use super::shared::{SharedLog, stopped};
use crate::types::{Entry, TypeConfig, Vote};

/// The byte limit of a read that must return its whole range.
const UNBOUNDED: usize = usize::MAX;

/// A reader of the log. Each task that reads has its own.
pub(crate) struct LogReader {
    shared: Arc<SharedLog>,
    ahead: ReadAhead,
}

impl LogReader {
    pub(super) fn new(shared: Arc<SharedLog>) -> Self {
        Self {
            shared,
            ahead: ReadAhead::default(),
        }
    }

    /// The entries of `range` that exist, in order; at most `bytes_max` bytes, but at least one
    /// entry.
    async fn entries(&mut self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        loop {
            let ReadPlan {
                mut cached,
                on_disk: disk_read,
            } = self.shared.locate(&range, bytes_max);
            if disk_read.range.is_empty() {
                return Ok(cached);
            }
            let disk = self.shared.disk().await?;
            let read = self.ahead.read(&disk, &disk_read).await;
            if self.shared.read().removals != disk_read.removals {
                // A concurrent truncation or purge may have invalidated the result, even an error. Read again.
                continue;
            }
            let mut entries = read.map_err(with_remedy)?;
            check_no_hole(&entries, &disk_read)?;
            entries.append(&mut cached);
            return Ok(entries);
        }
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.entries(to_range(&range), UNBOUNDED).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let bytes_max = self.shared.bounds.append_bytes_max;
        self.entries(start..end, bytes_max).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.shared.read().vote)
    }
}

impl SharedLog {
    /// Splits the existing entries of `range` into cached ones and those on disk.
    fn locate(&self, range: &Range<u64>, bytes_max: usize) -> ReadPlan {
        let log = self.read();
        let start = range.start.max(log.first_index());
        let end = range.end.min(log.next_index()).max(start);
        let boundary = log.cached_from.clamp(start, end);
        let on_disk = start..boundary;
        // A bounded read that starts on disk returns only that part; the caller requests the rest later.
        let cached = if on_disk.is_empty() || bytes_max == UNBOUNDED {
            read_cache(&log, boundary..end, bytes_max)
        } else {
            Vec::new()
        };
        ReadPlan {
            cached,
            on_disk: DiskRead {
                range: on_disk,
                until: log.cached_from,
                bytes_max,
                removals: log.removals,
            },
        }
    }

    /// Returns the disk reader; waits while the engine is being reopened.
    async fn disk(&self) -> io::Result<Arc<dyn LogRead>> {
        let mut receiver = self.disk.subscribe();
        match receiver.wait_for(Option::is_some).await {
            Ok(disk) => disk.clone().ok_or_else(stopped),
            Err(_) => Err(stopped()),
        }
    }
}

/// The cached entries of a range, and the disk read for those before them.
struct ReadPlan {
    cached: Vec<Entry>,
    on_disk: DiskRead,
}

/// Copies entries that are all in the cache: at most `bytes_max` bytes, but at least one entry.
fn read_cache(log: &MemoryLog, range: Range<u64>, bytes_max: usize) -> Vec<Entry> {
    let mut entries = Vec::with_capacity((range.end - range.start) as usize);
    let mut bytes = 0;
    for index in range {
        let entry = &log.cache[(index - log.cached_from) as usize];
        bytes += payload_bytes(entry);
        if bytes > bytes_max && !entries.is_empty() {
            break;
        }
        entries.push(entry.clone());
    }
    entries
}

/// Adds the remedy to a failure of the disk, which stops this master or its start.
fn with_remedy(error: io::Error) -> io::Error {
    if is_damage(&error) {
        return error;
    }
    let text = format!("cannot read the log: {error}; check the disk, and start this master again");
    io::Error::new(error.kind(), text)
}

fn check_no_hole(entries: &[Entry], disk_read: &DiskRead) -> io::Result<()> {
    let Range { start, end } = disk_read.range;
    let is_bounded = disk_read.bytes_max != UNBOUNDED;
    let complete = is_bounded || entries.len() as u64 == end - start;
    let contiguous = entries
        .iter()
        .zip(start..)
        .all(|(entry, index)| entry.log_id.index == index);
    if !complete || !contiguous || entries.is_empty() {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the log on disk has a hole in {start}..{end}"),
        ));
    }
    Ok(())
}

fn to_range(bounds: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match bounds.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match bounds.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
