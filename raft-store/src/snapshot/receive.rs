//! Storage of incoming snapshots, with resumption of interrupted transfers.
//!
//! Received bytes stay in a partial file named after the snapshot, whether the connection, the leader or this process
//! fails. The next transfer of the same snapshot resumes at its end. The partial file is not trusted: the whole file is
//! checked against the announced digest before it is used, and deleted if it does not match.
//!
//! There is one partial file at a time, because a master has one leader at a time. A new transfer supersedes one that
//! has not yet noticed its end: it increments the store's *generation*. A transfer writes or renames its file only
//! while it holds the lock of that counter and finds its own number there.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use regency_log_engine::durable::{self, is_full, mark_sync_failure};
use regency_log_engine::failpoint;

use super::error::{SnapshotError, io_error};
use super::file::SnapshotFile;
use super::progress::SnapshotProgress;
use super::store::{SNAPSHOT_EXTENSION, SnapshotStore};
use crate::metrics::{self, Direction, TransferEvent};
use crate::types::LogId;

/// Extension of a partly received snapshot.
const PARTIAL_EXTENSION: &str = "received";
/// Extension of a completely received snapshot, until it is installed.
const COMPLETE_EXTENSION: &str = "complete";
/// Bytes received between syncs, so that the last sync does not block the log for long.
const SYNC_EVERY_BYTES: u64 = 32 * 1024 * 1024;

/// The sender's description of a snapshot, sent before its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotAnnouncement {
    /// The last entry in it.
    pub(crate) last: Option<LogId>,
    /// Size of the file.
    pub(crate) bytes: u64,
    /// Digest of the file; senders that omit it cannot resume a transfer either.
    pub(crate) digest: Option<u128>,
}

/// The name of a partial file, without its extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PartialFileName {
    index: u64,
    term: u64,
    bytes: u64,
    /// 0 if the sender announced no digest; such a transfer cannot be resumed.
    digest: u128,
}

impl PartialFileName {
    fn from_announcement(announcement: &SnapshotAnnouncement) -> Self {
        let at = announcement.last;
        Self {
            index: at.map_or(0, |at| at.index),
            term: at.map_or(0, |at| at.leader_id.term),
            bytes: announcement.bytes,
            digest: announcement.digest.unwrap_or(0),
        }
    }

    /// Parses a file name; `None` if it is not that of a resumable transfer.
    fn read(path: &Path) -> Option<Self> {
        let mut fields = path.file_name()?.to_str()?.split('.').next()?.split('-');
        let name = Self {
            index: fields.next()?.parse().ok()?,
            term: fields.next()?.parse().ok()?,
            bytes: fields.next()?.parse().ok()?,
            digest: u128::from_str_radix(fields.next()?, 16).ok()?,
        };
        (fields.next().is_none() && name.digest != 0).then_some(name)
    }

    fn path(&self, dir: &Path) -> PathBuf {
        let Self {
            index,
            term,
            bytes,
            digest,
        } = self;
        dir.join(format!(
            "{index:020}-{term:020}-{bytes}-{digest:032x}.{PARTIAL_EXTENSION}"
        ))
    }
}

/// The reason that a snapshot was not received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    #[error(transparent)]
    File(#[from] SnapshotError),
    #[error("the transfer goes on at byte {offset}, but only {have} bytes are here")]
    Gap { offset: u64, have: u64 },
    #[error(
        "the disk of this master has no room for the snapshot: {needed} more bytes are needed and \
         {free} are free; free some, or replace the member"
    )]
    NoRoom { needed: u64, free: u64 },
    #[error("another transfer of a snapshot took over")]
    TakenOver,
    #[error("the snapshot ended after {got} bytes, {announced} were announced")]
    TooShort { got: u64, announced: u64 },
    #[error("more than the {announced} bytes came that were announced; all was thrown away")]
    TooLong { announced: u64 },
    #[error("what came is not the snapshot that was announced, and was thrown away: {0}")]
    Damaged(String),
}

impl SnapshotStore {
    /// The transfer that is under way, if one is. Does not wait for the disk.
    pub(crate) fn receiving(&self) -> Option<SnapshotProgress> {
        *self.incoming.progress()
    }

    /// Returns how many bytes of a snapshot have been received.
    pub(crate) fn received_bytes(
        &self,
        announcement: &SnapshotAnnouncement,
    ) -> Result<u64, SnapshotError> {
        if announcement.digest.is_none() {
            return Ok(0);
        }
        let path = PartialFileName::from_announcement(announcement).path(&self.dir);
        match std::fs::metadata(&path) {
            Ok(metadata) => Ok(metadata.len().min(announcement.bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(io_error("look at", &path)(error)),
        }
    }

    /// Starts receiving a snapshot, or resumes at `offset`. Partial files of other snapshots are removed.
    pub(crate) fn receive(
        &self,
        announcement: SnapshotAnnouncement,
        offset: u64,
    ) -> Result<IncomingSnapshot, ReceiveError> {
        let path = PartialFileName::from_announcement(&announcement).path(&self.dir);
        let mut generation = self.incoming.lock_generation();
        self.remove_partial_files_except(&path)?;
        let have = self.received_bytes(&announcement)?;
        if offset > have {
            return Err(ReceiveError::Gap { offset, have });
        }
        let needed = announcement.bytes.saturating_sub(offset);
        if let Some(disk_monitor) = &self.disk_monitor
            && let Some(free) = disk_monitor.free_bytes_if_short_of(needed)
        {
            return Err(ReceiveError::NoRoom { needed, free });
        }
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .mode(regency_runtime::files::OWNER_FILE)
            .write(true)
            .open(&path)
            .map_err(io_error("make", &path))?;
        file.set_len(offset)
            .and_then(|()| file.seek(SeekFrom::Start(offset)))
            .map_err(io_error("write", &path))?;
        *generation += 1;
        self.incoming.set_progress(Some(SnapshotProgress {
            done_bytes: offset,
            bytes: announcement.bytes,
        }));
        metrics::snapshot_transfer(Direction::Receive, TransferEvent::begun(offset));
        Ok(IncomingSnapshot {
            store: self.clone(),
            generation: *generation,
            path,
            file,
            announced: announcement,
            bytes: offset,
            unsynced_bytes: 0,
            finished: false,
        })
    }

    fn remove_partial_files_except(&self, kept: &Path) -> Result<(), SnapshotError> {
        for other in self
            .partial_files()?
            .into_iter()
            .filter(|other| other.as_path() != kept)
        {
            let bytes = std::fs::metadata(&other).map_or(0, |metadata| metadata.len());
            std::fs::remove_file(&other).map_err(io_error("remove", &other))?;
            tracing::warn!(
                bytes,
                "leader sends a different snapshot; discarding the partial one and restarting the transfer"
            );
        }
        Ok(())
    }

    /// Removes a snapshot that was received and not installed.
    pub(crate) fn discard(&self, received: &SnapshotFile) {
        if received
            .path
            .extension()
            .is_some_and(|ext| ext == COMPLETE_EXTENSION)
            && let Err(error) = std::fs::remove_file(&received.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %received.path.display(), %error, "cannot remove snapshot");
        }
    }

    /// Removes the partial files that cannot be resumed, or are no newer than the newest local snapshot.
    pub(super) fn remove_stale_partial_files(&self) -> Result<(), SnapshotError> {
        let _lock = self.incoming.lock_generation();
        if self.receiving().is_some() {
            return Ok(());
        }
        let newest = self.files()?.last().and_then(|path| index_of(path));
        for part in self.partial_files()? {
            let stale = |name: PartialFileName| newest.is_some_and(|newest| name.index <= newest);
            if PartialFileName::read(&part).is_none_or(stale) {
                std::fs::remove_file(&part).map_err(io_error("remove", &part))?;
            }
        }
        Ok(())
    }

    /// At startup: turns complete but uninstalled snapshots back into partial files, and keeps only the newest partial
    /// file.
    pub(super) fn recover_partial_files(&self) -> Result<(), SnapshotError> {
        for complete_path in self.files_with_extension(COMPLETE_EXTENSION)? {
            match PartialFileName::read(&complete_path) {
                Some(name) => {
                    let part = name.path(&self.dir);
                    std::fs::rename(&complete_path, &part)
                        .map_err(io_error("rename", &complete_path))?;
                }
                None => std::fs::remove_file(&complete_path)
                    .map_err(io_error("remove", &complete_path))?,
            }
        }
        self.remove_stale_partial_files()?;
        let partial_files = self.partial_files()?;
        for old in partial_files.iter().rev().skip(1) {
            std::fs::remove_file(old).map_err(io_error("remove", old))?;
        }
        Ok(())
    }

    fn partial_files(&self) -> Result<Vec<PathBuf>, SnapshotError> {
        self.files_with_extension(PARTIAL_EXTENSION)
    }
}

/// Index of the last entry in a snapshot of ours.
fn index_of(path: &Path) -> Option<u64> {
    debug_assert!(
        path.extension()
            .is_some_and(|ext| ext == SNAPSHOT_EXTENSION)
    );
    path.file_name()?.to_str()?.split('-').next()?.parse().ok()
}

/// A snapshot that is being received. The received bytes stay on disk when it is dropped.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    store: SnapshotStore,
    /// The number of this transfer. Once the store has a higher one, this transfer is superseded and may not write.
    generation: u64,
    path: PathBuf,
    file: File,
    announced: SnapshotAnnouncement,
    bytes: u64,
    unsynced_bytes: u64,
    finished: bool,
}

impl IncomingSnapshot {
    pub(crate) fn progress(&self) -> SnapshotProgress {
        SnapshotProgress {
            done_bytes: self.bytes,
            bytes: self.announced.bytes,
        }
    }

    /// Appends the next chunk.
    pub(crate) fn write(&mut self, data: &[u8]) -> Result<(), ReceiveError> {
        let generation = self.store.incoming.lock_generation();
        if *generation != self.generation {
            return Err(ReceiveError::TakenOver);
        }
        let announced_bytes = self.announced.bytes;
        if self.bytes + data.len() as u64 > announced_bytes {
            self.remove();
            return Err(ReceiveError::TooLong {
                announced: announced_bytes,
            });
        }
        if let Err(error) = self.file.write_all(data) {
            if is_full(&error) {
                // Free the space for the log; the snapshot can be sent again.
                self.remove();
            }
            return Err(io_error("write", &self.path)(error).into());
        }
        self.bytes += data.len() as u64;
        self.store.incoming.set_progress(Some(self.progress()));
        drop(generation);
        metrics::snapshot_received(data.len() as u64);
        self.unsynced_bytes += data.len() as u64;
        if self.unsynced_bytes >= SYNC_EVERY_BYTES {
            self.unsynced_bytes = 0;
            mark_sync_failure(durable::sync_data(&self.file))
                .map_err(io_error("sync", &self.path))?;
        }
        Ok(())
    }

    /// Makes it durable and checks it. The file has to be installed or discarded.
    pub(crate) fn finish(mut self) -> Result<SnapshotFile, ReceiveError> {
        let got = self.bytes;
        let announced_bytes = self.announced.bytes;
        if got != announced_bytes {
            return Err(ReceiveError::TooShort {
                got,
                announced: announced_bytes,
            });
        }
        failpoint!("snapshot.received");
        mark_sync_failure(durable::sync_all(&self.file)).map_err(io_error("sync", &self.path))?;
        failpoint!("snapshot.received.synced");
        let file = SnapshotFile::open(&self.path)?;
        let is_as_announced = |digest: u128| {
            self.announced
                .digest
                .is_none_or(|expected| expected == digest)
        };
        let damage = match file.digest() {
            Ok(digest) if is_as_announced(digest) => None,
            Ok(_) => Some("its digest is another one".to_owned()),
            Err(SnapshotError::Damaged { detail, .. }) => Some(detail),
            Err(error) => return Err(error.into()),
        };
        let generation = self.store.incoming.lock_generation();
        if *generation != self.generation {
            return Err(ReceiveError::TakenOver);
        }
        if let Some(damage) = damage {
            self.remove();
            return Err(ReceiveError::Damaged(damage));
        }
        // The generation in the name keeps a later transfer of the same snapshot from overwriting it.
        let complete_path = self
            .path
            .with_extension(format!("{}.{COMPLETE_EXTENSION}", self.generation));
        std::fs::rename(&self.path, &complete_path).map_err(io_error("rename", &self.path))?;
        drop(generation);
        self.finished = true;
        Ok(file.with_path(&complete_path))
    }

    fn remove(&self) {
        if let Err(error) = std::fs::remove_file(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove partial snapshot");
        }
    }
}

impl Drop for IncomingSnapshot {
    fn drop(&mut self) {
        let generation = self.store.incoming.lock_generation();
        let event = if self.finished {
            TransferEvent::Finished
        } else {
            TransferEvent::Failed
        };
        metrics::snapshot_transfer(Direction::Receive, event);
        if *generation != self.generation {
            return;
        }
        self.store.incoming.set_progress(None);
        if !self.finished && self.announced.digest.is_none() {
            // The transfer cannot be resumed. The file may be gone already.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests;
