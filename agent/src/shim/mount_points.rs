//! The source and target of a bind mount, opened with no more permissions than the task's user has.
//!
//! Descriptors are mounted, not paths, so nothing can be swapped in after the check.

use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use rustix::fs::{Access, AtFlags, CWD, Mode, OFlags, ResolveFlags, accessat, fstat, openat2};
use rustix::process::geteuid;

use super::protocol::confinement::Mount;
use crate::os::process::Identity;

/// The open source and target of a mount.
pub(super) struct MountPoints {
    pub(super) source: OwnedFd,
    pub(super) target: OwnedFd,
}

impl MountPoints {
    /// Opens the source and the target of `mount`. `user` is the user that the command runs as, or `None` if that is
    /// the agent's own user.
    ///
    /// `mount.checked_below` is an ancestor of the source that only the agent can change. The user's permissions are
    /// checked on the path below it. A mount without that field is exempt from the check.
    pub(super) fn open(
        mount: &Mount,
        sandbox: &Path,
        user: Option<&Identity>,
    ) -> anyhow::Result<Self> {
        let (Some(user), Some(base)) = (user, &mount.checked_below) else {
            // The command runs as the agent's user, or the mount is exempt.
            let open_as_agent = |path| open_path(CWD, path, ResolveFlags::empty());
            return Ok(Self {
                source: open_as_agent(&mount.source)?,
                target: open_as_agent(&mount.target)?,
            });
        };
        // The agent has chosen `base`, so it is opened with the agent's rights, and the rest with the user's.
        let mut source = open_path(CWD, base, ResolveFlags::empty())?;
        let below = mount.source.strip_prefix(base)?;
        if !below.as_os_str().is_empty() {
            let opened =
                user.with_rights(|| open_path(&source, below, ResolveFlags::NO_MAGICLINKS))?;
            source = opened.context("the task's user cannot open it")?;
        }
        let target = match mount.target.strip_prefix(sandbox) {
            Ok(within) => {
                let sandbox = open_path(CWD, sandbox, ResolveFlags::empty())?;
                open_path(sandbox, within, ResolveFlags::BENEATH)
                    .context("no such place within the sandbox")?
            }
            // The target is outside of the sandbox.
            Err(_) => user.with_rights(|| open_replaceable(&mount.target))??,
        };
        Ok(Self { source, target })
    }
}

/// The path by which mount(2) and chdir(2) take a descriptor.
pub(super) fn proc_fd_path(descriptor: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", descriptor.as_raw_fd()).into()
}

/// Opens `path` relative to the directory `from`, as a descriptor that identifies the file but cannot read or write it.
fn open_path(from: impl AsFd, path: &Path, resolve: ResolveFlags) -> rustix::io::Result<OwnedFd> {
    openat2(
        from,
        path,
        OFlags::PATH | OFlags::CLOEXEC,
        Mode::empty(),
        resolve,
    )
}

/// Opens a target outside of the sandbox, if the effective user owns it or could rename it: see EACCES and EPERM in
/// rename(2). A mount over any other path could deceive programs with more rights, which trust such paths.
fn open_replaceable(path: &Path) -> anyhow::Result<OwnedFd> {
    let path = path.canonicalize()?;
    let (parent, name) = path
        .parent()
        .zip(path.file_name())
        .context("it is the root directory")?;
    let directory = open_path(CWD, parent, ResolveFlags::NO_SYMLINKS)?;
    let target = open_path(&directory, Path::new(name), ResolveFlags::NO_SYMLINKS)?;
    let user = geteuid().as_raw();
    let directory_stat = fstat(&directory)?;
    let is_sticky = Mode::from_raw_mode(directory_stat.st_mode).contains(Mode::SVTX);
    let may_write = accessat(&directory, ".", Access::WRITE_OK, AtFlags::EACCESS).is_ok();
    let owns_target_or_directory = [fstat(&target)?.st_uid, directory_stat.st_uid].contains(&user);
    let may_rename = may_write && !is_sticky;
    ensure!(
        owns_target_or_directory || may_rename,
        "the task's user neither owns that path nor could replace it; use a container path below the sandbox"
    );
    Ok(target)
}
