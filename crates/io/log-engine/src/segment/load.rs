//! Recovery of a segment log at startup, which checks every record.
//!
//! Entries after the purge marker are *live*. Each segment must continue the one before it, in its indexes and in the
//! running checksum. An invalid frame in the last segment is taken for a write that a crash tore, and is cut off,
//! unless the metadata or a later entry shows that it was once durable. Any other invalid frame is damage.

use std::path::PathBuf;

use super::SegmentEngine;
use super::file::{InvalidFrame, SegmentFile};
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
        let durable = self
            .meta
            .durable
            .filter(|durable| durable.at.index >= first_live);
        // Segments entirely before the purge marker may be partly deleted, and are not read.
        let n_purged = files
            .partition_point(|(first_index, _)| *first_index <= first_live)
            .saturating_sub(1);
        let n_files = files.len();
        let mut previous: Option<SegmentEnd> = None;
        let mut last = self.meta.purged;
        let mut torn_index = None;
        for (nth, (first_index, path)) in files.into_iter().enumerate() {
            if nth < n_purged {
                self.purged_segments.push((path, None));
                continue;
            }
            let is_last_segment = nth + 1 == n_files;
            let damage =
                |offset, index, detail| Err(EngineError::damaged_at(&path, offset, index, detail));
            let loaded = SegmentFile::load(
                &path,
                first_index,
                self.segment_bytes,
                last,
                durable.as_ref(),
            )?;
            let is_contiguous = match previous {
                Some(previous) => first_index == previous.next_index,
                None => first_index <= first_live,
            };
            if !is_contiguous {
                let next_index = previous.map_or(first_live, |previous| previous.next_index);
                return damage(
                    0,
                    next_index,
                    format!("the file begins with entry {first_index}"),
                );
            }
            if previous.is_some_and(|previous| previous.chain != loaded.segment.chain_before) {
                let detail = "the file does not continue the one before it".to_owned();
                return damage(0, first_index, detail);
            }
            let end = loaded.segment.end;
            let next_index = loaded.segment.next_index();
            progress.advance(next_index - first_index);
            if let Some(invalid_frame) = loaded.invalid_frame {
                let was_durable = !is_last_segment
                    || durable.is_some_and(|durable| durable.at.index >= next_index);
                if let Some(detail) = describe_damage(&invalid_frame, was_durable) {
                    return damage(end, next_index, detail);
                }
                tracing::warn!(
                    path = %path.display(),
                    offset = end,
                    log_index = next_index,
                    detail = invalid_frame.detail,
                    "end of log is incomplete and was cut off; it was never acknowledged"
                );
                SegmentFile::zero_from(&loaded.segment.file, end, loaded.segment.capacity)
                    .map_err(EngineError::io("repair", &path))?;
                torn_index = Some(next_index);
            }
            if let Some(durable) = durable
                && is_last_segment
                && durable.at.index >= next_index
            {
                let detail = format!("it is missing, but entry {} was durable", durable.at.index);
                return damage(end, next_index, detail);
            }
            if is_last_segment {
                // Writes of a crashed process may still be only in the page cache.
                let synced = durable::sync_data(&loaded.segment.file);
                synced.map_err(EngineError::io("sync", &path))?;
            }
            if loaded
                .last
                .is_some_and(|position| position.index >= first_live)
            {
                last = loaded.last;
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
        self.last_entry = last.filter(|last| last.index >= first_live);
        Ok(torn_index)
    }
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
