//! Setup of a container's mount namespace, by the first process in it.
//!
//! Mounts made here are invisible to the host. Unmounts on the host propagate here, so that no container keeps a disk
//! busy.

use std::path::Path;

use anyhow::Context;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statvfs::{FsFlags, statvfs};

use super::mount_points::{MountPoints, proc_fd_path};
use super::protocol::confinement::{Confinement, Mount, Shm};
use crate::os::mountinfo;
use crate::os::process::Identity;

const NONE: Option<&str> = None;

/// Makes the namespace, and mounts everything in it.
pub(super) fn set_up_namespace(
    confinement: &Confinement,
    sandbox: &Path,
    user: Option<&Identity>,
) -> anyhow::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("cannot make a mount namespace")?;
    let propagation = MsFlags::MS_REC | MsFlags::MS_SLAVE;
    mount(NONE, "/", NONE, propagation, NONE).context("cannot separate its mounts")?;
    for volume in &confinement.mounts {
        bind_mount(volume, sandbox, user).with_context(|| {
            let source = volume.source.display();
            let target = volume.target.display();
            format!("cannot mount {source} at {target}")
        })?;
    }
    if let Some(Shm { bytes }) = confinement.shm {
        let size = bytes.map_or(String::new(), |bytes| format!(",size={bytes}"));
        let options = format!("mode=1777{size}");
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(
            Some("tmpfs"),
            "/dev/shm",
            Some("tmpfs"),
            flags,
            Some(&options[..]),
        )
        .context("cannot mount /dev/shm")?;
    }
    if confinement.pid_namespace {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(Some("proc"), "/proc", Some("proc"), flags, NONE).context("cannot mount /proc")?;
    }
    Ok(())
}

fn bind_mount(volume: &Mount, sandbox: &Path, user: Option<&Identity>) -> anyhow::Result<()> {
    let points = MountPoints::open(volume, sandbox, user)?;
    let source = proc_fd_path(&points.source);
    let target = proc_fd_path(&points.target);
    let bind = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount(Some(&source), &target, NONE, bind, NONE)?;
    if volume.read_only {
        // The bind mount is recursive, and each submount has flags of its own.
        let mount_point = target.read_link()?;
        for submount in mountinfo::read()?
            .iter()
            .filter(|it| it.point.starts_with(&mount_point))
        {
            remount_read_only(&submount.point)?;
        }
    }
    Ok(())
}

/// Makes one mount read-only, and preserves its other flags.
fn remount_read_only(mount_point: &Path) -> anyhow::Result<()> {
    let current_flags = statvfs(mount_point)?.flags();
    let preserved_flags = [
        (FsFlags::ST_NOSUID, MsFlags::MS_NOSUID),
        (FsFlags::ST_NODEV, MsFlags::MS_NODEV),
        (FsFlags::ST_NOEXEC, MsFlags::MS_NOEXEC),
    ];
    let mut flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    for (statvfs_flag, mount_flag) in preserved_flags {
        if current_flags.contains(statvfs_flag) {
            flags |= mount_flag;
        }
    }
    Ok(mount(NONE, mount_point, NONE, flags, NONE)?)
}
