//! The snapshot directory: atomic writes, loading the newest intact snapshot, and deleting old ones.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use regency_log_engine::durable::{self, mark_sync_failure};
use regency_log_engine::failpoint;
use regency_runtime::files::create_private;
use regency_state::State;
use regency_types::ClusterId;

use super::error::{SnapshotError, io_error};
use super::file::SnapshotFile;
use super::format::{self, LoadedSnapshot, load};
use super::incoming::IncomingSlot;
use crate::config::SNAPSHOTS_KEPT;
use crate::disk::DiskMonitor;
use crate::metrics;
use crate::removed_members::RemovedMembers;
use crate::types::{LogId, SnapshotMeta};

pub(super) const SNAPSHOT_EXTENSION: &str = "snapshot";
const TEMPORARY_EXTENSION: &str = "writing";

/// The directory of snapshots. All methods block on the disk.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotStore {
    pub(super) dir: Arc<Path>,
    /// The version of this program, which is written into each snapshot.
    version: Arc<str>,
    pub(super) disk_monitor: Option<Arc<DiskMonitor>>,
    keep: usize,
    /// The state of the transfer from the leader. Its bytes so far are a *partial* file in this directory.
    pub(super) incoming: Arc<IncomingSlot>,
}

impl SnapshotStore {
    /// Opens the directory, and removes temporary files and outdated partial snapshots.
    pub(crate) fn open(dir: &Path, version: &str) -> Result<Self, SnapshotError> {
        std::fs::create_dir_all(dir).map_err(io_error("make", dir))?;
        for entry in std::fs::read_dir(dir).map_err(io_error("list", dir))? {
            let path = entry.map_err(io_error("list", dir))?.path();
            if path
                .extension()
                .is_some_and(|ext| ext == TEMPORARY_EXTENSION)
            {
                std::fs::remove_file(&path).map_err(io_error("remove", &path))?;
            }
        }
        let store = Self {
            version: Arc::from(version),
            ..Self::read_only(dir)
        };
        store.recover_partial_files()?;
        Ok(store)
    }

    /// Opens a directory's snapshots read-only: nothing is removed from it.
    pub(crate) fn read_only(dir: &Path) -> Self {
        Self {
            dir: Arc::from(dir),
            version: Arc::from(""),
            disk_monitor: None,
            keep: SNAPSHOTS_KEPT,
            incoming: Arc::default(),
        }
    }

    /// Sets the number of snapshots to keep; at least 1.
    pub(crate) fn with_snapshots_kept(mut self, snapshots: usize) -> Self {
        self.keep = snapshots.max(1);
        self
    }

    /// Makes writes wait when the disk is full or no file descriptor is free.
    pub(crate) fn with_disk_monitor(mut self, disk_monitor: Arc<DiskMonitor>) -> Self {
        self.disk_monitor = Some(disk_monitor);
        self
    }

    /// Runs `work`, and repeats it while space or descriptors are lacking, if there is a disk monitor.
    pub(crate) fn retry_during_shortage<T>(
        &self,
        action: &str,
        mut work: impl FnMut() -> Result<T, SnapshotError>,
    ) -> io::Result<T> {
        match &self.disk_monitor {
            Some(disk_monitor) => disk_monitor.retry_during_shortage(action, work),
            None => Ok(work()?),
        }
    }

    /// As [`Self::write_with_parents`], without parents. Waits while the disk is full.
    #[cfg(test)]
    pub(crate) fn write(
        &self,
        cluster: ClusterId,
        meta: &SnapshotMeta,
        removed_members: &RemovedMembers,
        state: &State,
    ) -> io::Result<SnapshotFile> {
        self.retry_during_shortage("write a snapshot", || {
            self.write_with_parents(cluster, &[], meta, removed_members, state)
        })
    }

    /// Writes a snapshot; durable on return. `parents` are the clusters that `cluster` was restored from. Just after a
    /// restore, the state still has the cluster id of the backup, and the file then records both ids.
    pub(crate) fn write_with_parents(
        &self,
        cluster: ClusterId,
        parents: &[ClusterId],
        meta: &SnapshotMeta,
        removed_members: &RemovedMembers,
        state: &State,
    ) -> Result<SnapshotFile, SnapshotError> {
        let parent = state.cluster().filter(|other| parents.contains(other));
        let started_at = Instant::now();
        let path = self.path_of(meta.last_log_id.as_ref());
        let temporary_path = path.with_extension(TEMPORARY_EXTENSION);
        let mut file =
            create_private(&temporary_path).map_err(io_error("make", &temporary_path))?;
        failpoint!("snapshot.write.begun");
        let written = format::write(
            &mut file,
            cluster,
            parent,
            meta,
            removed_members,
            state,
            &self.version,
        )
        .and_then(|()| {
            failpoint!("snapshot.write.written");
            mark_sync_failure(durable::sync_all(&file))
        });
        if let Err(error) = written {
            // Free the space. If this fails, the next start removes the file.
            let _ = std::fs::remove_file(&temporary_path);
            return Err(io_error("write", &temporary_path)(error));
        }
        failpoint!("snapshot.write.synced");
        // Open it before the rename: if a newer snapshot was installed concurrently, this one may be deleted as old.
        let snapshot = SnapshotFile::open(&temporary_path)?;
        rename(&temporary_path, &path)?;
        self.sync_and_remove_old()?;
        let snapshot = snapshot.with_path(&path);
        metrics::snapshot_written(started_at.elapsed(), snapshot.bytes());
        Ok(snapshot)
    }

    /// The newest snapshot that is whole. Damaged ones are logged and passed over; the caller
    /// must check that the log reaches back far enough for what is left. One that cannot be read is an error.
    pub(crate) fn load_newest(
        &self,
        cluster: Option<ClusterId>,
    ) -> Result<Option<(LoadedSnapshot, SnapshotFile)>, SnapshotError> {
        for path in self.files()?.iter().rev() {
            let file = SnapshotFile::open(path)?;
            match load(&file, cluster) {
                Ok(loaded) => return Ok(Some((loaded, file))),
                Err(SnapshotError::Damaged { path, detail }) => {
                    tracing::error!(path = %path.display(), detail, "snapshot is damaged");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Moves a received snapshot to its final name.
    pub(crate) fn adopt(
        &self,
        received: &SnapshotFile,
        last: Option<&LogId>,
    ) -> io::Result<SnapshotFile> {
        let path = self.path_of(last);
        if received.path.as_ref() != path {
            // Two retries, because a rename that has succeeded cannot be repeated.
            let action = "install a snapshot";
            self.retry_during_shortage(action, || rename(&received.path, &path))?;
            self.retry_during_shortage(action, || self.sync_and_remove_old())?;
        }
        Ok(received.clone().with_path(&path))
    }

    /// Makes the name of a new snapshot durable, and removes the files that it makes unnecessary.
    fn sync_and_remove_old(&self) -> Result<(), SnapshotError> {
        self.sync_dir()?;
        failpoint!("snapshot.placed");
        let files = self.files()?;
        for old in files.iter().rev().skip(self.keep) {
            std::fs::remove_file(old).map_err(io_error("remove", old))?;
            failpoint!("snapshot.old.removed");
        }
        self.remove_stale_partial_files()
    }

    fn sync_dir(&self) -> Result<(), SnapshotError> {
        File::open(&self.dir)
            .and_then(|dir| mark_sync_failure(durable::sync_all(&dir)))
            .map_err(io_error("sync", &self.dir))
    }

    fn path_of(&self, last: Option<&LogId>) -> PathBuf {
        let (index, term) = last.map_or((0, 0), |last| (last.index, last.leader_id.term));
        // The name sorts by index.
        self.dir
            .join(format!("{index:020}-{term:020}.{SNAPSHOT_EXTENSION}"))
    }

    /// All snapshots, the oldest first.
    pub(crate) fn files(&self) -> Result<Vec<PathBuf>, SnapshotError> {
        self.files_with_extension(SNAPSHOT_EXTENSION)
    }

    /// Returns the files with this extension, sorted by name.
    pub(super) fn files_with_extension(
        &self,
        extension: &str,
    ) -> Result<Vec<PathBuf>, SnapshotError> {
        let mut files = Vec::new();
        for entry in std::fs::read_dir(&self.dir).map_err(io_error("list", &self.dir))? {
            let path = entry.map_err(io_error("list", &self.dir))?.path();
            if path.extension().is_some_and(|ext| ext == extension) {
                files.push(path);
            }
        }
        files.sort();
        Ok(files)
    }
}

/// Gives a synced snapshot its final name.
fn rename(temporary_path: &Path, path: &Path) -> Result<(), SnapshotError> {
    std::fs::rename(temporary_path, path).map_err(io_error("replace", path))?;
    failpoint!("snapshot.renamed");
    Ok(())
}

#[cfg(test)]
mod tests;
