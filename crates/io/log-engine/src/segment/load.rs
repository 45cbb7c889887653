//! Recovery of a segment log at startup, which checks every record.
//!
//! The *purge marker* is the last entry that was removed from the front of the log, and the entries after it are
//! *live*. Each segment must continue the one before it, in its indexes and in the running checksum.
//!
//! An invalid frame in the last segment is taken for a write that a crash tore, and is cut off,
//! unless the metadata or a later entry shows that it was once durable. Any other invalid frame is damage.

use std::path::{Path, PathBuf};

use super::SegmentEngine;
use super::file::{InvalidFrame, LoadedSegment, SegmentFile};
use crate::checksum_chain::ChecksumChain;
use crate::durable;
use crate::error::EngineError;
use crate::meta::DurableEntry;
use crate::progress::Progress;

/// The index and the running checksum with which the following segment must begin.
#[derive(Clone, Copy)]
struct SegmentEnd {
    next_index: u64,
    chain: ChecksumChain,
}

impl SegmentEngine {
    /// Loads the existing segments. Returns the index of an incomplete last entry that was truncated.
    /// `files` has the index of the first entry and the path of each segment, in order.
    pub(super) fn load(
        &mut self,
        mut files: Vec<(u64, PathBuf)>,
        progress: &Progress,
    ) -> Result<Option<u64>, EngineError> {
        self.retire_purged_files(&mut files);
        let Some(((last_start, last_path), earlier_files)) = files.split_last() else {
            return Ok(None);
        };
        let mut previous = None;
        for (first_index, path) in earlier_files {
            let loaded = self.read_segment(path, *first_index, previous, progress)?;
            let was_durable = true;
            check_for_damage(path, &loaded, was_durable)?;
            previous = Some(self.add_segment(loaded));
        }
        let last = self.read_segment(last_path, *last_start, previous, progress)?;
        let durable_index = self.live_durable_entry().map(|durable| durable.at.index);
        let torn_index = recover_last_segment(last_path, &last, durable_index)?;
        self.add_segment(last);
        self.next_index = self.next_index.max(self.first_live_index());
        Ok(torn_index)
    }

    /// Takes the purged segments out of `files` and queues them for deletion, unread: they may be partly deleted. If
    /// segments begin at 0, 100 and 200, and the first live entry is 150, that is only the one at 0.
    fn retire_purged_files(&mut self, files: &mut Vec<(u64, PathBuf)>) {
        let first_live = self.first_live_index();
        let n_purged = files
            .partition_point(|(first_index, _)| *first_index <= first_live)
            .saturating_sub(1);
        for (_, path) in files.drain(..n_purged) {
            let open_file = None;
            self.purged_segments.push((path, open_file));
        }
    }

    /// The entry that the metadata records as durable, unless it was purged.
    fn live_durable_entry(&self) -> Option<DurableEntry> {
        self.meta
            .durable
            .filter(|durable| durable.at.index >= self.first_live_index())
    }

    /// Reads a segment, and checks that it continues the log that is loaded so far.
    fn read_segment(
        &self,
        path: &Path,
        first_index: u64,
        previous: Option<SegmentEnd>,
        progress: &Progress,
    ) -> Result<LoadedSegment, EngineError> {
        let loaded = SegmentFile::load(
            path,
            first_index,
            self.segment_bytes,
            self.last_entry.or(self.meta.purged),
            self.live_durable_entry().as_ref(),
        )?;
        check_continuity(path, &loaded.segment, previous, self.first_live_index())?;
        progress.advance(loaded.segment.next_index() - first_index);
        Ok(loaded)
    }

    /// Makes a checked segment the end of the log.
    fn add_segment(&mut self, loaded: LoadedSegment) -> SegmentEnd {
        if let Some(last) = loaded.last
            && last.index >= self.first_live_index()
        {
            self.last_entry = Some(last);
        }
        self.chain = loaded.chain;
        self.next_index = loaded.segment.next_index();
        self.segments.write().push(loaded.segment);
        SegmentEnd {
            next_index: self.next_index,
            chain: self.chain,
        }
    }
}

/// Checks that no entry is missing before `segment`. The first segment may begin with purged entries.
fn check_continuity(
    path: &Path,
    segment: &SegmentFile,
    previous: Option<SegmentEnd>,
    first_live: u64,
) -> Result<(), EngineError> {
    let first_index = segment.first_index;
    let is_contiguous = match previous {
        Some(previous) => first_index == previous.next_index,
        None => first_index <= first_live,
    };
    if !is_contiguous {
        let expected_index = previous.map_or(first_live, |previous| previous.next_index);
        let detail = format!("the file begins with entry {first_index}");
        return Err(EngineError::damaged_at(path, 0, expected_index, detail));
    }
    if previous.is_some_and(|previous| previous.chain != segment.chain_before) {
        let detail = "the file does not continue the one before it".to_owned();
        return Err(EngineError::damaged_at(path, 0, first_index, detail));
    }
    Ok(())
}

/// Checks that the log reaches `durable_index`, cuts off a torn write, and syncs the rest. Returns the index of the
/// torn entry.
fn recover_last_segment(
    path: &Path,
    loaded: &LoadedSegment,
    durable_index: Option<u64>,
) -> Result<Option<u64>, EngineError> {
    let segment = &loaded.segment;
    let missing_durable_index = durable_index.filter(|index| *index >= segment.next_index());
    check_for_damage(path, loaded, missing_durable_index.is_some())?;
    if let Some(index) = missing_durable_index {
        let detail = format!("it is missing, but entry {index} was durable");
        return Err(damage_at_end(path, segment, detail));
    }
    let mut torn_index = None;
    if let Some(frame) = &loaded.invalid_frame {
        cut_off_torn_write(path, segment, frame)?;
        torn_index = Some(segment.next_index());
    }
    // Writes of a crashed process may still be only in the page cache.
    durable::sync_data(&segment.file).map_err(EngineError::io("sync", path))?;
    Ok(torn_index)
}

/// Fails if a segment ends with an invalid frame that cannot be a torn write.
fn check_for_damage(
    path: &Path,
    loaded: &LoadedSegment,
    was_durable: bool,
) -> Result<(), EngineError> {
    if let Some(frame) = &loaded.invalid_frame
        && let Some(detail) = describe_damage(frame, was_durable)
    {
        return Err(damage_at_end(path, &loaded.segment, detail));
    }
    Ok(())
}

fn damage_at_end(path: &Path, segment: &SegmentFile, detail: String) -> EngineError {
    EngineError::damaged_at(path, segment.end, segment.next_index(), detail)
}

fn cut_off_torn_write(
    path: &Path,
    segment: &SegmentFile,
    frame: &InvalidFrame,
) -> Result<(), EngineError> {
    tracing::warn!(
        path = %path.display(),
        offset = segment.end,
        log_index = segment.next_index(),
        detail = frame.detail,
        "end of log is incomplete and was cut off; it was never acknowledged"
    );
    SegmentFile::zero_from(&segment.file, segment.end, segment.capacity)
        .map_err(EngineError::io("repair", path))?;
    Ok(())
}

/// Describes an invalid frame that is damage; `None` if the frame may be a write that a crash tore.
fn describe_damage(frame: &InvalidFrame, was_durable: bool) -> Option<String> {
    let detail = &frame.detail;
    if let Some(index) = frame.later_group_entry {
        Some(format!(
            "{detail}, and entry {index} shows that it was once durable"
        ))
    } else if was_durable {
        Some(format!("{detail}, and it was once durable"))
    } else {
        None
    }
}
