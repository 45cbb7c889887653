//! The sled engine: a log in a sled database, with the extra syncs that make it durable.
//!
//! sled 0.34 guarantees less than its API suggests: `flush` does not flush the device cache, nodes above 128 KiB go to
//! files that are never synced, and a large unsynced window can lose everything at a power cut. The rules below hold
//! under crash models that keep or drop any unsynced write. This module enforces them, and each is needed:
//!
//! 1. sled's settings file, `conf`, is complete and synced before the database is created. The other
//!    files and directories that sled creates are synced after opening (see also `sled/open.rs`).
//! 2. Values are cut into pieces of at most [`PIECE_BYTES_MAX`], so that no node of sled's tree reaches 128 KiB.
//! 3. At most [`STEP_BYTES_MAX`] bytes, or [`DELETES_MAX`] deletions, lie between two syncs.
//! 4. A sync is `flush` *and* `fdatasync` on the database file. Both results count, and neither
//!    is tried again.
//! 5. A purge writes its marker first; a truncation removes the last key first.
//! 6. Opening may panic on damage; the panic is caught, and reported as a damaged log.
//! 7. A recovery is stopped at a failed read, before it overwrites what it could not read (`sled/read_guard.rs`).
//!
//! A file that is much larger than its live data is replaced while in use (`sled/rebuild.rs`).
//!
//! Writes between two syncs are applied key by key, in request order: a crash keeps a prefix of them, which is enough.
//! A sled batch would be atomic, but it writes to the file twice, first a marker of its own, and so doubles the cost of
//! a sync.
//!
//! Keys are `1, index (8 bytes), piece (2 bytes)` for entries (`sled/entries.rs`) and `0, name` for the
//! rest, all in one tree, so that the order of writes is the order in the database's own log.
//!
//! A *step* is the writes between two syncs. Its small entries are *packed* into shared values (`sled/packing.rs`).

mod active_db;
mod entries;
mod open;
mod packing;
mod pool;
mod read_guard;
mod reader;
mod rebuild;
mod recover;

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use sled::{Db, IVec};

use self::entries::{entry_key, first_index_in_value, index_in_key, sled_error};
use self::open::{catch_damage_panic, names_with_prefix, open_db};
use self::packing::PackedEntries;
use self::reader::{SharedDb, SledReader};
use self::rebuild::Rebuild;
use crate::checksum_chain::ChecksumChain;
use crate::disk_watch::DiskWatch;
use crate::durable::mark_sync_failure;
use crate::engine::{LogBytes, LogEngine, LogRead, RecoveredLog};
use crate::error::EngineError;
use crate::options::{Options, RebuildThresholds};
use crate::preallocation::Preallocation;
use crate::progress::Progress;
use crate::record::{HEADER_BYTES, Position, Record, RecordKind};
use crate::vote::Vote;
use crate::{failpoint, metrics};

/// Most bytes of entries in a value.
const PIECE_BYTES_MAX: usize = 2 * 1024;
/// Most bytes of values between two syncs.
const STEP_BYTES_MAX: usize = 32 * 1024;
/// Most deletions between two syncs.
const DELETES_MAX: usize = 64;

/// Minimum interval between writes of the commit index while entries arrive. Its key costs as much as the entries do,
/// and losing it only slows a restart.
const COMMIT_WRITE_INTERVAL: Duration = Duration::from_millis(100);

const META_KEY_PREFIX: u8 = 0;
const VOTE_KEY: [u8; 2] = [META_KEY_PREFIX, b'v'];
const COMMITTED_KEY: [u8; 2] = [META_KEY_PREFIX, b'c'];
const PURGED_KEY: [u8; 2] = [META_KEY_PREFIX, b'p'];

/// The log engine that uses a sled database.
pub(crate) struct SledEngine {
    db: Db,
    /// The database's file, opened a second time to sync it.
    file: File,
    preallocation: Preallocation,
    watch: Arc<DiskWatch>,

    /// The writes that the next sync makes durable, in order. A key without a value is removed.
    step: Vec<(IVec, Option<IVec>)>,
    step_bytes: usize,
    /// Whether something was put into the step since the last sync.
    has_unsynced_writes: bool,

    /// Small entries that are not in the step yet.
    packed: PackedEntries,
    /// The running checksum after the last entry.
    chain: ChecksumChain,

    /// The commit position still to be written.
    unwritten_commit: Option<Position>,
    committed_written_at: Option<Instant>,

    /// The entries with an index in `garbage_start..garbage_end` are purged, but their keys may still be in the
    /// database. `tidy` deletes them gradually.
    garbage_start: u64,
    garbage_end: u64,
    /// Index of the first entry after the purge marker.
    first_live_index: u64,
    /// Sizes of the entries after the purge marker, and their sum.
    entry_sizes: VecDeque<u32>,
    live_bytes: u64,

    /// The directory of the log, and which of the databases in it this is.
    dir: PathBuf,
    db_number: u64,
    /// The database handle for readers; always `db`.
    read_db: SharedDb,
    rebuild: Rebuild,
}

impl SledEngine {
    /// Opens or makes the log in `dir` and checks every record in it.
    pub(crate) fn open(dir: &Path, options: &Options) -> Result<(Self, RecoveredLog), EngineError> {
        let db_number = active_db::active_number(dir)?;
        let (mut engine, recovered) =
            Self::open_database(&active_db::path(dir, db_number), &options.progress)?;
        active_db::remove_inactive(dir, db_number).map_err(EngineError::io("tidy up", dir))?;
        engine.dir = dir.to_path_buf();
        engine.db_number = db_number;
        engine.rebuild = Rebuild::new(options.rebuild);
        Ok((engine, recovered))
    }

    /// Opens or creates the single database in `dir`.
    fn open_database(dir: &Path, progress: &Progress) -> Result<(Self, RecoveredLog), EngineError> {
        std::fs::create_dir_all(dir).map_err(EngineError::io("make", dir))?;
        active_db::ensure_conf_file(dir, |temporary_path| {
            open_db(temporary_path, progress).map(drop)
        })?;
        let db = open_db(dir, progress)?;
        sync_created(dir)?;
        let path = dir.join("db");
        let file = File::options()
            .read(true)
            .write(true)
            .open(&path)
            .map_err(EngineError::io("open", path))?;
        let mut engine = Self {
            read_db: Arc::new(RwLock::new(db.clone())),
            db,
            file,
            preallocation: Preallocation::default(),
            watch: Arc::default(),
            step: Vec::new(),
            step_bytes: 0,
            has_unsynced_writes: false,
            packed: PackedEntries::new(),
            chain: ChecksumChain::START,
            unwritten_commit: None,
            committed_written_at: None,
            garbage_start: 0,
            garbage_end: 0,
            first_live_index: 0,
            entry_sizes: VecDeque::new(),
            live_bytes: 0,
            dir: dir.to_path_buf(),
            db_number: 0,
            rebuild: Rebuild::new(RebuildThresholds::NEVER),
        };
        let recovered = catch_damage_panic(dir, || engine.recover(dir, progress))??;
        Ok((engine, recovered))
    }

    fn next_index(&self) -> u64 {
        self.first_live_index + self.entry_sizes.len() as u64
    }

    /// The running checksum with one further entry.
    fn chain_after(&self, encoded_entry: &[u8]) -> ChecksumChain {
        self.chain.extended_with(&encoded_entry[..HEADER_BYTES])
    }

    /// Adds a write to the step. Syncs first if the step would become too large.
    fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if self.step_bytes + value.len() > STEP_BYTES_MAX {
            self.sync_step()?;
        }
        self.step.push((key.into(), Some(value.into())));
        self.step_bytes += value.len();
        self.has_unsynced_writes = true;
        Ok(())
    }

    /// A sync with nothing else to write always stores the commit index. Others do so once per interval.
    fn is_commit_write_due(&self) -> bool {
        !self.has_unsynced_writes
            || self
                .committed_written_at
                .is_none_or(|written_at| written_at.elapsed() >= COMMIT_WRITE_INTERVAL)
    }

    fn sync_step(&mut self) -> io::Result<()> {
        if !self.has_unsynced_writes {
            return Ok(());
        }
        let started_at = Instant::now();
        self.preallocation.reserve(&self.file);
        pool::park_idle_threads(&self.db);
        let step = std::mem::take(&mut self.step);
        self.step_bytes = 0;
        let written = self.apply_step(step).and_then(|()| {
            failpoint!("sled.sync.applied");
            self.db.flush()
        });
        if let Err(error) = written.map_err(sled_error) {
            // sled's error does not say whether a write or the write-back to disk failed. Linux reports a failed
            // write-back once to every open file, so a sync of our own handle tells them apart.
            mark_sync_failure(self.file.sync_data())?;
            return Err(error);
        }
        failpoint!("sled.sync.flushed");
        mark_sync_failure(self.file.sync_data())?;
        failpoint!("sled.sync.done");
        self.has_unsynced_writes = false;
        self.watch.note_progress();
        metrics::record_sync(started_at.elapsed());
        Ok(())
    }

    /// Gives a step to the database, in order.
    fn apply_step(&self, step: Vec<(IVec, Option<IVec>)>) -> sled::Result<()> {
        for (key, value) in step {
            match value {
                Some(value) => self.db.insert(key, value)?,
                None => self.db.remove(key)?,
            };
            failpoint!("sled.sync.key");
        }
        Ok(())
    }

    /// Removes keys in small batches, with a sync after each.
    fn remove_keys(&mut self, keys: &[Vec<u8>]) -> io::Result<()> {
        for batch in keys.chunks(DELETES_MAX) {
            self.sync()?;
            for key in batch {
                self.step.push((key.as_slice().into(), None));
            }
            self.has_unsynced_writes = true;
            self.sync()?;
            failpoint!("sled.removed");
        }
        Ok(())
    }
}

impl LogEngine for SledEngine {
    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        for size in records.iter().map(entry_size) {
            self.entry_sizes.push_back(size);
            self.live_bytes += u64::from(size);
        }
        self.put_entries(records)
    }

    fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.put_packed_value()?;
        self.put(&VOTE_KEY, &vote_record(vote).encode())
    }

    fn save_committed(&mut self, at: Position) -> io::Result<()> {
        self.unwritten_commit = Some(at);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.put_packed_value()?;
        if self.is_commit_write_due()
            && let Some(at) = self.unwritten_commit.take()
        {
            self.committed_written_at = Some(Instant::now());
            let record = Record::marker(RecordKind::Committed, at);
            self.put(&COMMITTED_KEY, &record.encode())?;
        }
        self.sync_step()
    }

    fn truncate_from(&mut self, index: u64) -> io::Result<()> {
        self.sync()?;
        self.cancel_rebuild_if_copied(index);
        while self.next_index() > index
            && let Some(size) = self.entry_sizes.pop_back()
        {
            self.live_bytes -= u64::from(size);
        }
        let mut keys = Vec::new();
        for key in self.db.range(entry_key(index, 0)..).keys().rev() {
            keys.push(key.map_err(sled_error)?.to_vec());
        }
        self.remove_keys(&keys)?;
        self.truncate_last_value(index)
    }

    fn purge_upto(&mut self, at: Position) -> io::Result<()> {
        self.put_packed_value()?;
        self.put(
            &PURGED_KEY,
            &Record::marker(RecordKind::Purged, at).encode(),
        )?;
        self.sync()?;
        failpoint!("sled.purge.marked");
        // A value that packs purged entries together with the first live one must stay.
        let first_kept_index = first_index_in_value(&self.db, at.index + 1)?;
        self.garbage_end = self.garbage_end.max(first_kept_index);
        while self.first_live_index <= at.index
            && let Some(size) = self.entry_sizes.pop_front()
        {
            self.live_bytes -= u64::from(size);
            self.first_live_index += 1;
        }
        self.first_live_index = self.first_live_index.max(at.index + 1);
        self.skip_rebuild_to(self.first_live_index);
        Ok(())
    }

    /// Advances a rebuild, or deletes one batch of purged entries. Returns whether there may be more to do.
    fn tidy(&mut self) -> io::Result<bool> {
        // A rebuild copies only live entries, so the purged ones need not be deleted during it.
        let is_rebuilding = self.advance_rebuild()?;
        if is_rebuilding {
            return Ok(true);
        }
        if self.garbage_start >= self.garbage_end {
            return Ok(false);
        }
        let range = entry_key(self.garbage_start, 0)..entry_key(self.garbage_end, 0);
        let mut keys = Vec::with_capacity(DELETES_MAX);
        for key in self.db.range(range).keys().take(DELETES_MAX) {
            keys.push(key.map_err(sled_error)?.to_vec());
        }
        match keys.last().and_then(|key| index_in_key(key)) {
            // The last key may be a middle piece of its entry: revisit that entry.
            Some(index) => self.garbage_start = index,
            None => {
                self.garbage_start = self.garbage_end;
                return Ok(false);
            }
        }
        self.remove_keys(&keys)?;
        Ok(true)
    }

    fn reader(&self) -> Arc<dyn LogRead> {
        Arc::new(SledReader(Arc::clone(&self.read_db)))
    }

    fn bytes(&self) -> io::Result<LogBytes> {
        Ok(LogBytes {
            disk: self.file.metadata()?.len(),
            live: self.live_bytes,
        })
    }

    fn watched_by(&mut self, watch: Arc<DiskWatch>) {
        self.watch = watch;
    }

    fn group_bytes_max(&self) -> usize {
        STEP_BYTES_MAX
    }
}

fn entry_size(record: &Record) -> u32 {
    u32::try_from(record.encoded_bytes()).unwrap_or(u32::MAX)
}

fn vote_record(vote: &Vote) -> Record {
    let mut payload = vote.node.to_be_bytes().to_vec();
    payload.push(u8::from(vote.committed));
    Record {
        kind: RecordKind::Vote,
        at: Position {
            term: vote.term,
            index: 0,
        },
        payload: Bytes::from(payload),
    }
}

/// Syncs the files and directories that sled creates without a sync.
fn sync_created(dir: &Path) -> Result<(), EngineError> {
    let sync = |path: PathBuf| -> Result<(), EngineError> {
        match File::open(&path) {
            Ok(file) => file.sync_all().map_err(EngineError::io("sync", path)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(EngineError::io("open", path)(error)),
        }
    };
    sync(dir.join("conf"))?;
    sync(dir.join("db"))?;
    sync(dir.join("blobs"))?;
    sync(dir.to_path_buf())?;
    if let Some(parent) = dir.parent() {
        sync(parent.to_path_buf())?;
    }
    let blobs = dir.join("blobs");
    let spilled = names_with_prefix(&blobs, "")
        .map_err(EngineError::io("list", blobs))?
        .len();
    if spilled > 0 {
        tracing::error!(
            spilled,
            path = %dir.display(),
            "log database wrote blobs outside its synced file"
        );
    }
    Ok(())
}

#[cfg(test)]
mod rebuild_tests;
#[cfg(test)]
mod tests;
