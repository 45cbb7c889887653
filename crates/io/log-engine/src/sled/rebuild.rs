//! Online compaction of a sled database, by copying the live entries to a new one.
//!
//! A sled file never shrinks. When it is much larger than its live data, all entries after the purge marker are copied
//! to a new database beside it, a few milliseconds at a time between the writer's other work. The vote and the markers
//! are copied last, and replacing one small file activates the new database (`active_db.rs`). Until then a crash or a
//! failed rebuild leaves the old database unchanged.
//!
//! The *markers* record the last purged and the last committed entry.

use std::io;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::entries::{first_index_in_value, sled_error};
use super::{COMMITTED_KEY, PURGED_KEY, SledEngine, VOTE_KEY, active_db};
use crate::engine::LogEngine as _;
use crate::metrics;
use crate::options::RebuildThresholds;
use crate::progress::Progress;

/// The time after which a step of copying pauses, so that the log writer can do its other work. It is checked after
/// each batch of entries is synced. In tests it is zero, so that a step pauses as early as it can.
const STEP_TIME_MAX: Duration = Duration::from_millis(if cfg!(test) { 0 } else { 5 });
/// Bytes per read.
const READ_BYTES: usize = 16 * 1024;
/// Delay before a retry after a failure, such as a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(600);

/// The rebuild in progress, if any, and limits that follow from earlier ones.
pub(super) struct Rebuild {
    pub(super) thresholds: RebuildThresholds,
    target: Option<RebuildTarget>,
    /// The earliest time for a retry after a failure.
    retry_at: Option<Instant>,
    /// Minimum file size for the next rebuild: at least twice the size after the last one.
    pub(super) bytes_min: u64,
    /// Closes and removes the database that was replaced.
    cleanup_thread: Option<JoinHandle<io::Result<()>>>,
}

/// The new database that entries are copied to.
struct RebuildTarget {
    engine: Box<SledEngine>,
    number: u64,
    first_copied_index: u64,
    next_index_to_copy: u64,
    /// The log's next index at the end of the previous step.
    previous_log_end: u64,
}

/// The end of one step of copying.
enum CopyOutcome {
    /// The step's time is over, and entries are left.
    Paused,
    /// The new database has all entries.
    CaughtUp,
    /// The new database cannot be written.
    WriteFailed(io::Error),
}

impl Rebuild {
    pub(super) fn new(thresholds: RebuildThresholds) -> Self {
        Self {
            thresholds,
            target: None,
            retry_at: None,
            bytes_min: thresholds.bytes_min,
            cleanup_thread: None,
        }
    }

    /// Waits for the thread that removes the replaced database.
    fn join_cleanup(&mut self) {
        match self.cleanup_thread.take().map(JoinHandle::join) {
            None | Some(Ok(Ok(()))) => {}
            Some(Ok(Err(error))) => tracing::warn!(%error, "cannot remove replaced log"),
            Some(Err(_)) => tracing::error!("panic while closing replaced log"),
        }
    }
}

impl Drop for Rebuild {
    fn drop(&mut self) {
        self.join_cleanup();
    }
}

impl SledEngine {
    /// Performs one step of a rebuild that is due or in progress. Returns `true` if work remains.
    pub(super) fn advance_rebuild(&mut self) -> io::Result<bool> {
        if self.rebuild.target.is_some() {
            return self.continue_rebuild();
        }
        if !self.rebuild_is_due()? {
            return Ok(false);
        }
        match self.begin_rebuild() {
            Ok(target) => {
                self.rebuild.target = Some(target);
                Ok(true)
            }
            Err(error) => {
                self.abandon_rebuild(&error);
                Ok(false)
            }
        }
    }

    /// Performs one step of the rebuild in progress, and returns whether work remains.
    ///
    /// A failure to write the new database only abandons the rebuild, because the active one is unharmed.
    fn continue_rebuild(&mut self) -> io::Result<bool> {
        self.sync()?;
        // The target is put back only if this step pauses.
        let Some(mut target) = self.rebuild.target.take() else {
            return Ok(false);
        };
        let copied = match self.copy_entries(&mut target)? {
            CopyOutcome::Paused => {
                target.previous_log_end = self.next_index();
                self.rebuild.target = Some(target);
                return Ok(true);
            }
            // Nothing is written between this and the switch: both belong to this thread.
            CopyOutcome::CaughtUp => self.finish_copy(&mut target),
            CopyOutcome::WriteFailed(error) => Err(error),
        };
        if let Err(error) = copied {
            drop(target);
            self.abandon_rebuild(&error);
            return Ok(false);
        }
        active_db::commit_switch(&self.dir)?;
        self.switch_to(target)?;
        // The new database may contain purged entries that are still to be deleted.
        Ok(true)
    }

    /// Copies entries for the time of one step. An `Err` means that the active log cannot be read, which is fatal.
    fn copy_entries(&self, target: &mut RebuildTarget) -> io::Result<CopyOutcome> {
        let started_at = Instant::now();
        // Copy at least as many entries as were appended since the last step, or a busy log would never be caught up
        // with.
        let n_appended = self.next_index().saturating_sub(target.previous_log_end);
        let earliest_pause_index = target.next_index_to_copy + n_appended;
        while target.next_index_to_copy < self.next_index() {
            let range = target.next_index_to_copy..self.next_index();
            let records = self.reader().read(range, READ_BYTES)?;
            let Some(last) = records.last().map(|record| record.at.index) else {
                let text = format!("entry {} is missing", target.next_index_to_copy);
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            };
            let copied = target.engine.append(&records);
            if let Err(error) = copied.and_then(|()| target.engine.sync()) {
                return Ok(CopyOutcome::WriteFailed(error));
            }
            target.next_index_to_copy = last + 1;
            let may_pause = target.next_index_to_copy >= earliest_pause_index
                && started_at.elapsed() >= STEP_TIME_MAX;
            if may_pause && target.next_index_to_copy < self.next_index() {
                return Ok(CopyOutcome::Paused);
            }
        }
        Ok(CopyOutcome::CaughtUp)
    }

    /// Whether the file has outgrown both thresholds, and no earlier rebuild delays the next one. A factor of 0 turns
    /// rebuilds off.
    fn rebuild_is_due(&mut self) -> io::Result<bool> {
        let rebuild = &mut self.rebuild;
        let is_off = rebuild.thresholds.factor == 0;
        if is_off || rebuild.retry_at.is_some_and(|at| Instant::now() < at) {
            return Ok(false);
        }
        let disk_bytes = self.file.metadata()?.len();
        if disk_bytes < rebuild.bytes_min
            || disk_bytes <= rebuild.thresholds.factor.saturating_mul(self.live_bytes)
        {
            return Ok(false);
        }
        // The previous rebuild's cleanup must finish first.
        if rebuild
            .cleanup_thread
            .as_ref()
            .is_some_and(|thread| !thread.is_finished())
        {
            return Ok(false);
        }
        rebuild.join_cleanup();
        Ok(true)
    }

    fn begin_rebuild(&self) -> io::Result<RebuildTarget> {
        let number = self.db_number + 1;
        // Remove the remains of a failed attempt.
        active_db::remove_inactive(&self.dir, self.db_number)?;
        let path = active_db::path(&self.dir, number);
        let (mut engine, _) =
            Self::open_database(&path, &Progress::UNWATCHED).map_err(io::Error::other)?;
        engine.watched_by(std::sync::Arc::clone(&self.watch));
        tracing::info!(
            live_bytes = self.live_bytes,
            "compacting log: it is much larger on disk than its content"
        );
        let first_copied_index = self.first_live_index;
        Ok(RebuildTarget {
            engine: Box::new(engine),
            number,
            first_copied_index,
            next_index_to_copy: first_copied_index,
            previous_log_end: self.next_index(),
        })
    }

    /// Copies the vote and the markers to the new database, syncs it, and prepares the switch.
    fn finish_copy(&self, target: &mut RebuildTarget) -> io::Result<()> {
        let new_engine = &mut target.engine;
        for key in [PURGED_KEY, VOTE_KEY, COMMITTED_KEY] {
            if let Some(value) = self.db.get(key).map_err(sled_error)? {
                new_engine.put(&key, &value)?;
            }
        }
        new_engine.sync()?;
        active_db::prepare_switch(&self.dir, target.number)
    }

    /// Switches to the rebuilt database.
    fn switch_to(&mut self, target: RebuildTarget) -> io::Result<()> {
        let mut new_engine = target.engine;
        self.db_number = target.number;
        // Further entries continue the running checksum of the new database.
        self.chain = new_engine.chain;
        std::mem::swap(&mut self.file, &mut new_engine.file);
        let old_db = std::mem::replace(&mut self.db, new_engine.db.clone());
        *self.read_db.write().unwrap_or_else(|e| e.into_inner()) = new_engine.db.clone();
        let engine_with_old_file = new_engine;
        // The new database may hold entries that were purged after they were copied. `tidy` deletes them.
        self.garbage_start = target.first_copied_index;
        // One sled value packs several entries, and the value with the first live entry must stay.
        self.garbage_end = first_index_in_value(&self.db, self.first_live_index)?;
        let disk_bytes = self.file.metadata()?.len();
        self.rebuild.bytes_min = self
            .rebuild
            .thresholds
            .bytes_min
            .max(disk_bytes.saturating_mul(2));
        metrics::count_rebuild();
        tracing::info!(disk_bytes, "log compacted");
        let dir = self.dir.clone();
        let number = self.db_number;
        // Closing the old database syncs it, and removing a large file is slow. A separate thread does both, because
        // they would otherwise block the log writer.
        let thread = std::thread::Builder::new().name("raft-log-close".to_owned());
        self.rebuild.cleanup_thread = Some(thread.spawn(move || {
            drop((old_db, engine_with_old_file));
            active_db::remove_inactive(&dir, number)
        })?);
        Ok(())
    }

    fn abandon_rebuild(&mut self, error: &io::Error) {
        tracing::warn!(%error, "cannot compact log; retrying later");
        self.rebuild.retry_at = Some(Instant::now() + RETRY_AFTER);
        if let Err(error) = active_db::remove_inactive(&self.dir, self.db_number) {
            tracing::warn!(%error, "cannot remove unfinished log compaction");
        }
    }

    /// Cancels the rebuild if it has copied entries from `index` on, which are being truncated.
    pub(super) fn cancel_rebuild_if_copied(&mut self, index: u64) {
        if self
            .rebuild
            .target
            .as_ref()
            .is_some_and(|target| target.next_index_to_copy > index)
        {
            // Starting over is acceptable: truncations are rare, and the copy is small.
            self.rebuild.target = None;
        }
    }

    /// Lets the rebuild skip the purged entries before `first`.
    pub(super) fn skip_rebuild_to(&mut self, first: u64) {
        if let Some(target) = &mut self.rebuild.target {
            target.next_index_to_copy = target.next_index_to_copy.max(first);
        }
    }
}
