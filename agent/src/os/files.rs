//! File system helpers: crash-safe writes, space reserved against a full disk, and the modes of the work directory.
//!
//! Only the agent's user may read what the agent stores, since task descriptions and environments hold secrets.
//! Directories above sandboxes and volumes are traversable by all, since tasks run as other users. Neither depends on
//! the agent's umask.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use cap_std::fs::{Dir, Permissions as InnerPermissions, PermissionsExt as _};
use nix::fcntl::AtFlags;
use nix::unistd::{Gid, Uid, fchownat};

/// Mode of files that only the agent reads.
const PRIVATE: u32 = 0o600;
/// Mode of a directory of such files.
const PRIVATE_DIRECTORY: u32 = 0o700;
/// Mode bits that make a directory traversable by all.
const TRAVERSABLE_BY_ALL: u32 = 0o111;
/// The bytes that [`reserve`] writes: less than a block of any file system.
const RESERVED: [u8; 64] = [0; 64];

/// Puts `bytes` at `path` in place of whatever was there. After a crash the file has either its
/// old content or the new one.
///
/// # Errors
/// Any I/O error.
pub(crate) fn write_durably(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_temporary(path, bytes)?;
    commit_temporary(path)
}

/// The first half of [`write_durably`]: when it fails, nothing has changed at `path`.
///
/// # Errors
/// Any I/O error.
pub(crate) fn write_temporary(path: &Path, bytes: &[u8]) -> io::Result<()> {
    // Truncating would free the space that `reserve` may have taken for this file.
    let truncate = false;
    let mut file = open_private(&temporary_path(path), truncate)?;
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}

/// The second half of [`write_durably`].
///
/// # Errors
/// Any I/O error; the file may have its new content all the same.
pub(crate) fn commit_temporary(path: &Path) -> io::Result<()> {
    std::fs::rename(temporary_path(path), path)?;
    sync_parent(path)
}

/// Makes an empty file that only the agent can read, in place of whatever was there.
///
/// # Errors
/// Any I/O error.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    let truncate = true;
    open_private(path, truncate)
}

fn open_private(path: &Path, truncate: bool) -> io::Result<File> {
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(truncate)
        .mode(PRIVATE)
        .open(path)?;
    // `mode` applies only to a new file.
    file.set_permissions(Permissions::from_mode(PRIVATE))?;
    Ok(file)
}

/// Creates a directory that only the agent can use, or restricts an existing one.
///
/// # Errors
/// Any I/O error.
pub(crate) fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE_DIRECTORY)
        .create(path)?;
    std::fs::set_permissions(path, Permissions::from_mode(PRIVATE_DIRECTORY))
}

/// Creates the directory `path` and its missing parents. Makes all of them below `root` traversable by all users.
///
/// # Errors
/// Any I/O error.
pub(crate) fn create_traversable(root: &Path, path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)?;
    let ancestors = path.ancestors().take_while(|ancestor| *ancestor != root);
    for directory in ancestors.filter(|ancestor| ancestor.starts_with(root)) {
        let mode = std::fs::metadata(directory)?.permissions().mode();
        if mode & TRAVERSABLE_BY_ALL != TRAVERSABLE_BY_ALL {
            std::fs::set_permissions(directory, Permissions::from_mode(mode | TRAVERSABLE_BY_ALL))?;
        }
    }
    Ok(())
}

/// As [`create_traversable`], within a directory whose user may have put links anywhere.
///
/// # Errors
/// Any I/O error.
pub(crate) fn create_traversable_in(root: &Dir, path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() {
        return Ok(());
    }
    root.create_dir_all(path)?;
    for directory in path
        .ancestors()
        .filter(|ancestor| !ancestor.as_os_str().is_empty())
    {
        let mode = root.metadata(directory)?.permissions().mode();
        if mode & TRAVERSABLE_BY_ALL != TRAVERSABLE_BY_ALL {
            root.set_permissions(
                directory,
                InnerPermissions::from_mode(mode | TRAVERSABLE_BY_ALL),
            )?;
        }
    }
    Ok(())
}

/// Gives a directory to a user and group.
///
/// # Errors
/// Any I/O error.
pub(crate) fn chown_directory(directory: &Dir, (user, group): (u32, u32)) -> io::Result<()> {
    let user = Some(Uid::from_raw(user));
    let group = Some(Gid::from_raw(group));
    // `fchown` would fail, since the descriptor has O_PATH.
    Ok(fchownat(directory, ".", user, group, AtFlags::empty())?)
}

/// Returns the directory at or above `path` that not all users can traverse, if there is one.
pub(crate) fn find_untraversable_ancestor(path: &Path) -> Option<PathBuf> {
    let is_closed = |ancestor: &&Path| {
        std::fs::metadata(ancestor).is_ok_and(|metadata| metadata.permissions().mode() & 0o001 == 0)
    };
    path.ancestors().find(is_closed).map(Path::to_owned)
}

/// Takes space for a small file that [`write_durably`] shall be able to write on a full disk.
///
/// # Errors
/// Any I/O error.
pub(crate) fn reserve(path: &Path) -> io::Result<()> {
    create_private(&temporary_path(path))?.write_all(&RESERVED)
}

/// Returns the temporary path that holds the new content of `path` until it is renamed.
pub(crate) fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

/// Creates the symlink `path` within `root` to `target`; an existing one with that target is accepted.
///
/// # Errors
/// Any I/O error.
pub(crate) fn link(target: &Path, root: &Dir, path: &Path) -> io::Result<()> {
    match root.symlink_contents(target, path) {
        Err(_) if root.read_link_contents(path).is_ok_and(|it| it == target) => Ok(()),
        result => result,
    }
}

/// Whether the error is a lack of disk space, inodes or quota.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether a disk refuses writes.
pub(crate) fn is_read_only(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied
    )
}

/// Whether a disk, or the server behind it, has failed. That says nothing about the file.
pub(crate) fn is_disk_failure(error: &io::Error) -> bool {
    use nix::libc::{ECONNABORTED, EIO, ENOTCONN, EROFS, ESTALE, ETIMEDOUT};
    matches!(
        error.raw_os_error(),
        Some(EIO | EROFS | ESTALE | ETIMEDOUT | ENOTCONN | ECONNABORTED)
    )
}

/// Whether descriptors, process ids or memory were lacking.
pub(crate) fn is_lack_of_resources(error: &io::Error) -> bool {
    use nix::libc::{EAGAIN, EMFILE, ENFILE, ENOMEM};
    matches!(
        error.raw_os_error(),
        Some(EMFILE | ENFILE | EAGAIN | ENOMEM)
    )
}

/// Whether an error is of the machine, and so says nothing about the file or the task.
pub(crate) fn is_of_machine(error: &io::Error) -> bool {
    is_disk_failure(error) || is_lack_of_resources(error)
}

/// The I/O errors among the causes of an error.
pub(crate) fn io_causes(error: &anyhow::Error) -> impl Iterator<Item = &io::Error> {
    error.chain().filter_map(|it| it.downcast_ref())
}

/// Makes the entry of `path` in its directory durable.
///
/// # Errors
/// Any I/O error.
pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    sync_directory(parent.unwrap_or(Path::new(".")))
}

/// Makes the entries of a directory durable.
///
/// # Errors
/// Any I/O error.
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// The content of `path`, with bytes that are no text replaced; `None` when there is no such file.
///
/// # Errors
/// Any I/O error but a missing file.
pub(crate) fn read_if_exists(path: &Path) -> io::Result<Option<String>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        let metadata = std::fs::metadata(path).expect("it is there");
        metadata.permissions().mode() & 0o777
    }

    #[test]
    fn what_is_stored_is_its_owners_only() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("file");
        let open = Permissions::from_mode(0o666);
        // Left by a crash, or by a release that made it accessible to all users.
        let aside = folder.path().join("file.new");
        for left in [&file, &aside] {
            std::fs::write(left, "old").expect("a writable disk");
            std::fs::set_permissions(left, open.clone()).expect("our own");
        }
        write_durably(&file, b"new").expect("a writable disk");
        assert_eq!(mode(&file), 0o600);
        let private = folder.path().join("a/b");
        for _ in 0..2 {
            create_private_directory(&private).expect("a writable disk");
            assert_eq!(mode(&private), 0o700);
            std::fs::set_permissions(&private, open.clone()).expect("our own");
        }
    }

    #[test]
    fn directories_above_sandboxes_can_be_passed_through() {
        let folder = tempfile::tempdir().expect("a folder");
        let private = Permissions::from_mode(0o700);
        let first = folder.path().join("a");
        let last = folder.path().join("a/b/c");
        std::fs::create_dir(&first).expect("a writable disk");
        for own in [folder.path(), &first] {
            std::fs::set_permissions(own, private.clone()).expect("our own");
        }
        assert_eq!(find_untraversable_ancestor(&first).as_ref(), Some(&first));
        create_traversable(folder.path(), &last).expect("a writable disk");
        assert_eq!(mode(&first), 0o711);
        assert_eq!(mode(&last) & TRAVERSABLE_BY_ALL, TRAVERSABLE_BY_ALL);
        // The root is not ours, and keeps its mode.
        assert_eq!(mode(folder.path()), 0o700);
        assert_eq!(
            find_untraversable_ancestor(&last).as_deref(),
            Some(folder.path())
        );

        std::fs::set_permissions(&first, private).expect("our own");
        let root = Dir::open_ambient_dir(folder.path(), cap_std::ambient_authority());
        create_traversable_in(&root.expect("a folder"), Path::new("a/d")).expect("a writable disk");
        assert_eq!(mode(&first), 0o711);
    }

    #[test]
    fn what_was_reserved_is_not_there_and_leaves_no_trace_in_what_is_written() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("exit");
        reserve(&path).expect("a writable disk");
        assert_eq!(read_if_exists(&path).expect("a readable disk"), None);
        for text in ["exited 0\n", "x"] {
            write_durably(&path, text.as_bytes()).expect("a writable disk");
            let content = read_if_exists(&path).expect("a readable disk");
            assert_eq!(content.as_deref(), Some(text));
        }
        let n_files = std::fs::read_dir(folder.path()).expect("a folder").count();
        assert_eq!(n_files, 1);
    }
}
