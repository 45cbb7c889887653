//! The owner of the files that root writes into the data directory of a master that runs as another user.
//!
//! systemd does not repair them: it leaves everything below a `StateDirectory` alone if the directory itself has the
//! right owner (systemd.exec(5)).
//!
//! So a command that ran as root changes their owner itself. It leaves out the *foreign* entries: those that were in
//! the directory before, and do not have the name of a master's file.

use std::ffi::{CStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

use anyhow::{Context as _, ensure};
use nix::unistd::{Uid, User};
use rustix::fs::{Dir, Mode, OFlags, openat};
use rustix::io::Errno;

/// The file that marks a data directory.
const IDENTITY: &str = "identity";
/// The names of a master's entries, up to a dot or hyphen. An agent may work in the same directory.
const MASTER_ENTRIES: [&str; 6] = [IDENTITY, "lock", "log", "snapshots", "recovery", "restore"];

/// A user and a group.
#[derive(Debug, Clone, Copy)]
pub(super) struct DataOwner {
    uid: u32,
    gid: u32,
}

impl DataOwner {
    /// Reads a user name, or `UID:GID`.
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        const EXPECTED: &str = "expected the name of a user of this machine, or UID:GID";
        let owner = match text.split_once(':') {
            Some((uid, gid)) => Self {
                uid: uid.parse().context(EXPECTED)?,
                gid: gid.parse().context(EXPECTED)?,
            },
            None => {
                let user = User::from_name(text)?.context(EXPECTED)?;
                Self {
                    uid: user.uid.as_raw(),
                    gid: user.gid.as_raw(),
                }
            }
        };
        let caller = Uid::effective();
        ensure!(
            caller.is_root() || caller.as_raw() == owner.uid,
            "only root can give files to another user; use sudo"
        );
        Ok(owner)
    }

    /// The owner of a directory, or of its nearest parent that exists.
    pub(super) fn from_dir(dir: &Path) -> anyhow::Result<Self> {
        let path = std::path::absolute(dir)?;
        let metadata = path.ancestors().find_map(|it| it.metadata().ok());
        let metadata =
            metadata.with_context(|| format!("cannot find the owner of {}", dir.display()))?;
        Ok(Self {
            uid: metadata.uid(),
            gid: metadata.gid(),
        })
    }

    /// The user's name, or its number if it has none.
    pub(super) fn name(self) -> String {
        match User::from_uid(self.uid.into()) {
            Ok(Some(user)) => user.name,
            _ => self.uid.to_string(),
        }
    }

    /// Makes a change in a data directory. Root then gives its files there to this owner, also after a failure.
    pub(super) fn change_then_chown<T, E: Into<anyhow::Error>>(
        self,
        dir: &Path,
        change: impl FnOnce() -> Result<T, E>,
    ) -> anyhow::Result<T> {
        let foreign =
            foreign_entries(dir).with_context(|| format!("cannot list {}", dir.display()))?;
        let result = change().map_err(Into::<anyhow::Error>::into);
        match (result, self.chown_if_root_except(dir, &foreign)) {
            (result, Ok(())) => result,
            (Ok(_), Err(error)) => Err(error.context("the change was made")),
            (Err(first), Err(second)) => Err(second.context(format!("{first:#}"))),
        }
    }

    /// If the caller is root, gives a data directory to this owner, except for the `foreign` entries.
    pub(super) fn chown_if_root_except(
        self,
        dir: &Path,
        foreign: &[OsString],
    ) -> anyhow::Result<()> {
        let is_root_writing_for_other_user = Uid::effective().is_root() && self.uid != 0;
        if !is_root_writing_for_other_user || !dir.join(IDENTITY).exists() {
            return Ok(());
        }
        let belongs_to_master = |name: &CStr| {
            !foreign
                .iter()
                .any(|entry| entry.as_encoded_bytes() == name.to_bytes())
        };
        self.chown_tree(&File::open(dir)?, &belongs_to_master)
            .with_context(|| {
                format!(
                    "cannot change the owner; run 'chown -R {}:{} {}' before you start the master",
                    self.uid,
                    self.gid,
                    dir.display()
                )
            })
    }

    /// Changes the owner recursively.
    ///
    /// It works on descriptors and follows no link, because the owner could otherwise swap an entry for a link during
    /// this, and so be given any file of the machine.
    fn chown_tree(self, file: &File, includes: &dyn Fn(&CStr) -> bool) -> io::Result<()> {
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            for entry in Dir::read_from(file)? {
                let entry = entry?;
                let name = entry.file_name();
                if name == c"." || name == c".." || !includes(name) {
                    continue;
                }
                match openat(
                    file,
                    name,
                    OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC,
                    Mode::empty(),
                ) {
                    // A symbolic link (open(2)), or a file that a running master has just removed.
                    Err(Errno::LOOP | Errno::NOENT) => {}
                    child => self.chown_tree(&child?.into(), &|_| true)?,
                }
            }
        }
        if metadata.uid() != self.uid {
            fchown(file, Some(self.uid), Some(self.gid))?;
            file.sync_all()?;
        }
        Ok(())
    }
}

/// The entries that may not be the master's.
fn foreign_entries(dir: &Path) -> io::Result<Vec<OsString>> {
    let mut foreign = Vec::new();
    for entry in dir.read_dir()? {
        let name = entry?.file_name();
        let text = name.to_string_lossy();
        let stem = text.split(['.', '-']).next().unwrap_or_default();
        if !MASTER_ENTRIES.contains(&stem) {
            foreign.push(name.clone());
        }
    }
    Ok(foreign)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{chown, symlink};

    use super::*;

    #[test]
    fn the_owner_gets_the_files_of_the_master_and_no_others_also_after_a_failure() {
        if !regency_testkit::prerequisites::has_root() {
            return;
        }
        let parent = tempfile::tempdir().unwrap();
        chown(&parent, Some(4711), Some(4712)).unwrap();
        let dir = parent.path().join("master");
        let owner = DataOwner::from_dir(&dir).unwrap();
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("agent.key"), "").unwrap();
        let result = owner.change_then_chown(&dir, || {
            fs::create_dir_all(dir.join("log.new"))?;
            for name in ["identity", "log.new/db", "marker"] {
                fs::write(dir.join(name), "")?;
            }
            symlink(dir.join("agent.key"), dir.join("log.new/link"))?;
            Err::<(), _>(io::Error::other("disk full"))
        });
        assert_eq!(result.unwrap_err().to_string(), "disk full");
        let owners = ["", "identity", "marker", "log.new/db", "agent.key"]
            .map(|it| dir.join(it).metadata().unwrap().uid());
        assert_eq!(owners, [4711, 4711, 4711, 4711, 0]);
    }
}
