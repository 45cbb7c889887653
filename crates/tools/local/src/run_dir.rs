//! The directory of one run: data, logs, the ledger.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context;

/// Maximum number of names tried; names repeat only if pids do.
const NAMES_MAX: u32 = 1000;

/// A new temporary directory. It stays when this is dropped; [`Self::remove`] deletes it.
#[derive(Debug)]
pub struct RunDir(PathBuf);

impl RunDir {
    /// Creates one in the system's temporary directory.
    pub fn create() -> anyhow::Result<Self> {
        let parent = std::env::temp_dir();
        let parent = parent.canonicalize().unwrap_or(parent);
        let pid = std::process::id();
        for n in 0..NAMES_MAX {
            let path = parent.join(format!("regency-local-{pid}-{n}"));
            match std::fs::create_dir(&path) {
                Ok(()) => return Ok(Self(path)),
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => {
                    return Err(error).with_context(|| format!("cannot create {}", path.display()));
                }
            }
        }
        anyhow::bail!(
            "too many old directories of regency in {}",
            parent.display()
        )
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Removes it with all its content.
    pub fn remove(self) -> anyhow::Result<()> {
        std::fs::remove_dir_all(&self.0)
            .with_context(|| format!("cannot remove {}", self.0.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_runs_have_two_directories_and_a_removed_one_is_gone() {
        let first = RunDir::create().expect("one");
        let second = RunDir::create().expect("two");
        assert_ne!(first.path(), second.path());
        for dir in [first, second] {
            let path = dir.path().to_owned();
            std::fs::write(path.join("f"), "x").expect("writable");
            dir.remove().expect("removable");
            assert!(!path.exists());
        }
    }
}
