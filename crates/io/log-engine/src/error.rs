//! Errors of the log engines: I/O failure, missing log, damaged log.

use std::io;
use std::path::{Path, PathBuf};

use crate::record::RecordError;

/// The reason that a log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The disk or file system failed.
    #[error("cannot {action} {path}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The path of the operation.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// There is no log where there was one.
    #[error(
        "the log of this master is gone: there is none in {path}, but its identity says that it is a \
         member of a cluster, and without its log it has forgotten whom it voted for. If the log has a \
         disk of its own, mount that and start again. If it is lost, remove this master from the \
         cluster, move its data directory aside, and add it as a new master under a node id never used \
         before"
    )]
    Gone {
        /// The expected path of the log.
        path: PathBuf,
    },
    /// The database reports that its files are damaged, or is too damaged to report it.
    #[error(
        "the log in {path} is damaged ({detail}); this master must not vote with it: remove it \
         from the cluster, move its data directory aside, and add it as a new master under a \
         node id never used before"
    )]
    Damaged {
        /// Directory of the log.
        path: PathBuf,
        /// Description of the damage.
        detail: String,
    },
    /// An entry is not what was written.
    #[error(
        "the log is damaged: entry {index} in {file} at offset {offset}: {detail}; this master must \
         not vote with it: remove it from the cluster, move its data directory aside, and add it as \
         a new master with an empty directory, under a node id never used before"
    )]
    DamagedAt {
        /// The file.
        file: PathBuf,
        /// Byte offset in the file.
        offset: u64,
        /// Index of the entry.
        index: u64,
        /// Description of the damage.
        detail: String,
    },
}

impl EngineError {
    /// Rewrites a path under `copy` to the corresponding one under `original`, for an error about copied files.
    #[must_use]
    pub fn with_original_path(mut self, copy: &Path, original: &Path) -> Self {
        let (Self::Io { path, .. }
        | Self::Gone { path }
        | Self::Damaged { path, .. }
        | Self::DamagedAt { file: path, .. }) = &mut self;
        if let Ok(rest) = path.strip_prefix(copy) {
            *path = original.join(rest);
        }
        self
    }

    pub(crate) fn damaged_at(file: &Path, offset: u64, index: u64, detail: String) -> Self {
        Self::DamagedAt {
            file: file.to_path_buf(),
            offset,
            index,
            detail,
        }
    }

    /// A failure of the disk or file system, when `action` was tried on `path`.
    pub fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io {
            action,
            path,
            source,
        }
    }

    /// The error of an `action` that reads `path`: damage if the bytes were wrong or too few, and a failure of the disk
    /// if they could not be read.
    pub(crate) fn reading(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| {
            if is_damage(&error) {
                Self::Damaged {
                    path: path.to_path_buf(),
                    detail: error.to_string(),
                }
            } else {
                Self::io(action, path)(error)
            }
        }
    }
}

/// Whether an error is about the content of a file. No error number of the system has these kinds.
#[must_use]
pub fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
    )
}

/// Whether `path` exists. Unlike `Path::exists`, it does not take a failure for "no".
pub(crate) fn exists(path: &Path) -> Result<bool, EngineError> {
    path.try_exists().map_err(EngineError::io("look for", path))
}

/// Converts a decoding error at `location` into an I/O error, as openraft expects.
pub(crate) fn damaged(location: impl std::fmt::Display, error: RecordError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{location}: {error}"))
}
