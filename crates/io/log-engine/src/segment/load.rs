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
        files: Vec<(u64, PathBuf)>,
        progress: &Progress,
    ) -> Result<Option<u64>, EngineError> {
        let first_live = self.first_live_index();
        let known_durable = self
            .meta
            .durable
            .filter(|durable| durable.at.index >= first_live);
        // The last segment that begins at or before `first_live` is the first that is needed. Those before it may be
        // partly deleted, and are not read.
        let n_purged = files
            .partition_point(|(first_index, _)| *first_index <= first_live)
            .saturating_sub(1);
        let n_files = files.len();
        let mut previous: Option<SegmentEnd> = None;
        // The last live entry loaded so far, or the purge marker until there is one. Loading a segment checks that no
        // later entry has a lower term than this one.
        let mut newest_known = self.meta.purged;
        let mut torn_index = None;
        for (nth, (first_index, path)) in files.into_iter().enumerate() {
            if nth < n_purged {
                let open_file = None;
                self.purged_segments.push((path, open_file));
                continue;
            }
            let is_last_segment = nth + 1 == n_files;
            let loaded = SegmentFile::load(
                &path,
                first_index,
                self.segment_bytes,
                newest_known,
                known_durable.as_ref(),
            )?;
            check_continuity(&path, &loaded.segment, previous, first_live)?;
            let next_index = loaded.segment.next_index();
            progress.advance(next_index - first_index);
            if is_last_segment {
                let durable_index = known_durable.map(|durable| durable.at.index);
                torn_index = recover_last_segment(&path, &loaded, durable_index)?;
            } else {
                let was_durable = true;
                check_for_damage(&path, &loaded, was_durable)?;
            }
            if loaded
                .last
                .is_some_and(|position| position.index >= first_live)
            {
                newest_known = loaded.last;
            }
            self.chain = loaded.chain;
            self.next_index = next_index;
            previous = Some(SegmentEnd {
                next_index,
                chain: loaded.chain,
            });
            self.segments.write().push(loaded.segment);
        }
        self.next_index = self.next_index.max(first_live);
        // If `newest_known` is still the purge marker, the log is empty.
        self.last_entry = newest_known.filter(|last| last.index >= first_live);
        Ok(torn_index)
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
