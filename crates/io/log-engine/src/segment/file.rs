//! One segment file: a header and frames, written from the front into a file of fixed size.
//!
//! | offset | size | what |
//! |---|---|---|
//! | 0 | 4 | magic `RGSG` |
//! | 4 | 1 | format version, 1 |
//! | 5 | 3 | 0 |
//! | 8 | 8 | index of the first entry |
//! | 16 | 8 | running checksum before it |
//! | 24 | 4 | CRC-32 of bytes 0 to 23 |
//! | 28 | 4 | 0 |
//! | 32 | | frames, then zeros |
//!
//! The file is written full of zeros and synced before it gets its name. So an append changes no
//! metadata of the file system, and a full disk is noticed ahead of time.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{self, DecodedFrame, u64_at};
use super::spare::{self, TEMPORARY_NAME, ZEROS};
use crate::checksum_chain::ChecksumChain;
use crate::durable::{self, mark_sync_failure, sync_dir};
use crate::error::EngineError;
use crate::failpoint;
use crate::meta::DurableEntry;
use crate::record::Position;

/// Size of the header.
pub(super) const HEADER_BYTES: usize = 32;
const CRC_AT: usize = 24;
const MAGIC: [u8; 4] = *b"RGSG";
const VERSION: u8 = 1;
const PREFIX: &str = "log-";
const SUFFIX: &str = ".segment";

/// An open segment, with the offsets of all its frames.
#[derive(Debug)]
pub(super) struct SegmentFile {
    pub(super) path: PathBuf,
    pub(super) file: Arc<File>,
    pub(super) first_index: u64,
    /// The running checksum before its first entry.
    pub(super) chain_before: ChecksumChain,
    /// Offset of each entry's frame.
    pub(super) offsets: Vec<u64>,
    /// Offset of the next frame.
    pub(super) end: u64,
    /// The size of the file. Only an oversized first entry may go beyond it.
    pub(super) capacity: u64,
}

/// The result of reading and checking a segment.
#[derive(Debug)]
pub(super) struct LoadedSegment {
    pub(super) segment: SegmentFile,
    /// Its last entry.
    pub(super) last: Option<Position>,
    /// The running checksum after its last entry.
    pub(super) chain: ChecksumChain,
    /// The invalid data after the last entry, unless it is all zeros.
    pub(super) invalid_frame: Option<InvalidFrame>,
}

/// Bytes that do not decode as the next entry.
#[derive(Debug)]
pub(super) struct InvalidFrame {
    pub(super) detail: String,
    /// The index of a later entry that was written when this one was already durable. It proves that these bytes were
    /// damaged afterwards, and are no write torn by a crash.
    pub(super) later_group_entry: Option<u64>,
}

impl SegmentFile {
    /// The index after its last entry.
    pub(super) fn next_index(&self) -> u64 {
        self.first_index + self.offsets.len() as u64
    }

    /// Returns the start and end offsets of the frame of entry `index`.
    pub(super) fn frame_range(&self, index: u64) -> Option<Range<u64>> {
        let nth = usize::try_from(index.checked_sub(self.first_index)?).ok()?;
        let start = *self.offsets.get(nth)?;
        let end = self.offsets.get(nth + 1).copied().unwrap_or(self.end);
        Some(start..end)
    }

    /// Creates a segment of `bytes` bytes; durable on return. With `has_spare`, the zero-filled temporary file already
    /// exists.
    pub(super) fn create(
        dir: &Path,
        first_index: u64,
        chain: ChecksumChain,
        bytes: u64,
        has_spare: bool,
    ) -> io::Result<Self> {
        let temporary_path = dir.join(TEMPORARY_NAME);
        if !has_spare {
            spare::create_blocking(&temporary_path, bytes)?;
        }
        let file = File::options()
            .read(true)
            .write(true)
            .open(&temporary_path)?;
        file.write_all_at(&encode_header(first_index, chain), 0)?;
        failpoint!("segment.create.written");
        mark_sync_failure(durable::sync_all(&file))?;
        failpoint!("segment.create.synced");
        let path = dir.join(file_name(first_index));
        std::fs::rename(&temporary_path, &path)?;
        failpoint!("segment.create.renamed");
        sync_dir(dir)?;
        failpoint!("segment.create.done");
        Ok(Self {
            path,
            file: Arc::new(file),
            first_index,
            chain_before: chain,
            offsets: Vec::new(),
            end: HEADER_BYTES as u64,
            capacity: bytes,
        })
    }

    /// Reads the segment in `path` and checks every entry.
    ///
    /// `newest_known` is the last entry of the earlier segments, or the last purged entry, which may lie within this
    /// segment. No entry after it may have a lower term. `durable` is the entry that the metadata file records as
    /// synced; if it is in this segment, its position and checksum must match.
    pub(super) fn load(
        path: &Path,
        first_index: u64,
        capacity: u64,
        newest_known: Option<Position>,
        durable: Option<&DurableEntry>,
    ) -> Result<LoadedSegment, EngineError> {
        let file = File::options()
            .read(true)
            .write(true)
            .open(path)
            .map_err(EngineError::io("open", path))?;
        let bytes = std::fs::read(path).map_err(EngineError::io("read", path))?;
        let chain_before = read_header(&bytes, first_index)
            .map_err(|error| EngineError::damaged_at(path, 0, first_index, error.to_string()))?;
        let segment = Self {
            path: path.to_path_buf(),
            file: Arc::new(file),
            first_index,
            chain_before,
            offsets: Vec::new(),
            end: HEADER_BYTES as u64,
            capacity: capacity.max(bytes.len() as u64),
        };
        let mut loaded = LoadedSegment {
            segment,
            last: None,
            chain: chain_before,
            invalid_frame: None,
        };
        loaded.add_frames(&bytes[HEADER_BYTES..], newest_known, durable)?;
        Ok(loaded)
    }

    /// Replaces everything from offset `end` on with zeros; durable on return.
    pub(super) fn zero_from(file: &File, end: u64, capacity: u64) -> io::Result<()> {
        file.set_len(end)?;
        failpoint!("segment.truncate.cut");
        file.set_len(capacity)?;
        mark_sync_failure(durable::sync_all(file))
    }
}

impl LoadedSegment {
    /// Checks and adds the frames in `rest`, until only zeros are left or a frame is invalid.
    fn add_frames(
        &mut self,
        mut rest: &[u8],
        mut newest_known: Option<Position>,
        durable: Option<&DurableEntry>,
    ) -> Result<(), EngineError> {
        while !is_zero(rest) {
            let index = self.segment.next_index();
            let frame = match frame::decode(rest, self.chain) {
                Ok(frame) => frame,
                Err(error) => {
                    self.invalid_frame = Some(InvalidFrame {
                        detail: error.to_string(),
                        later_group_entry: frame::proof_of_durability(rest, index),
                    });
                    break;
                }
            };
            // A frame with valid checksums is no torn write, so any inconsistency in it is damage.
            if let Some(detail) = inconsistency(&frame, index, newest_known, durable) {
                let SegmentFile { path, end, .. } = &self.segment;
                return Err(EngineError::damaged_at(path, *end, index, detail));
            }
            self.add_frame(&frame);
            if newest_known.is_none_or(|known| known.index < index) {
                newest_known = Some(frame.record.at);
            }
            rest = &rest[frame.bytes..];
        }
        Ok(())
    }

    fn add_frame(&mut self, frame: &DecodedFrame) {
        self.segment.offsets.push(self.segment.end);
        self.segment.end += frame.bytes as u64;
        self.chain = frame.chain;
        self.last = Some(frame.record.at);
    }
}

/// Describes why `frame` cannot be entry `index` of the log; `None` if it can.
fn inconsistency(
    frame: &DecodedFrame,
    index: u64,
    newest_known: Option<Position>,
    durable: Option<&DurableEntry>,
) -> Option<String> {
    let at = frame.record.at;
    if at.index != index || !frame.record.kind.is_entry() {
        return Some(format!("it is {:?} of {at:?}", frame.record.kind));
    }
    if newest_known.is_some_and(|known| known.index < index && at.term < known.term) {
        return Some(format!("its term {} is below that before it", at.term));
    }
    if let Some(durable) = durable
        && durable.at.index == index
        && (durable.at != at || durable.chain != frame.chain.0)
    {
        return Some("it is another entry than the one that was durable here".to_owned());
    }
    None
}

/// The segments in a directory, with the index of the first entry of each, in order.
pub(super) fn list(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut segments = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        let first_index = path
            .file_name()
            .and_then(|name| name.to_str())
            .and_then(|name| name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX))
            .and_then(|digits| digits.parse().ok());
        if let Some(first_index) = first_index {
            segments.push((first_index, path));
        }
    }
    segments.sort();
    Ok(segments)
}

fn file_name(first_index: u64) -> String {
    format!("{PREFIX}{first_index:020}{SUFFIX}")
}

fn encode_header(first_index: u64, chain: ChecksumChain) -> [u8; HEADER_BYTES] {
    let mut out = [0; HEADER_BYTES];
    out[..4].copy_from_slice(&MAGIC);
    out[4] = VERSION;
    out[8..16].copy_from_slice(&first_index.to_be_bytes());
    out[16..24].copy_from_slice(&chain.0.to_be_bytes());
    let crc = crc32fast::hash(&out[..CRC_AT]);
    out[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    out
}

/// The reason that a segment's header is invalid.
#[derive(Debug, thiserror::Error)]
enum HeaderError {
    #[error("the file does not begin like a segment")]
    Magic,
    #[error("the checksum of the segment's header does not match")]
    Checksum,
    #[error("the segment was written in format {0}, this program reads format {VERSION}")]
    Version(u8),
    #[error("the segment is the one that begins with entry {0}")]
    FirstIndex(u64),
}

fn read_header(bytes: &[u8], first_index: u64) -> Result<ChecksumChain, HeaderError> {
    if bytes.len() < HEADER_BYTES || bytes[..4] != MAGIC {
        return Err(HeaderError::Magic);
    }
    if crc32fast::hash(&bytes[..CRC_AT]).to_be_bytes() != bytes[CRC_AT..CRC_AT + 4] {
        return Err(HeaderError::Checksum);
    }
    if bytes[4] != VERSION {
        return Err(HeaderError::Version(bytes[4]));
    }
    if u64_at(bytes, 8) != first_index {
        return Err(HeaderError::FirstIndex(u64_at(bytes, 8)));
    }
    Ok(ChecksumChain(u64_at(bytes, 16)))
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes
        .chunks(ZEROS.len())
        .all(|chunk| *chunk == ZEROS[..chunk.len()])
}
