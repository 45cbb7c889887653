//! Crash-safe replacement of the log and the snapshots of a data directory, as one unit.
//!
//! The new ones are created in a subdirectory. Then the identity is marked as unfinished, so that no master starts; the
//! old ones are moved away and the new ones into place; and the new identity is written last. Before the mark nothing
//! has changed. After it, [`Replacement::finish`] completes the remaining steps and is idempotent.
//!
//! The *identity* is the file that says which master and cluster a data directory belongs to.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::error::{RecoverError, io_error};
use crate::data_dir::identity::{self, IdentityFile};

const PARTS: [&str; 2] = ["log", "snapshots"];
/// The first word of the mark in the identity. The second is the name of the subdirectory.
const OPERATION: &str = "recover";

/// A new log and new snapshots that are staged for a data directory.
pub(super) struct Replacement {
    dir: PathBuf,
    /// The subdirectory of `dir` that holds the staged parts in `new`, and receives the replaced ones in `old`.
    name: String,
}

impl Replacement {
    /// Creates the staging directory below `name`.
    pub(super) fn begin(dir: &Path, name: &str) -> Result<Self, RecoverError> {
        let device = device(dir)?;
        // The parts are swapped by renames, which neither follow a link nor cross file systems.
        for part in PARTS {
            let path = dir.join(part);
            if path.symlink_metadata().is_ok()
                && (path.is_symlink() || self::device(&path)? != device)
            {
                return Err(RecoverError::Elsewhere(path));
            }
        }
        let replacement = Self {
            dir: dir.to_path_buf(),
            name: name.to_owned(),
        };
        for part in PARTS {
            let path = replacement.staged_path(part);
            std::fs::create_dir_all(&path).map_err(io_error(&path))?;
        }
        let backup_dir = replacement.backup_dir();
        std::fs::create_dir_all(&backup_dir).map_err(io_error(&backup_dir))?;
        Ok(replacement)
    }

    /// Returns the replacement that the identity records as unfinished, if any.
    pub(super) fn interrupted(dir: &Path, identity: &IdentityFile) -> Option<Self> {
        let (work, name) = identity.unfinished.as_ref()?.split_once(' ')?;
        (work == OPERATION).then(|| Self {
            dir: dir.to_path_buf(),
            name: name.to_owned(),
        })
    }

    /// Returns the path at which the new `part` is built.
    pub(super) fn staged_path(&self, part: &str) -> PathBuf {
        self.staging_dir().join(part)
    }

    fn staging_dir(&self) -> PathBuf {
        self.dir.join(&self.name).join("new")
    }

    fn backup_dir(&self) -> PathBuf {
        self.dir.join(&self.name).join("old")
    }

    /// Moves the new parts into place and writes the identity `next`. Returns the directory of the old parts.
    pub(super) fn commit(
        self,
        old: &IdentityFile,
        next: &IdentityFile,
    ) -> Result<PathBuf, RecoverError> {
        let new = self.staging_dir();
        identity::write(&new, next)?;
        identity::write(&self.backup_dir(), old)?;
        let work = self.dir.join(&self.name);
        sync_tree(&work).map_err(io_error(&work))?;
        sync(&self.dir)?;
        let marked = IdentityFile {
            unfinished: Some(format!("{OPERATION} {}", self.name)),
            ..old.clone()
        };
        identity::write(&self.dir, &marked)?;
        self.finish().map(|(_, backup_dir)| backup_dir)
    }

    /// Completes the remaining moves. Returns the new identity and the directory of the old parts.
    pub(super) fn finish(self) -> Result<(IdentityFile, PathBuf), RecoverError> {
        let new = self.staging_dir();
        let next = identity::read(&new)?.ok_or_else(|| {
            let missing = io::Error::from(io::ErrorKind::NotFound);
            io_error(&new.join(identity::FILE))(missing)
        })?;
        let backup_dir = self.backup_dir();
        for part in PARTS {
            let from = self.staged_path(part);
            let to = self.dir.join(part);
            let backup_path = backup_dir.join(part);
            if !from.try_exists().map_err(io_error(&from))? {
                // Already in place.
                continue;
            }
            if to.try_exists().map_err(io_error(&to))? {
                std::fs::rename(&to, &backup_path).map_err(io_error(&to))?;
                sync(&backup_dir)?;
            }
            std::fs::rename(&from, &to).map_err(io_error(&from))?;
            sync(&self.dir)?;
        }
        identity::write(&self.dir, &next)?;
        // All that is left in `new` is the staged copy of the identity.
        std::fs::remove_dir_all(&new).map_err(io_error(&new))?;
        Ok((next, backup_dir))
    }
}

fn device(path: &Path) -> Result<u64, RecoverError> {
    path.metadata()
        .map(|metadata| metadata.dev())
        .map_err(io_error(path))
}

fn sync(dir: &Path) -> Result<(), RecoverError> {
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(io_error(dir))
}

/// Makes everything below `path` durable.
fn sync_tree(path: &Path) -> io::Result<()> {
    if path.metadata()?.is_dir() {
        for entry in std::fs::read_dir(path)? {
            sync_tree(&entry?.path())?;
        }
    }
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use regency_log_engine::EngineKind;
    use regency_runtime::{CountingIds, IdGenerator as _};
    use regency_types::{ClusterId, NodeId};

    use super::*;
    use crate::types::Member;

    fn content(cluster: u128) -> IdentityFile {
        let member = Member {
            node: NodeId(1),
            incarnation: CountingIds::default().incarnation(),
        };
        IdentityFile {
            cluster: Some(ClusterId(cluster)),
            ..IdentityFile::new(member, EngineKind::Segment)
        }
    }

    fn put(path: &Path, text: &str) {
        std::fs::create_dir_all(path).expect("made");
        std::fs::write(path.join("file"), text).expect("written");
    }

    fn get(path: &Path) -> String {
        std::fs::read_to_string(path.join("file")).expect("there")
    }

    /// A directory whose replacement is complete but for the moves.
    fn marked(dir: &Path) {
        for part in PARTS {
            put(&dir.join(part), "old");
        }
        let replacement = Replacement::begin(dir, "work").expect("begins");
        for part in PARTS {
            put(&replacement.staged_path(part), "new");
        }
        identity::write(&dir.join("work/new"), &content(2)).expect("written");
        let marked = IdentityFile {
            unfinished: Some("recover work".to_owned()),
            ..content(1)
        };
        identity::write(dir, &marked).expect("written");
    }

    #[test]
    fn whatever_was_moved_before_an_interruption_the_rest_is_moved_after_it() {
        // The moves in their order; a crash comes after the first n of them.
        let moves = [
            ("log", "work/old/log"),
            ("work/new/log", "log"),
            ("snapshots", "work/old/snapshots"),
            ("work/new/snapshots", "snapshots"),
        ];
        for n in 0..=moves.len() {
            let dir = tempfile::tempdir().expect("temporary directory");
            let dir = dir.path();
            marked(dir);
            for (from, to) in &moves[..n] {
                std::fs::rename(dir.join(from), dir.join(to)).expect("moved");
            }
            let identity = identity::read(dir).expect("readable").expect("there");
            let replacement = Replacement::interrupted(dir, &identity).expect("it is");
            replacement.finish().expect("finished");
            for part in PARTS {
                assert_eq!(get(&dir.join(part)), "new", "{n}");
                assert_eq!(get(&dir.join("work/old").join(part)), "old", "{n}");
            }
            let identity = identity::read(dir).expect("readable").expect("there");
            assert_eq!(identity, content(2));
            assert!(Replacement::interrupted(dir, &identity).is_none());
        }
    }

    #[test]
    fn parts_that_lie_elsewhere_are_refused_before_anything_changes() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let elsewhere = tempfile::tempdir().expect("temporary directory");
        std::os::unix::fs::symlink(elsewhere.path(), dir.path().join("log")).expect("linked");
        assert!(matches!(
            Replacement::begin(dir.path(), "work"),
            Err(RecoverError::Elsewhere(_))
        ));
        assert!(!dir.path().join("work").exists());
    }
}
