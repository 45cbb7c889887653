//! Truncation of a segment log: removal of its last entries, in an order that a crash may interrupt at any step.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use super::file::SegmentFile;
use super::frame::{self, FRAME_BYTES_MIN, PREFIX_BYTES};
use super::{SegmentEngine, no_segment};
use crate::checksum_chain::ChecksumChain;
use crate::durable::sync_dir;
use crate::failpoint;
use crate::record::{Position, Record};

/// The segment in which the log ends after a truncation, while the files are still unchanged.
struct TruncatedSegment {
    file: Arc<File>,
    /// The offset after its last remaining frame.
    end: u64,
    capacity: u64,
    /// The running checksum before its first entry.
    chain_before: ChecksumChain,
    /// The segments to delete.
    later_segments: Vec<SegmentFile>,
}

impl SegmentEngine {
    /// Removes the entries from `index` on; durable on return.
    pub(super) fn truncate_entries(&mut self, index: u64) -> io::Result<()> {
        self.write_pending()?;
        if index >= self.next_index {
            return Ok(());
        }
        let first_live = self.first_live_index();
        if index < first_live {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("entry {index} was purged and cannot be truncated"),
            ));
        }
        let last_kept = match index.checked_sub(1) {
            Some(previous_index) => self.position_and_checksum(previous_index)?,
            None => None,
        };
        let cut = self.truncate_in_memory(index)?;
        self.chain = last_kept.map_or(cut.chain_before, |(_, chain)| chain);
        self.next_index = index;
        self.last_entry = last_kept
            .map(|(at, _)| at)
            .filter(|at| at.index >= first_live);
        // Move the durable marker back first, or recovery would report the removed entries as lost.
        self.save_meta()?;
        failpoint!("segment.truncate.marked");
        for segment in cut.later_segments.iter().rev() {
            std::fs::remove_file(&segment.path)?;
            failpoint!("segment.truncate.removed");
            sync_dir(&self.dir)?;
        }
        SegmentFile::zero_from(&cut.file, cut.end, cut.capacity)
    }

    /// Hides the entries from `index` on from readers. It changes no file, so that the lock is not held during I/O.
    fn truncate_in_memory(&self, index: u64) -> io::Result<TruncatedSegment> {
        let mut segments = self.segments.write();
        let n_kept = segments.partition_point(|segment| segment.first_index <= index);
        let later_segments = segments.split_off(n_kept);
        let segment = segments.last_mut().ok_or_else(no_segment)?;
        if let Some(range) = segment.frame_range(index) {
            let n_entries = usize::try_from(index - segment.first_index).unwrap_or(usize::MAX);
            segment.end = range.start;
            segment.offsets.truncate(n_entries);
        }
        Ok(TruncatedSegment {
            file: Arc::clone(&segment.file),
            end: segment.end,
            capacity: segment.capacity,
            chain_before: segment.chain_before,
            later_segments,
        })
    }

    /// Returns the position of entry `index` and the checksum after it, if the entry exists.
    fn position_and_checksum(&self, index: u64) -> io::Result<Option<(Position, ChecksumChain)>> {
        let found = {
            let segments = self.segments.read();
            segments.iter().find_map(|segment| {
                Some((Arc::clone(&segment.file), segment.frame_range(index)?.start))
            })
        };
        let Some((file, offset)) = found else {
            return Ok(None);
        };
        let mut head = [0; FRAME_BYTES_MIN];
        file.read_exact_at(&mut head, offset)?;
        let at = Record::position(&head[PREFIX_BYTES..]);
        if at.index != index {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("entry {index} is that of {at:?}"),
            ));
        }
        Ok(Some((at, frame::claimed_chain(&head))))
    }
}
