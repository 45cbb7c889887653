//! Crash-safe opening of a sled database: after a power cut at any step, it can be opened again.
//!
//! When sled opens, it writes what it recovered to an index file, named `snap.` plus a position in its log. Then it
//! clears the parts of its data file that the index does not reference. From then on it needs an index at least as new:
//! with an older one, or none, it takes the gaps for the end of the log. Three of its steps are not crash-safe:
//!
//! - It writes the index as `snap.*.generating` first, and accepts such a file as an index even if it is incomplete. So
//!   these files are removed before opening.
//! - It does not sync the name of the new index before it clears. So it is opened twice: the first time it is stopped
//!   between the two steps, and the directory is synced.
//! - It removes the old index, and the disk may persist the removal but not the name of the new one. So a copy is kept
//!   until the directory is synced.

use std::fs::File;
use std::io::{self, Write as _};
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::time::{Duration, Instant};

use sled::Db;

use super::entries::sled_error;
use super::read_guard::stop_at_failed_read;
use crate::durable::sync_dir;
use crate::error::EngineError;
use crate::progress::Progress;

/// Memory of the database's own cache. Its default is 1 GiB, but the newest entries are read from the log's cache.
const CACHE_BYTES: u64 = 16 * 1024 * 1024;
/// Maximum wait for another user of the directory to release its lock.
const LOCK_WAIT: Duration = Duration::from_secs(3);
pub(super) const INDEX_PREFIX: &str = "snap.";
const INCOMPLETE_SUFFIX: &str = ".generating";
/// Prefix of the backup copy of an index.
pub(super) const BACKUP_PREFIX: &str = "kept-";
/// Temporary name of a copy while it is written.
pub(super) const TEMPORARY_COPY: &str = "index.new";
/// The name of a directory that is put into `blobs` to interrupt sled's first open. After writing its index and before
/// clearing anything, sled removes the blobs beyond the end of its log. It fails on this directory and stops.
/// A blob is named by its position in the log, and this one, `i64::MAX`, is beyond any end.
const BLOCKER_NAME: &str = "9223372036854775807";

/// Opens or makes the database in `dir`.
pub(super) fn open_db(dir: &Path, progress: &Progress) -> Result<Db, EngineError> {
    let io_error = EngineError::reading("open the log in", dir);
    let exists = match std::fs::metadata(dir.join("db")) {
        Ok(db) => db.len() > 0,
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        Err(error) => return Err(io_error(error)),
    };
    if exists && let Some(db) = recover_index(dir)? {
        return Ok(db);
    }
    progress.advance(1);
    let db = open_once(dir)?.map_err(io_error)?;
    progress.advance(1);
    Ok(db)
}

/// Runs the interrupted first open, and makes the new index durable. Returns the database if sled had nothing to
/// recover and opened completely.
fn recover_index(dir: &Path) -> Result<Option<Db>, EngineError> {
    let io_error = |error| EngineError::reading("recover the log in", dir)(error);
    let blocker = dir.join("blobs").join(BLOCKER_NAME);
    back_up_index(dir).map_err(io_error)?;
    std::fs::create_dir_all(&blocker).map_err(io_error)?;
    let db = match open_once(dir)? {
        Ok(db) => Some(db),
        // sled has stopped at the blocker, as intended.
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => None,
        Err(error) => return Err(io_error(error)),
    };
    let finish = || -> io::Result<()> {
        sync_dir(dir)?;
        std::fs::remove_dir(&blocker)?;
        for backup in names_with_prefix(dir, BACKUP_PREFIX)? {
            std::fs::remove_file(dir.join(backup))?;
        }
        Ok(())
    };
    finish().map_err(io_error)?;
    Ok(db)
}

/// Removes incomplete indexes, and ensures that the newest index has a backup.
fn back_up_index(dir: &Path) -> io::Result<()> {
    let mut newest = None;
    for name in names_with_prefix(dir, INDEX_PREFIX)? {
        if name.ends_with(INCOMPLETE_SUFFIX) {
            std::fs::remove_file(dir.join(name))?;
        } else {
            newest = newest.max(Some(name));
        }
    }
    let backup = names_with_prefix(dir, BACKUP_PREFIX)?.into_iter().max();
    let index = match (newest, backup) {
        (None, None) => return Ok(()),
        // A power cut during an earlier open lost all indexes, so restore the backup.
        (None, Some(backup)) => {
            let index = backup[BACKUP_PREFIX.len()..].to_owned();
            copy(dir, &backup, &index)?;
            index
        }
        (Some(index), _) => index,
    };
    let backup = format!("{BACKUP_PREFIX}{index}");
    if !dir.join(&backup).try_exists()? {
        copy(dir, &index, &backup)?;
    }
    Ok(())
}

/// Copies a file atomically and durably.
fn copy(dir: &Path, from: &str, to: &str) -> io::Result<()> {
    let temporary_path = dir.join(TEMPORARY_COPY);
    let mut file = File::create(&temporary_path)?;
    file.write_all(&std::fs::read(dir.join(from))?)?;
    file.sync_all()?;
    std::fs::rename(temporary_path, dir.join(to))?;
    sync_dir(dir)
}

/// Names in `dir` that begin with `prefix`.
pub(super) fn names_with_prefix(dir: &Path, prefix: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(prefix) {
            names.push(name.into_owned());
        }
    }
    Ok(names)
}

/// Opens the database. The inner error is one that sled returned.
fn open_once(dir: &Path) -> Result<io::Result<Db>, EngineError> {
    let indexes = names_with_prefix(dir, INDEX_PREFIX).map_err(EngineError::io("list", dir))?;
    let started_at = Instant::now();
    loop {
        let config = sled::Config::new()
            .path(dir)
            .cache_capacity(CACHE_BYTES)
            // Its own flusher costs latency and syncs nothing that we do not sync ourselves.
            .flush_every_ms(None);
        let open = || stop_at_failed_read(!indexes.is_empty(), || config.open());
        match catch_damage_panic(dir, open)?.map_err(EngineError::io("read the log in", dir))? {
            Ok(db) => return Ok(Ok(db)),
            // A database closes in the background; one that was just dropped may hold its lock.
            Err(sled::Error::Io(error))
                if is_locked(&error) && started_at.elapsed() < LOCK_WAIT =>
            {
                std::thread::sleep(Duration::from_millis(20));
            }
            Err(error) => return Ok(Err(sled_error(error))),
        }
    }
}

/// Whether the database is still open elsewhere. sled reports that only in its text, "could not acquire lock on ...".
fn is_locked(error: &io::Error) -> bool {
    error.to_string().contains("lock")
}

/// Runs `read`, and reports a panic as damage. sled 0.34.7 panics on some damage: when it opens (`serialization.rs`),
/// or when a read needs a lost page (`Tree::view_for_key`).
pub(super) fn catch_damage_panic<T>(
    dir: &Path,
    read: impl FnOnce() -> T,
) -> Result<T, EngineError> {
    std::panic::catch_unwind(AssertUnwindSafe(read))
        .map_err(|panic| damaged(dir, regency_runtime::tasks::panic_message(panic.as_ref())))
}

pub(super) fn damaged(dir: &Path, detail: String) -> EngineError {
    EngineError::Damaged {
        path: dir.to_path_buf(),
        detail,
    }
}

#[cfg(test)]
#[path = "open_tests.rs"]
mod tests;
