//! Creation and removal of sandbox directories, and the permissions that let the users in a container read them.
//!
//! The agent names a sandbox by a trusted directory, `base`, and a path relative to it. Tasks may have planted symlinks
//! below `base`, so creation and removal follow none that leads out of it. [`make`] and [`create_if_missing`] create a
//! sandbox with its parent directories and its owner. The methods of [`SandboxMode`] create only a single directory.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;
use std::str::FromStr;

use cap_std::ambient_authority;
use cap_std::fs::{Dir, DirBuilder, DirBuilderExt as _};

use crate::os::{files, removal};

/// The mode bits that let a directory's group list and enter it.
const GROUP_READS: u32 = 0o050;
/// The same for all other users.
const OTHERS_READ: u32 = 0o005;
/// The mode bit that lets other users enter a directory.
const OTHERS_ENTER: u32 = 0o001;

/// The mode that sandboxes are made with. The default is that of Mesos (`createSandboxDirectory` in `slave/paths.cpp`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SandboxMode(u32);

impl Default for SandboxMode {
    fn default() -> Self {
        Self(0o750)
    }
}

impl FromStr for SandboxMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mode = u32::from_str_radix(text.trim(), 8).ok();
        let mode = mode.filter(|mode| (0o700..=0o777).contains(mode));
        mode.map(Self).ok_or("give an octal mode from 700 to 777")
    }
}

impl SandboxMode {
    /// Creates one directory with this mode, regardless of the umask. It is never more permissive in between.
    pub(crate) fn create(self, base: &Dir, relative_path: &Path) -> io::Result<()> {
        base.create_dir_with(relative_path, DirBuilder::new().mode(self.0))?;
        base.set_permissions(
            relative_path,
            cap_std::fs::PermissionsExt::from_mode(self.0),
        )
    }

    /// Creates one directory with this mode, but leaves an existing directory unchanged.
    pub(crate) fn create_if_missing(self, base: &Dir, relative_path: &Path) -> io::Result<()> {
        match self.create(base, relative_path) {
            Err(error)
                if error.kind() == io::ErrorKind::AlreadyExists && base.is_dir(relative_path) =>
            {
                Ok(())
            }
            result => result,
        }
    }
}

/// Creates the directory `relative_path` in `base`, owned by the given user and group, if any. An existing directory is
/// an error, see [`create_if_missing`].
///
/// # Errors
/// Any I/O error. Nothing is left behind then.
pub(crate) fn make(
    base: &Path,
    relative_path: &Path,
    owner: Option<(u32, u32)>,
    mode: SandboxMode,
) -> io::Result<()> {
    let base = open_base_and_create_parents(base, relative_path)?;
    mode.create(&base, relative_path)?;
    set_owner(&base, relative_path, owner).or_else(|error| {
        remove_within(&base, relative_path)?;
        Err(error)
    })
}

/// As [`make`], but accepts an existing directory, such as that of an earlier attempt.
///
/// # Errors
/// Any I/O error. The directory may be there.
pub(crate) fn create_if_missing(
    base: &Path,
    relative_path: &Path,
    owner: Option<(u32, u32)>,
    mode: SandboxMode,
) -> io::Result<()> {
    let base = open_base_and_create_parents(base, relative_path)?;
    mode.create_if_missing(&base, relative_path)?;
    set_owner(&base, relative_path, owner)
}

/// Lets every user inside a container read its sandbox, without exposing it to the other users of the machine.
///
/// The sandbox becomes readable by everyone, while its parent directory, `runs`, is restricted to the agent and the
/// sandbox's group. Users of the machine have to pass through `runs`, and are stopped there. Users in the container
/// reach the sandbox through a bind mount, which bypasses the directories above it (path_resolution(7)).
///
/// A supplementary group for the container would not do, because many entry points drop it when they switch user.
///
/// # Errors
/// Any I/O error.
pub(crate) fn open_to_container(runs: &Path, sandbox: &Path, mode: SandboxMode) -> io::Result<()> {
    // Nothing to do unless the group may read the sandbox and other users may not.
    if mode.0 & (GROUP_READS | OTHERS_READ) != GROUP_READS {
        return Ok(());
    }
    // The agent remains the owner, so that no task can plant a symlink in it.
    chown(runs, None, Some(sandbox.metadata()?.gid()))?;
    fs::set_permissions(runs, Permissions::from_mode(0o700 | GROUP_READS))?;
    fs::set_permissions(sandbox, Permissions::from_mode(mode.0 | OTHERS_READ))
}

/// Undoes [`open_to_container`], before `runs` is opened for a task with the same id and perhaps another user.
///
/// # Errors
/// Any I/O error.
pub(crate) fn close_earlier_runs(runs: &Path) -> io::Result<()> {
    // Garbage collection may remove any of these directories concurrently.
    ignore_not_found(close_sandboxes_in(runs))
}

fn close_sandboxes_in(runs: &Path) -> io::Result<()> {
    // `open_to_container` closes `runs` to other users. If they may enter it, there is nothing to undo.
    if runs.metadata()?.mode() & OTHERS_ENTER != 0 {
        return Ok(());
    }
    for entry in fs::read_dir(runs)? {
        ignore_not_found(entry.and_then(|entry| close_to_other_users(&entry)))?;
    }
    Ok(())
}

fn close_to_other_users(sandbox: &fs::DirEntry) -> io::Result<()> {
    let metadata = sandbox.metadata()?;
    if !metadata.is_dir() {
        return Ok(());
    }
    let mode = metadata.mode() & !OTHERS_READ;
    fs::set_permissions(sandbox.path(), Permissions::from_mode(mode))
}

/// Removes the directory `relative_path` of `base`. A missing one is no error.
///
/// # Errors
/// Any I/O error.
pub(crate) fn remove(base: &Path, relative_path: &Path) -> io::Result<()> {
    let result = Dir::open_ambient_dir(base, ambient_authority())
        .and_then(|base| remove_within(&base, relative_path));
    ignore_not_found(result)
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn remove_within(base: &Dir, relative_path: &Path) -> io::Result<()> {
    let name = relative_path
        .file_name()
        .ok_or(io::ErrorKind::InvalidInput)?;
    let path_in_errors = relative_path;
    match relative_path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
    {
        Some(parent) => removal::remove_in(base.open_dir(parent)?, name, path_in_errors),
        None => removal::remove_in(base, name, path_in_errors),
    }
}

/// Opens `base`, and creates the parents of `relative_path` in it.
fn open_base_and_create_parents(base: &Path, relative_path: &Path) -> io::Result<Dir> {
    let base = Dir::open_ambient_dir(base, ambient_authority())?;
    if let Some(parent) = relative_path.parent() {
        files::create_traversable_in(&base, parent)?;
    }
    Ok(base)
}

fn set_owner(base: &Dir, relative_path: &Path, owner: Option<(u32, u32)>) -> io::Result<()> {
    match owner {
        Some(owner) => files::chown_directory(&base.open_dir(relative_path)?, owner),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_sandbox_is_made_once_and_never_where_a_link_leads_out() {
        let folder = tempfile::tempdir().expect("a folder");
        let base = folder.path().join("base");
        let outside = folder.path().join("outside");
        for path in [&base, &outside] {
            std::fs::create_dir(path).expect("a folder");
        }
        let relative_path = Path::new("containers/one");
        let mode = SandboxMode::default();
        make(&base, relative_path, None, mode).expect("made");
        let again = make(&base, relative_path, None, mode).expect_err("it is there");
        assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
        create_if_missing(&base, relative_path, None, mode).expect("it is there");
        let metadata = base.join(relative_path).metadata().expect("it is there");
        assert_eq!(metadata.mode() & 0o777, 0o750);
        symlink(&outside, base.join("link")).expect("a link");
        for way in [make, create_if_missing] {
            way(&base, Path::new("link/one"), None, mode).expect_err("it leads out");
        }
        remove(&base, Path::new("link/one")).expect_err("it leads out");
        assert_eq!(std::fs::read_dir(&outside).expect("a folder").count(), 0);
        for _ in 0..2 {
            remove(&base, relative_path).expect("gone");
        }
        assert!(!base.join(relative_path).exists());
    }
}
