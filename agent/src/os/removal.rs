//! Recursive removal of directories that never crosses a mount point: a volume's data may be mounted there, from the
//! same disk or another.
//!
//! It continues past files that cannot be removed, and handles any depth, since tasks may have created anything.

use std::ffi::{CString, OsStr};
use std::fmt;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, RenameFlags, StatxFlags};
use rustix::fs::{openat, renameat_with, statx, unlinkat};
use rustix::io::Errno;

/// Limit of nested directories that are open at the same time; deeper ones are moved up first.
const DEPTH_MAX: usize = 64;
/// Limit of the mounts and errors listed in an error message.
const LEFTOVERS_MAX: usize = 8;

/// Removes a file or a directory tree. A missing one is no error.
///
/// # Errors
/// The paths that remain, each with its cause. Everything else is removed.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let parent = if parent.as_os_str().is_empty() {
        Path::new(".")
    } else {
        parent
    };
    match openat(CWD, parent, DIRECTORY, Mode::empty()) {
        Ok(parent) => remove_in(&parent, name, path),
        Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// As [`remove`], for `name` in an open directory. `display_path` names it in errors.
///
/// # Errors
/// As [`remove`].
pub(crate) fn remove_in(parent: impl AsFd, name: &OsStr, display_path: &Path) -> io::Result<()> {
    let parent = parent.as_fd();
    let name = CString::new(name.as_bytes())?;
    let top = match openat(parent, &name, DIRECTORY | OFlags::NOFOLLOW, Mode::empty()) {
        Ok(top) => top,
        Err(Errno::NOENT) => return Ok(()),
        // A link or a file.
        Err(Errno::NOTDIR | Errno::LOOP) => {
            return Ok(unlinkat(parent, &name, AtFlags::empty())?);
        }
        Err(error) => return Err(error.into()),
    };
    let mut removal = Removal {
        mount: mount_of(parent)?,
        top: top.as_fd(),
        n_moved: 0,
        last_name_suffix: 0,
        leftovers: Leftovers::default(),
    };
    if mount_of(&top)? == removal.mount {
        removal.empty_top(display_path);
    } else {
        removal.leftovers.add(display_path, Obstacle::MountPoint);
    }
    if !removal.leftovers.paths.is_empty() {
        return Err(io::Error::other(removal.leftovers));
    }
    match unlinkat(parent, &name, AtFlags::REMOVEDIR) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

const DIRECTORY: OFlags = OFlags::RDONLY
    .union(OFlags::DIRECTORY)
    .union(OFlags::CLOEXEC);

/// The paths that could not be removed.
#[derive(Debug, Default)]
struct Leftovers {
    paths: Vec<(PathBuf, Obstacle)>,
}

#[derive(Debug)]
enum Obstacle {
    MountPoint,
    Error(Errno),
}

impl Leftovers {
    fn add(&mut self, path: &Path, obstacle: Obstacle) {
        if self.paths.len() < LEFTOVERS_MAX {
            self.paths.push((path.to_owned(), obstacle));
        }
    }
}

impl std::error::Error for Leftovers {}

impl fmt::Display for Leftovers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (path, obstacle)) in self.paths.iter().enumerate() {
            let separator = if i == 0 { "left " } else { ", " };
            write!(f, "{separator}{} (", path.display())?;
            match obstacle {
                Obstacle::Error(errno) => write!(f, "{errno})")?,
                Obstacle::MountPoint => f.write_str("something is mounted there: unmount it)")?,
            }
        }
        Ok(())
    }
}

struct Removal<'a> {
    /// The mount to which the removal is confined.
    mount: MountIdentity,
    /// The directory that is being removed.
    top: BorrowedFd<'a>,
    /// The number of directories that were moved up to `top`.
    n_moved: u64,
    /// The number in the last name that was tried for such a directory.
    last_name_suffix: u64,
    leftovers: Leftovers,
}

impl Removal<'_> {
    /// Removes what is in `top`. A round that has moved deep directories there needs another one to remove them.
    fn empty_top(&mut self, display_path: &Path) {
        loop {
            let n_moved_before = self.n_moved;
            self.leftovers = Leftovers::default();
            self.remove_entries(self.top, display_path, 0);
            if self.n_moved == n_moved_before {
                return;
            }
        }
    }

    /// Removes what is in a directory.
    fn remove_entries(&mut self, dir: BorrowedFd<'_>, path: &Path, depth: usize) {
        let entries = match Dir::read_from(dir) {
            Ok(entries) => entries,
            Err(errno) => return self.leftovers.add(path, Obstacle::Error(errno)),
        };
        for entry in entries {
            let entry = match entry {
                Ok(entry) => entry,
                Err(errno) => return self.leftovers.add(path, Obstacle::Error(errno)),
            };
            let name = entry.file_name();
            if matches!(name.to_bytes(), b"." | b"..") {
                continue;
            }
            let entry_path = path.join(OsStr::from_bytes(name.to_bytes()));
            let is_file = !matches!(entry.file_type(), FileType::Directory | FileType::Unknown);
            let result = if is_file {
                unlinkat(dir, name, AtFlags::empty())
            } else {
                self.remove_directory(dir, name, &entry_path, depth)
            };
            match result {
                // A process that runs there may have removed it already.
                Ok(()) | Err(Errno::NOENT) => {}
                Err(Errno::BUSY) => self.leftovers.add(&entry_path, Obstacle::MountPoint),
                Err(errno) => self.leftovers.add(&entry_path, Obstacle::Error(errno)),
            }
        }
    }

    fn remove_directory(
        &mut self,
        dir: BorrowedFd<'_>,
        name: &std::ffi::CStr,
        path: &Path,
        depth: usize,
    ) -> rustix::io::Result<()> {
        let inner: OwnedFd = match openat(dir, name, DIRECTORY | OFlags::NOFOLLOW, Mode::empty()) {
            Ok(inner) => inner,
            Err(Errno::NOTDIR | Errno::LOOP) => return unlinkat(dir, name, AtFlags::empty()),
            Err(error) => return Err(error),
        };
        if mount_of(&inner)? != self.mount {
            self.leftovers.add(path, Obstacle::MountPoint);
            return Ok(());
        }
        if depth >= DEPTH_MAX {
            return self.move_up(dir, name);
        }
        let n_listed_before = self.leftovers.paths.len();
        self.remove_entries(inner.as_fd(), path, depth + 1);
        let has_listed_content = self.leftovers.paths.len() > n_listed_before;
        let was_list_full = n_listed_before == LEFTOVERS_MAX;
        match unlinkat(dir, name, AtFlags::REMOVEDIR) {
            // The entries that remain in it are already listed, or the list has no room for more.
            Err(Errno::NOTEMPTY) if has_listed_content || was_list_full => Ok(()),
            other => other,
        }
    }

    /// Moves a directory to the top, where the next round finds it.
    fn move_up(&mut self, dir: BorrowedFd<'_>, name: &std::ffi::CStr) -> rustix::io::Result<()> {
        loop {
            self.last_name_suffix += 1;
            let new_name = format!(".removed-{}", self.last_name_suffix);
            match renameat_with(dir, name, self.top, new_name, RenameFlags::NOREPLACE) {
                Err(Errno::EXIST) => {}
                Err(error) => return Err(error),
                Ok(()) => {
                    self.n_moved += 1;
                    return Ok(());
                }
            }
        }
    }
}

/// The identity of a mount, which differs even between mounts of one file system.
#[derive(Debug, PartialEq, Eq)]
struct MountIdentity {
    /// 0 if the kernel reports no mount ids.
    id: u64,
    device: (u32, u32),
}

fn mount_of(dir: impl AsFd) -> rustix::io::Result<MountIdentity> {
    let stat = statx(dir, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?;
    Ok(MountIdentity {
        id: stat.stx_mnt_id,
        device: (stat.stx_dev_major, stat.stx_dev_minor),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use nix::mount::{MsFlags, mount};
    use nix::sched::{CloneFlags, unshare};

    use super::*;

    #[test]
    fn everything_goes_but_what_links_lead_to() {
        let folder = tempfile::tempdir().expect("a folder");
        let tree = folder.path().join("tree");
        let outside = folder.path().join("outside");
        std::fs::create_dir_all(tree.join("a/b")).expect("a folder");
        std::fs::create_dir(&outside).expect("a folder");
        std::fs::write(outside.join("kept"), "").expect("written");
        std::fs::write(tree.join("a/file"), "").expect("written");
        symlink(&outside, tree.join("a/link")).expect("a link");
        symlink(&outside, folder.path().join("top")).expect("a link");
        for path in [&tree, &folder.path().join("top"), &tree] {
            remove(path).expect("removed");
            assert!(!path.is_symlink() && !path.exists());
        }
        assert!(outside.join("kept").exists());
    }

    #[test]
    fn no_depth_is_too_much() {
        let folder = tempfile::tempdir().expect("a folder");
        let tree = folder.path().join("tree");
        std::fs::create_dir(&tree).expect("a folder");
        let mut dir = openat(CWD, &tree, DIRECTORY, Mode::empty()).expect("a folder");
        for _ in 0..3000 {
            rustix::fs::mkdirat(&dir, "d", Mode::RWXU).expect("a folder");
            dir = openat(&dir, "d", DIRECTORY, Mode::empty()).expect("a folder");
        }
        remove(&tree).expect("removed");
        assert!(!tree.exists());
    }

    /// Needs root. The mounts are those of a thread, and end with it.
    #[test]
    fn what_is_mounted_stays_and_is_named_and_the_rest_goes() {
        if !regency_testkit::prerequisites::has_root() {
            return;
        }
        let folder = tempfile::tempdir().expect("a folder");
        let tree = folder.path().join("tree");
        let data = folder.path().join("data");
        for path in [&data, &tree.join("a/volume"), &tree.join("b")] {
            std::fs::create_dir_all(path).expect("a folder");
        }
        std::fs::write(data.join("kept"), "").expect("written");
        let from = data.clone();
        let root = tree.clone();
        let mounted = std::thread::spawn(move || {
            unshare(CloneFlags::CLONE_NEWNS).expect("root may");
            let nothing = None::<&str>;
            let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
            mount(nothing, "/", nothing, private, nothing).expect("root may");
            // From the same file system, so that only the mount distinguishes it.
            let volume = root.join("a/volume");
            mount(Some(&from), &volume, nothing, MsFlags::MS_BIND, nothing).expect("root may");
            let error = remove(&root).expect_err("something is mounted").to_string();
            assert!(
                error.contains(&format!("left {} (", volume.display())),
                "{error}"
            );
            assert!(!root.join("b").exists() && volume.join("kept").exists());
            remove(&volume).expect_err("it is mounted itself");
        });
        mounted.join().expect("no panic");
        assert!(data.join("kept").exists());
        remove(&tree).expect("nothing is mounted any more");
        assert!(!tree.exists());
    }
}
