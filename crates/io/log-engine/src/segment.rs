//! The segment engine: a log in append-only segment files, plus one metadata file for the vote and the markers.
//!
//! A *frame* is an entry as it is stored in a segment. The *markers* are the positions of the last committed, purged
//! and durable entries. A *group* is the entries that are synced together.
//!
//! Invariants, and where each is enforced:
//!
//! 1. Every entry continues a checksum chain over all earlier entries (`segment/frame.rs`).
//! 2. Each entry records the group that it was synced with. This distinguishes an unacknowledged write torn by a crash
//!    from later damage: the first is truncated and logged, the second is an error (`segment/file.rs`,
//!    [`SegmentEngine::open`]).
//! 3. The vote and the markers are in two equal slots, written one after the other (`meta.rs`). One marker names an
//!    entry that was durable: recovery never truncates up to it. It is updated with the vote, with a sync at most every
//!    [`META_SAVE_INTERVAL`], and on a clean close. An unsynced copy, the *tail hint*, is updated with every sync; it
//!    survives a process crash, but not always a power cut.
//! 4. A segment is complete and synced before the next one gets its name, and names are synced. A truncation deletes
//!    later segments before it shortens the one in the middle. Segments are deleted from the front only after the purge
//!    marker is synced.
//! 5. After an error nothing more is written, not even when the engine is dropped.

mod file;
mod frame;
mod load;
mod reader;
mod spare;
mod truncate;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use self::file::{HEADER_BYTES, SegmentFile};
use self::reader::{SegmentReader, Segments};
use self::spare::{SpareSegment, TEMPORARY_NAME};
use crate::checksum_chain::ChecksumChain;
use crate::disk_watch::DiskWatch;
use crate::durable::{self, mark_sync_failure, sync_dir};
use crate::engine::{LogBytes, LogEngine, LogRead, RecoveredLog};
use crate::error::EngineError;
use crate::meta::{self, DurableEntry, META_SAVE_INTERVAL, Meta, MetaFile};
use crate::options::Options;
use crate::record::{Position, Record};
use crate::vote::Vote;
use crate::{failpoint, metrics};

/// Most bytes of entries between two syncs.
const GROUP_BYTES_MAX: usize = 1024 * 1024;

/// The log engine that uses segment files.
pub(crate) struct SegmentEngine {
    dir: PathBuf,
    segment_bytes: u64,
    meta_file: MetaFile,
    meta: Meta,
    /// The metadata as last saved to the file.
    saved_meta: Meta,
    saved_at: Instant,
    segments: Segments,
    /// Purged segments not yet deleted, with their file handles if readers may still use them.
    purged_segments: Vec<(PathBuf, Option<Arc<File>>)>,
    next_index: u64,
    /// The last entry after the purge marker, written or pending.
    last_entry: Option<Position>,
    /// The running checksum after the last entry.
    chain: ChecksumChain,
    /// Frames that are not written yet; they go to the last segment.
    pending_frames: Vec<u8>,
    /// The offset that each pending frame will have in that segment.
    pending_offsets: Vec<u64>,
    /// Index of the first entry in `pending_frames`.
    first_pending_index: u64,
    /// The next segment file, while it is filled with zeros in the background.
    spare: Option<SpareSegment>,
    watch: Arc<DiskWatch>,
    /// Set during each write, and left set if the write fails or panics.
    is_poisoned: bool,
}

impl SegmentEngine {
    /// Opens or makes the log in `dir`, and checks every record in it.
    pub(crate) fn open(dir: &Path, options: &Options) -> Result<(Self, RecoveredLog), EngineError> {
        prepare_dir(dir)?;
        let files = file::list(dir).map_err(EngineError::io("list", dir))?;
        let meta_path = dir.join(meta::FILE);
        let missing = |detail: &str| EngineError::Damaged {
            path: meta_path.clone(),
            detail: detail.to_owned(),
        };
        let (meta_file, meta) = match MetaFile::open(dir)? {
            Some(found) => found,
            None if files.is_empty() => (MetaFile::create(dir)?, Meta::default()),
            None => return Err(missing("the file is missing, but there are segments")),
        };
        let mut engine = Self {
            dir: dir.to_path_buf(),
            segment_bytes: options.segment_bytes,
            meta_file,
            meta,
            saved_meta: meta,
            saved_at: Instant::now(),
            segments: Segments::default(),
            purged_segments: Vec::new(),
            next_index: 0,
            last_entry: None,
            chain: ChecksumChain::START,
            pending_frames: Vec::new(),
            pending_offsets: Vec::new(),
            first_pending_index: 0,
            spare: None,
            watch: Arc::default(),
            // Until the log is loaded, so that a drop after an error writes nothing.
            is_poisoned: true,
        };
        // The index of the torn entry that loading cuts off, if there is one.
        let mut torn_entry_index = None;
        if !files.is_empty() {
            torn_entry_index = engine.load(files, &options.progress)?;
        } else if engine.meta_file.is_new() {
            engine
                .create_first_segment()
                .map_err(EngineError::io("make the first segment in", dir))?;
        } else {
            return Err(missing("it tells of segments, but there is none"));
        }
        engine.is_poisoned = false;
        let recovered = RecoveredLog {
            purged: engine.meta.purged,
            last: engine.last_entry.or(engine.meta.purged),
            vote: engine.meta.vote,
            committed: engine.meta.committed,
            torn_entry_index,
        };
        Ok((engine, recovered))
    }

    /// Ends as a process that is killed does: without closing anything.
    #[cfg(test)]
    fn abandon(mut self) {
        self.is_poisoned = true;
    }

    fn create_first_segment(&mut self) -> io::Result<()> {
        let has_spare = false;
        let first = SegmentFile::create(
            &self.dir,
            0,
            ChecksumChain::START,
            self.segment_bytes,
            has_spare,
        )?;
        self.segments.write().push(first);
        // After this save, a log without segments counts as damaged instead of new.
        self.meta_file.save(&self.meta)
    }

    /// The first index after the purge marker.
    fn first_live_index(&self) -> u64 {
        self.meta.purged.map_or(0, |purged| purged.index + 1)
    }

    /// Runs `write`. If it fails, all later writes are refused.
    fn poison_on_failure<T>(
        &mut self,
        write: impl FnOnce(&mut Self) -> io::Result<T>,
    ) -> io::Result<T> {
        if self.is_poisoned {
            return Err(io::Error::other("the log failed before"));
        }
        self.is_poisoned = true;
        let result = write(self)?;
        self.is_poisoned = false;
        Ok(result)
    }

    /// Writes and syncs all pending frames.
    fn write_pending(&mut self) -> io::Result<()> {
        if self.pending_frames.is_empty() {
            return Ok(());
        }
        let started_at = Instant::now();
        let (file, end) =
            self.with_last_segment(|segment| (Arc::clone(&segment.file), segment.end))?;
        file.write_all_at(&self.pending_frames, end)?;
        failpoint!("segment.append.written");
        mark_sync_failure(durable::sync_data(&file))?;
        failpoint!("segment.append.synced");
        self.watch.note_progress();
        let half_full = {
            let mut segments = self.segments.write();
            let segment = segments.last_mut().ok_or_else(no_segment)?;
            segment.offsets.append(&mut self.pending_offsets);
            segment.end += self.pending_frames.len() as u64;
            segment.end * 2 > segment.capacity
        };
        self.pending_frames.clear();
        // A simulation starts no background work: `roll_over` creates the next file when it is needed.
        if half_full && self.spare.is_none() && !regency_runtime::simulated() {
            self.spare = Some(SpareSegment::spawn(
                self.dir.join(TEMPORARY_NAME),
                self.segment_bytes,
            )?);
        }
        metrics::record_sync(started_at.elapsed());
        Ok(())
    }

    fn with_last_segment<T>(&self, read: impl FnOnce(&SegmentFile) -> T) -> io::Result<T> {
        self.segments.read().last().map(read).ok_or_else(no_segment)
    }

    /// Saves the vote and the markers. No entries may be pending.
    fn save_meta(&mut self) -> io::Result<()> {
        self.meta.durable = self.last_entry.map(|at| DurableEntry {
            at,
            chain: self.chain.0,
        });
        // A save also supersedes the tail hint, which may name an entry that is about to be removed.
        if self.meta != self.saved_meta || self.meta_file.has_tail_hint() {
            self.meta_file.save(&self.meta)?;
            self.saved_meta = self.meta;
        }
        self.saved_at = Instant::now();
        Ok(())
    }

    /// Adds an entry to the pending frames, in a new segment if the last one cannot take it.
    fn buffer_entry(&mut self, record: &Record) -> io::Result<()> {
        let index = record.at.index;
        if index != self.next_index || !record.kind.is_entry() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!(
                    "{:?} {index} where entry {} is expected",
                    record.kind, self.next_index
                ),
            ));
        }
        let bytes = frame::encoded_bytes(record) as u64;
        let (next_on_disk, end, capacity) = self
            .with_last_segment(|segment| (segment.next_index(), segment.end, segment.capacity))?;
        let next_in_segment = next_on_disk + self.pending_offsets.len() as u64;
        let mut offset = end + self.pending_frames.len() as u64;
        // A purge beyond the last entry leaves a gap, and the entries of one segment must be consecutive.
        let follows_gap = next_in_segment != index;
        // A segment without entries takes an entry of any size.
        let has_entries = offset > HEADER_BYTES as u64;
        if follows_gap || (has_entries && offset + bytes > capacity) {
            self.write_pending()?;
            self.roll_over(index)?;
            offset = HEADER_BYTES as u64;
        }
        if self.pending_frames.is_empty() {
            self.first_pending_index = index;
        }
        self.pending_offsets.push(offset);
        self.chain = frame::encode(
            &mut self.pending_frames,
            self.chain,
            self.first_pending_index,
            record,
        );
        self.last_entry = Some(record.at);
        self.next_index = index + 1;
        Ok(())
    }

    /// Rolls over to a new segment that begins with entry `first`.
    fn roll_over(&mut self, first: u64) -> io::Result<()> {
        let has_spare = match self.spare.take().map(SpareSegment::finish) {
            // The spare was begun half a segment ago, so its shortage may be over.
            Some(Err(error)) if durable::is_shortage(&error) => false,
            Some(finished) => finished?,
            None => false,
        };
        let segment =
            SegmentFile::create(&self.dir, first, self.chain, self.segment_bytes, has_spare)?;
        self.segments.write().push(segment);
        self.retire_purged_segments();
        Ok(())
    }

    /// Queues the segments that end before the purge marker for deletion.
    fn retire_purged_segments(&mut self) {
        let first_live = self.first_live_index();
        let mut segments = self.segments.write();
        // A segment ends where the next one begins. The last one always stays, for appends.
        while segments
            .get(1)
            .is_some_and(|next| next.first_index <= first_live)
        {
            let SegmentFile { path, file, .. } = segments.remove(0);
            self.purged_segments.push((path, Some(file)));
        }
    }
}

impl LogEngine for SegmentEngine {
    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        self.poison_on_failure(|engine| {
            records
                .iter()
                .try_for_each(|record| engine.buffer_entry(record))
        })
    }

    /// Durable on return, so that no entry of a term is durable before the vote for it.
    fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.poison_on_failure(|engine| {
            engine.write_pending()?;
            engine.meta.vote = Some(*vote);
            engine.save_meta()
        })
    }

    fn save_committed(&mut self, at: Position) -> io::Result<()> {
        self.meta.committed = Some(at);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.poison_on_failure(|engine| {
            let has_new_entries = !engine.pending_frames.is_empty();
            engine.write_pending()?;
            if engine.saved_at.elapsed() >= META_SAVE_INTERVAL {
                return engine.save_meta();
            }
            // Between saves, only the tail hint records how far the log is durable. It costs no second sync.
            match engine.last_entry {
                Some(at) if has_new_entries => engine.meta_file.write_tail_hint(&DurableEntry {
                    at,
                    chain: engine.chain.0,
                }),
                _ => Ok(()),
            }
        })
    }

    fn truncate_from(&mut self, index: u64) -> io::Result<()> {
        self.poison_on_failure(|engine| engine.truncate_entries(index))
    }

    fn purge_upto(&mut self, at: Position) -> io::Result<()> {
        self.poison_on_failure(|engine| {
            engine.write_pending()?;
            if at.index < engine.first_live_index() {
                return Ok(());
            }
            engine.meta.purged = Some(at);
            engine.next_index = engine.next_index.max(at.index + 1);
            engine.last_entry = engine.last_entry.filter(|last| last.index > at.index);
            engine.save_meta()?;
            engine.retire_purged_segments();
            Ok(())
        })
    }

    /// Disposes of one purged segment, and returns whether more are left.
    fn tidy(&mut self) -> io::Result<bool> {
        self.poison_on_failure(|engine| {
            if let Some((path, file)) = engine.purged_segments.pop() {
                // Recycle the file as the next segment, unless a reader has it or a spare is being created.
                let has_no_reader = file.is_none_or(|file| Arc::into_inner(file).is_some());
                if has_no_reader && engine.spare.is_none() {
                    std::fs::rename(path, engine.dir.join(TEMPORARY_NAME))?;
                } else {
                    std::fs::remove_file(path)?;
                }
                failpoint!("segment.purge.removed");
                sync_dir(&engine.dir)?;
            }
            Ok(!engine.purged_segments.is_empty())
        })
    }

    fn reader(&self) -> Arc<dyn LogRead> {
        Arc::new(SegmentReader(self.segments.clone()))
    }

    fn bytes(&self) -> io::Result<LogBytes> {
        let first_live = self.first_live_index();
        let segments = self.segments.read();
        Ok(LogBytes {
            disk: segments.iter().map(|segment| segment.capacity).sum(),
            live: segments
                .iter()
                .map(|segment| {
                    let first = segment.first_index.max(first_live);
                    segment
                        .frame_range(first)
                        .map_or(0, |range| segment.end - range.start)
                })
                .sum(),
        })
    }

    fn watched_by(&mut self, watch: Arc<DiskWatch>) {
        self.watch = watch;
    }

    fn group_bytes_max(&self) -> usize {
        GROUP_BYTES_MAX
    }
}

impl Drop for SegmentEngine {
    fn drop(&mut self) {
        if let Some(spare) = self.spare.take()
            && !matches!(spare.finish(), Ok(true))
        {
            tracing::warn!("cannot create next log segment");
        }
        // A simulated process always ends as in a crash.
        if self.is_poisoned || regency_runtime::simulated() {
            return;
        }
        let closed = self.poison_on_failure(|engine| {
            engine.write_pending()?;
            engine.save_meta()
        });
        if let Err(error) = closed {
            tracing::error!(%error, "cannot close log cleanly");
        }
    }
}

/// Creates `dir` if it is missing, removes a half-created segment, and syncs the names.
fn prepare_dir(dir: &Path) -> Result<(), EngineError> {
    std::fs::create_dir_all(dir).map_err(EngineError::io("make", dir))?;
    let temporary_path = dir.join(TEMPORARY_NAME);
    match std::fs::remove_file(&temporary_path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(EngineError::io("remove", temporary_path)(error));
        }
        _ => {}
    }
    // A process that died may have left names behind that are not durable yet.
    for dir in [Some(dir), dir.parent()].into_iter().flatten() {
        if !dir.as_os_str().is_empty() {
            sync_dir(dir).map_err(EngineError::io("sync", dir))?;
        }
    }
    Ok(())
}

fn no_segment() -> io::Error {
    io::Error::other("the log has no segment")
}

#[cfg(test)]
mod tests;
