//! Read-ahead for sequential reads of the log from disk.
//!
//! Replaying the log at startup and sending it to a follower both read a few consecutive entries at a time. A disk read
//! for each batch is slow, and nothing is applied during it. So the second of two consecutive reads fetches more than
//! was requested, and the next part is prefetched while that is consumed. An isolated read fetches only what was
//! requested.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use regency_log_engine::LogRead;
use tokio::task::JoinHandle;

use super::entry::entry_from_record;
use super::memory::payload_bytes;
use crate::types::Entry;

/// Maximum bytes and entries per read; up to twice as much is buffered.
const AHEAD_BYTES_MAX: usize = 1024 * 1024;
const AHEAD_ENTRIES_MAX: u64 = 4096;

/// The part of a read request that must come from disk.
pub(super) struct DiskRead {
    /// The indexes of the entries to read.
    pub(super) range: Range<u64>,
    /// The entries below this index are on the disk.
    pub(super) until: u64,
    /// Most bytes of payload to give, but at least one entry.
    pub(super) bytes_max: usize,
    /// How often entries were removed from the log. When it changes, the buffered entries may be stale.
    pub(super) removals: u64,
}

/// The prefetched entries of one reader.
#[derive(Default)]
pub(super) struct ReadAhead {
    /// The index after the last entry returned.
    next: u64,
    removals: u64,
    /// The entries from `next` on.
    buffer: VecDeque<Entry>,
    /// The read in progress for the entries after `buffer`.
    pending_read: Option<JoinHandle<io::Result<Vec<Entry>>>>,
}

impl ReadAhead {
    /// Returns the requested entries in order; fewer if the disk has fewer or `bytes_max` is reached.
    pub(super) async fn read(
        &mut self,
        disk: &Arc<dyn LogRead>,
        request: &DiskRead,
    ) -> io::Result<Vec<Entry>> {
        let DiskRead {
            range,
            until,
            bytes_max,
            removals,
        } = request;
        let is_consecutive = self.next == range.start && self.removals == *removals;
        if !is_consecutive {
            *self = Self::default();
            let entries = spawn_read(disk, range.clone(), *bytes_max).await??;
            self.next = range.start + entries.len() as u64;
            self.removals = *removals;
            return Ok(entries);
        }
        // Take nothing out until everything is ready: a request may be cancelled at any await.
        let n_ready = self.fill_buffer(disk, request).await?;
        let entries: Vec<Entry> = self.buffer.drain(..n_ready).collect();
        self.next += n_ready as u64;
        if (self.buffer.len() as u64) < AHEAD_ENTRIES_MAX {
            self.prefetch(disk, *until);
        }
        Ok(entries)
    }

    /// Reads until the buffer covers the request or the disk has no more. Returns the number of entries to hand out.
    async fn fill_buffer(
        &mut self,
        disk: &Arc<dyn LogRead>,
        request: &DiskRead,
    ) -> io::Result<usize> {
        loop {
            if let Some(n_ready) = self.n_ready(&request.range, request.bytes_max) {
                return Ok(n_ready);
            }
            let Some(pending_read) = self.prefetch(disk, request.until) else {
                return Ok(self.buffer.len());
            };
            let result = pending_read.await;
            self.pending_read = None;
            let prefetched = result??;
            if prefetched.is_empty() {
                return Ok(self.buffer.len());
            }
            self.buffer.extend(prefetched);
        }
    }

    /// Returns how many buffered entries cover the range, or as much of it as `bytes_max` allows; `None` if more must
    /// be read.
    fn n_ready(&self, range: &Range<u64>, bytes_max: usize) -> Option<usize> {
        let n_requested = (range.end - range.start) as usize;
        let mut bytes = 0;
        for (n, entry) in self.buffer.iter().take(n_requested).enumerate() {
            bytes += payload_bytes(entry);
            if bytes > bytes_max && n > 0 {
                return Some(n);
            }
        }
        (self.buffer.len() >= n_requested).then_some(n_requested)
    }

    /// Starts reading the entries after the buffered ones, unless a read is in progress or none are left.
    fn prefetch(
        &mut self,
        disk: &Arc<dyn LogRead>,
        until: u64,
    ) -> Option<&mut JoinHandle<io::Result<Vec<Entry>>>> {
        let from = self.next + self.buffer.len() as u64;
        let upto = until.min(from + AHEAD_ENTRIES_MAX);
        if self.pending_read.is_none() && from < upto {
            self.pending_read = Some(spawn_read(disk, from..upto, AHEAD_BYTES_MAX));
        }
        self.pending_read.as_mut()
    }
}

/// Reads on a blocking thread, so that the disk cannot delay heartbeats.
fn spawn_read(
    disk: &Arc<dyn LogRead>,
    range: Range<u64>,
    bytes_max: usize,
) -> JoinHandle<io::Result<Vec<Entry>>> {
    let disk = Arc::clone(disk);
    regency_runtime::spawn_blocking(move || {
        let records = disk.read(range, bytes_max)?;
        records.into_iter().map(entry_from_record).collect()
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use regency_log_engine::Record;

    use super::*;
    use crate::log::entry::record_from_entry;
    use crate::log::store::tests::proposal;

    const ENTRY_BYTES: usize = 100;

    /// A log without end, and what was read of it.
    #[derive(Default)]
    struct Disk(Mutex<Vec<Range<u64>>>);

    impl LogRead for Disk {
        fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Record>> {
            let n = (bytes_max / ENTRY_BYTES).max(1);
            self.0.lock().expect("not poisoned").push(range.clone());
            let entries = range.take(n).map(|index| proposal(1, index, ENTRY_BYTES));
            Ok(entries.map(|entry| record_from_entry(&entry)).collect())
        }
    }

    fn wanted(range: Range<u64>) -> DiskRead {
        DiskRead {
            range,
            until: 20_000,
            bytes_max: usize::MAX,
            removals: 7,
        }
    }

    async fn indexes(ahead: &mut ReadAhead, disk: &Arc<dyn LogRead>, wanted: DiskRead) -> Vec<u64> {
        let entries = ahead.read(disk, &wanted).await.expect("read");
        entries.iter().map(|entry| entry.log_id.index).collect()
    }

    #[tokio::test]
    async fn reads_that_follow_each_other_are_served_from_few_large_ones() {
        let disk = Arc::new(Disk::default());
        let log: Arc<dyn LogRead> = disk.clone();
        let mut ahead = ReadAhead::default();
        for start in (100..20_000).step_by(50) {
            let range = start..start + 50;
            let read = indexes(&mut ahead, &log, wanted(range.clone())).await;
            assert_eq!(read, range.collect::<Vec<_>>());
        }
        let reads = disk.0.lock().expect("not poisoned");
        assert_eq!(reads[0], 100..150, "the first one is as large as asked for");
        assert!(reads.len() < 10, "{reads:?}");
        assert!(reads.iter().all(|range| range.end <= 20_000), "{reads:?}");
    }

    #[tokio::test]
    async fn a_single_read_fetches_only_the_requested_entries() {
        let disk = Arc::new(Disk::default());
        let log: Arc<dyn LogRead> = disk.clone();
        let mut ahead = ReadAhead::default();
        for start in [500, 100, 300] {
            let read = indexes(&mut ahead, &log, wanted(start..start + 2)).await;
            assert_eq!(read, [start, start + 1]);
        }
        assert_eq!(
            *disk.0.lock().expect("not poisoned"),
            [500..502, 100..102, 300..302]
        );
    }

    #[tokio::test]
    async fn bytes_are_bounded_and_the_rest_comes_next() {
        let log: Arc<dyn LogRead> = Arc::new(Disk::default());
        let mut ahead = ReadAhead::default();
        let bounded = |range| DiskRead {
            bytes_max: 3 * ENTRY_BYTES,
            ..wanted(range)
        };
        assert_eq!(indexes(&mut ahead, &log, bounded(0..10)).await, [0, 1, 2]);
        assert_eq!(indexes(&mut ahead, &log, bounded(3..10)).await, [3, 4, 5]);
        assert_eq!(indexes(&mut ahead, &log, bounded(6..8)).await, [6, 7]);
        let tiny = DiskRead {
            bytes_max: 1,
            ..wanted(8..10)
        };
        assert_eq!(indexes(&mut ahead, &log, tiny).await, [8], "at least one");
    }

    #[tokio::test]
    async fn what_may_have_been_removed_is_read_again() {
        let disk = Arc::new(Disk::default());
        let log: Arc<dyn LogRead> = disk.clone();
        let mut ahead = ReadAhead::default();
        for range in [0..2, 2..4] {
            indexes(&mut ahead, &log, wanted(range)).await;
        }
        let after = DiskRead {
            removals: 8,
            ..wanted(4..6)
        };
        assert_eq!(indexes(&mut ahead, &log, after).await, [4, 5]);
        assert!(disk.0.lock().expect("not poisoned").contains(&(4..6)));
    }
}
