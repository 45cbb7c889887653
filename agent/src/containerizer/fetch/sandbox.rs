//! The fetcher's writes to a sandbox: new files, log lines and ownership. No link is followed out of the sandbox.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use cap_std::fs::{Dir, OpenOptions};
use nix::fcntl::AtFlags;
use nix::unistd::{Gid, Uid, fchownat};

use super::archive;
use crate::os::files;

/// Creates a new file, in place of any file of that name.
///
/// # Errors
/// When the file cannot be written.
pub(super) fn create(sandbox: &Dir, name: &Path) -> anyhow::Result<File> {
    archive::prepare_new_path(sandbox, name)?;
    let mut options = OpenOptions::new();
    options.read(true).write(true).create_new(true);
    let file = sandbox
        .open_with(name, &options)
        .with_context(|| format!("cannot write {}", name.display()))?;
    Ok(file.into_std())
}

/// A line in the sandbox's `stderr`.
pub(super) fn log_to_stderr(sandbox: &Dir, text: &str) {
    let mut options = OpenOptions::new();
    options.append(true).create(true);
    // Best effort: the outcome is also reported in the task's status.
    if let Ok(mut file) = sandbox.open_with("stderr", &options) {
        let _ = writeln!(file, "{text}");
    }
}

/// Changes the owner of the sandbox and everything in it. Follows no symlink out of it, even if that user already runs
/// there and plants some. Blocks.
pub(super) fn chown_all(sandbox: &Dir, (user, group): (u32, u32)) -> io::Result<()> {
    files::chown_directory(sandbox, (user, group))?;
    let user = Some(Uid::from_raw(user));
    let group = Some(Gid::from_raw(group));
    let mut unvisited = vec![PathBuf::from(".")];
    while let Some(path) = unvisited.pop() {
        let folder = sandbox.open_dir(&path)?;
        for entry in folder.entries()? {
            let entry = entry?;
            let name = entry.file_name();
            let no_follow = AtFlags::AT_SYMLINK_NOFOLLOW;
            fchownat(&folder, name.as_os_str(), user, group, no_follow)?;
            if entry.file_type()?.is_dir() {
                unvisited.push(path.join(name));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, symlink};

    use cap_std::ambient_authority;

    use super::*;

    #[test]
    fn all_of_a_sandbox_is_given_away_and_nothing_that_links_lead_to() {
        let folder = tempfile::tempdir().expect("a folder");
        let me = std::fs::metadata(folder.path()).expect("a folder");
        // Only root can give to others.
        let other = if nix::unistd::geteuid().is_root() {
            (me.uid() + 7, me.gid() + 7)
        } else {
            (me.uid(), me.gid())
        };
        let outside = folder.path().join("outside");
        let sandbox = folder.path().join("sandbox");
        std::fs::create_dir(&outside).expect("a folder");
        std::fs::write(outside.join("file"), "").expect("a writable disk");
        std::fs::create_dir_all(sandbox.join("a/b")).expect("a folder");
        std::fs::write(sandbox.join("a/b/file"), "").expect("a writable disk");
        symlink(&outside, sandbox.join("a/link")).expect("a link");
        let dir = Dir::open_ambient_dir(&sandbox, ambient_authority()).expect("a folder");
        chown_all(&dir, other).expect("given");
        let owner = |path: &Path| {
            let facts = path.symlink_metadata().expect("it is there");
            (facts.uid(), facts.gid())
        };
        for path in ["", "a", "a/b", "a/b/file", "a/link"] {
            assert_eq!(owner(&sandbox.join(path)), other, "{path}");
        }
        for path in ["", "file"] {
            assert_eq!(owner(&outside.join(path)), (me.uid(), me.gid()), "{path}");
        }
    }
}
