//! The reader of a segment log, which runs concurrently with the writer.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::file::SegmentFile;
use super::frame::PREFIX_BYTES;
use crate::engine::LogRead;
use crate::error::damaged;
use crate::record::Record;

/// Maximum bytes per disk read, unless a single entry is larger.
const READ_BYTES_MAX: u64 = 1024 * 1024;

/// The segments with entries after the purge marker, and always the last one. Their contents are durable.
#[derive(Clone, Default)]
pub(super) struct Segments(Arc<RwLock<Vec<SegmentFile>>>);

impl Segments {
    pub(super) fn read(&self) -> RwLockReadGuard<'_, Vec<SegmentFile>> {
        // Nothing panics while it holds the lock.
        self.0.read().unwrap_or_else(|e| e.into_inner())
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, Vec<SegmentFile>> {
        self.0.write().unwrap_or_else(|e| e.into_inner())
    }
}

/// Reads entries from the segments, on any thread.
pub(super) struct SegmentReader(pub(super) Segments);

impl LogRead for SegmentReader {
    fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut index = range.start;
        while let Some(plan) = self.plan_read(index..range.end) {
            let buffer = plan.read_bytes()?;
            for span in &plan.spans {
                let record = decode_entry(plan.frame_in(&buffer, span), span, &plan.path)?;
                bytes += record.payload.len();
                if bytes > bytes_max && !records.is_empty() {
                    return Ok(records);
                }
                records.push(record);
                index = span.entry_index + 1;
            }
        }
        Ok(records)
    }
}

impl SegmentReader {
    /// Locates the first entries of `indexes`; `None` if the log has none of them.
    fn plan_read(&self, indexes: Range<u64>) -> Option<ReadPlan> {
        let segments = self.0.read();
        let nth = segments.partition_point(|segment| segment.next_index() <= indexes.start);
        let segment = segments.get(nth)?;
        // Skip requested entries whose segment was purged.
        let first_index = indexes.start.max(segment.first_index);
        let spans = spans_of_one_read(segment, first_index..indexes.end);
        Some(ReadPlan {
            start: spans.first()?.start,
            end: spans.last()?.end,
            file: Arc::clone(&segment.file),
            path: segment.path.clone(),
            spans,
        })
    }
}

/// One disk read of consecutive frames. It needs no lock of the segments.
struct ReadPlan {
    start: u64,
    end: u64,
    file: Arc<File>,
    path: PathBuf,
    spans: Vec<FrameSpan>,
}

impl ReadPlan {
    fn read_bytes(&self) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; usize::try_from(self.end - self.start).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut buffer, self.start)?;
        Ok(buffer)
    }

    fn frame_in<'a>(&self, buffer: &'a [u8], span: &FrameSpan) -> &'a [u8] {
        &buffer[(span.start - self.start) as usize..(span.end - self.start) as usize]
    }
}

/// The byte range of one entry's frame in its segment file.
struct FrameSpan {
    entry_index: u64,
    start: u64,
    end: u64,
}

/// Returns the spans of the first entries of `indexes`: as many as are in `segment` and fit into one disk read.
fn spans_of_one_read(segment: &SegmentFile, indexes: Range<u64>) -> Vec<FrameSpan> {
    let mut spans: Vec<FrameSpan> = Vec::new();
    for entry_index in indexes {
        let Some(Range { start, end }) = segment.frame_range(entry_index) else {
            break;
        };
        if let Some(first) = spans.first()
            && end - first.start > READ_BYTES_MAX
        {
            break;
        }
        spans.push(FrameSpan {
            entry_index,
            start,
            end,
        });
    }
    spans
}

/// Decodes the `frame` that was read at `span` of the file `path`, and checks that it has the expected entry.
fn decode_entry(frame: &[u8], span: &FrameSpan, path: &Path) -> io::Result<Record> {
    let location = || {
        format!(
            "entry {} in {} at offset {}",
            span.entry_index,
            path.display(),
            span.start
        )
    };
    let encoded = frame.get(PREFIX_BYTES..).unwrap_or_default();
    let record = Record::decode(encoded).map_err(|e| damaged(location(), e))?;
    if record.at.index != span.entry_index {
        let text = format!("{} is that of {:?}", location(), record.at);
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok(record)
}
