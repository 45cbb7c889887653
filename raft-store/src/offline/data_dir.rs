//! Read-only access to the identity and the log in a stopped master's data directory.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use regency_log_engine as engine;
use regency_log_engine::{EngineKind, LogEngine, Position, Record, RecoveredLog};
use regency_types::{ClusterId, Incarnation, NodeId};

use super::entry::{LogEntry, entry};
use super::error::{OfflineError, io_error};
use crate::data_dir::identity::{self, IdentityError, SkippedEntry};
use crate::data_dir::log_dir;

/// Maximum bytes of entries per read.
pub(super) const READ_BYTES_MAX: usize = 1024 * 1024;

/// A data directory. No master can use it while this lives.
pub struct DataDir {
    pub(super) dir: PathBuf,
    summary: DataDirSummary,
    identity: identity::IdentityFile,
    engine: Box<dyn LogEngine>,
    /// The temporary copy of the log that `engine` reads. Opening the original could repair it, and so change it.
    _copy: tempfile::TempDir,
    _lock: File,
}

impl std::fmt::Debug for DataDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DataDir")
            .field("facts", &self.summary)
            .finish_non_exhaustive()
    }
}

/// The identity, vote and log positions of a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDirSummary {
    /// The node id of the master.
    pub node: NodeId,
    /// The id that distinguishes this directory from others with the same node id.
    pub incarnation: Incarnation,
    /// Its cluster, once it knows one.
    pub cluster: Option<ClusterId>,
    /// The clusters that it was restored or recovered from.
    pub parents: Vec<ClusterId>,
    /// The log engine.
    pub engine: EngineKind,
    /// The vote.
    pub vote: Option<StoredVote>,
    /// Term and index of the last entry that was removed behind a snapshot.
    pub purged: Option<(u64, u64)>,
    /// Term and index of the last entry; those of `purged` when there is none behind it.
    pub last: Option<(u64, u64)>,
    /// Term and index of the last entry recorded as committed. Later ones may be committed too.
    pub committed: Option<(u64, u64)>,
    /// Index of an entry at the end that was never completely written. The next start of the master
    /// removes it.
    pub unfinished: Option<u64>,
}

/// The vote in a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredVote {
    /// The term it is for.
    pub term: u64,
    /// The node voted for.
    pub node: u64,
    /// Whether that master is known to lead the term.
    pub committed: bool,
}

impl DataDir {
    /// Opens the directory at `dir`. Blocks on the disk, and needs as much space as its log has in
    /// the temporary directory.
    ///
    /// # Errors
    /// When a master uses the directory, it is not a data directory, or its log is damaged.
    pub fn open(dir: &Path) -> Result<Self, OfflineError> {
        let lock = lock(dir)?;
        let identity = identity_of(dir)?;
        let copy =
            tempfile::tempdir().map_err(io_error("make a directory in", &std::env::temp_dir()))?;
        let log = log_dir::current(dir, identity.engine).map_err(io_error("look into", dir))?;
        // A master that has joined a cluster must have a log.
        if identity.cluster.is_some() {
            engine::expect_log(identity.engine, &log)?;
        }
        copy_all(&log, copy.path())?;
        let (engine, recovered) = engine::open(identity.engine, copy.path())
            .map_err(|e| e.with_original_path(copy.path(), &log))?;
        Ok(Self {
            dir: dir.to_path_buf(),
            summary: summarize(&identity, &recovered),
            identity,
            engine,
            _copy: copy,
            _lock: lock,
        })
    }

    /// Returns the directory's summary.
    #[must_use]
    pub fn summary(&self) -> &DataDirSummary {
        &self.summary
    }

    /// Returns the content of the identity file.
    pub(crate) fn identity(&self) -> &identity::IdentityFile {
        &self.identity
    }

    /// One record of the log.
    pub(crate) fn record(&self, index: u64) -> io::Result<Option<Record>> {
        let range = index..index.saturating_add(1);
        Ok(self.engine.reader().read(range, usize::MAX)?.pop())
    }

    /// Calls `visit` for each entry of the log in order, until it fails.
    ///
    /// # Errors
    /// When the copy cannot be read, or as `visit`.
    pub fn entries<E: From<io::Error>>(
        &self,
        mut visit: impl FnMut(LogEntry) -> Result<(), E>,
    ) -> Result<(), E> {
        self.records(|record| {
            // The identity file lists the entries that an operator decided not to apply.
            let skipped = self.identity.skips.iter().any(|skip| {
                skip.index == record.at.index
                    && skip.digest == SkippedEntry::digest_of(&record.payload)
            });
            visit(entry(record, skipped))
        })
    }

    /// As [`Self::entries`], with the records as they are stored.
    pub(crate) fn records<E: From<io::Error>>(
        &self,
        mut visit: impl FnMut(&Record) -> Result<(), E>,
    ) -> Result<(), E> {
        let reader = self.engine.reader();
        let mut next = self.summary.purged.map_or(0, |(_, index)| index + 1);
        loop {
            let records = reader.read(next..u64::MAX, READ_BYTES_MAX)?;
            if records.is_empty() {
                return Ok(());
            }
            for record in records {
                next = record.at.index + 1;
                visit(&record)?;
            }
        }
    }
}

/// Locks the directory, so that no master can start in it.
pub(super) fn lock(dir: &Path) -> Result<File, OfflineError> {
    Ok(identity::lock_existing(dir)?)
}

/// Reads the identity; rejects a directory with an unfinished change.
pub(super) fn identity_of(dir: &Path) -> Result<identity::IdentityFile, OfflineError> {
    let identity = identity::read(dir)?.ok_or_else(|| IdentityError::Damaged {
        path: dir.join(identity::FILE),
        detail: "there is none".to_owned(),
    })?;
    match &identity.unfinished {
        None => Ok(identity),
        Some(work) => Err(IdentityError::Unfinished {
            path: dir.to_path_buf(),
            work: work.clone(),
        }
        .into()),
    }
}

/// Copies the files below `from`.
pub(crate) fn copy_all(from: &Path, to: &Path) -> Result<(), OfflineError> {
    for entry in std::fs::read_dir(from).map_err(io_error("list", from))? {
        let path = entry.map_err(io_error("list", from))?.path();
        let target = to.join(path.file_name().unwrap_or_default());
        let metadata = path.metadata().map_err(io_error("look at", &path))?;
        if metadata.is_dir() {
            std::fs::create_dir_all(&target).map_err(io_error("make", &target))?;
            copy_all(&path, &target)?;
        } else {
            std::fs::copy(&path, &target).map_err(io_error("copy", &path))?;
        }
    }
    Ok(())
}

fn summarize(identity: &identity::IdentityFile, recovered: &RecoveredLog) -> DataDirSummary {
    let pair = |at: Option<Position>| at.map(|at| (at.term, at.index));
    DataDirSummary {
        node: identity.member.node,
        incarnation: identity.member.incarnation,
        cluster: identity.cluster,
        parents: identity.parents.clone(),
        engine: identity.engine,
        vote: recovered.vote.map(|vote| StoredVote {
            term: vote.term,
            node: vote.node,
            committed: vote.committed,
        }),
        purged: pair(recovered.purged),
        last: pair(recovered.last),
        committed: pair(recovered.committed),
        unfinished: recovered.torn_entry_index,
    }
}
