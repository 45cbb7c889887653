//! Disks with injected faults: a FUSE file system that forwards everything to a directory, and counts the
//! calls that it fails or delays.

mod fuse;
mod inodes;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use fuser::{BackgroundSession, Config, Errno, MountOption, ReplyEmpty};
use nix::mount::{MntFlags, umount2};

use self::fuse::PassThrough;

/// How long an unmount waits for the last user of the disk.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two checks of whether the disk is still in use.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A fault of a disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DiskFault {
    /// No fault.
    #[default]
    None,
    /// Disk full: writes that need space fail with ENOSPC, and no space is reported as free.
    Full,
    /// Syncs do not return until the fault ends. Everything else works.
    Stall,
    /// Changes and syncs fail with EIO. Reads work.
    Error,
    /// Each access fails with EIO, as on a network disk.
    Dead,
}

/// Whether a change to the file system needs free space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FreeSpace {
    Needed,
    NotNeeded,
}

/// A sync that waits for the end of a stall.
#[derive(Debug)]
struct StalledSync {
    reply: ReplyEmpty,
    /// The result of the sync, which ran immediately; only the reply is delayed.
    outcome: Result<(), Errno>,
}

#[derive(Debug, Default)]
struct FaultState {
    fault: DiskFault,
    stalled_syncs: Vec<StalledSync>,
}

/// The current fault of a disk, shared with the file system.
#[derive(Debug, Default)]
struct FaultSwitch {
    state: Mutex<FaultState>,
    /// The number of calls that a fault has failed, delayed or falsified.
    n_affected_calls: AtomicU64,
}

impl FaultSwitch {
    fn state(&self) -> MutexGuard<'_, FaultState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fault(&self) -> DiskFault {
        self.state().fault
    }

    /// Counts a call that the fault affected.
    fn count_affected_call(&self) {
        self.n_affected_calls.fetch_add(1, SeqCst);
    }

    /// Fails a change if the current fault requires that.
    fn fail_change_if_faulty(&self, space: FreeSpace) -> Result<(), Errno> {
        let errno = match self.fault() {
            DiskFault::Full if space == FreeSpace::Needed => Errno::ENOSPC,
            DiskFault::Error | DiskFault::Dead => Errno::EIO,
            _ => return Ok(()),
        };
        self.count_affected_call();
        Err(errno)
    }

    fn fail_if_dead(&self) -> Result<(), Errno> {
        match self.fault() {
            DiskFault::Dead => self.fail_change_if_faulty(FreeSpace::NotNeeded),
            _ => Ok(()),
        }
    }

    /// Runs a sync, and replies immediately or at the end of a stall.
    fn handle_sync(&self, reply: ReplyEmpty, sync: impl FnOnce() -> Result<(), Errno>) {
        let outcome = self
            .fail_change_if_faulty(FreeSpace::NotNeeded)
            .and_then(|()| sync());
        let mut state = self.state();
        if state.fault == DiskFault::Stall {
            self.count_affected_call();
            state.stalled_syncs.push(StalledSync { reply, outcome });
            return;
        }
        drop(state);
        send_reply(reply, outcome);
    }

    fn set(&self, fault: DiskFault) {
        let stalled_syncs = {
            let mut state = self.state();
            state.fault = fault;
            match fault {
                DiskFault::Stall => Vec::new(),
                _ => std::mem::take(&mut state.stalled_syncs),
            }
        };
        for StalledSync { reply, outcome } in stalled_syncs {
            send_reply(reply, outcome);
        }
    }
}

fn send_reply(reply: ReplyEmpty, outcome: Result<(), Errno>) {
    match outcome {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}

/// A mounted disk. Dropping it ends its fault and unmounts it.
#[derive(Debug)]
pub struct FaultyDisk {
    switch: Arc<FaultSwitch>,
    mount_point: PathBuf,
    session: Option<BackgroundSession>,
}

impl FaultyDisk {
    /// Returns the reason why disks cannot be mounted here, if any. Tries a mount in a directory below `scratch`.
    #[must_use]
    pub fn unavailable(scratch: &Path) -> Option<String> {
        let try_mount = || -> anyhow::Result<()> {
            let backing_dir = scratch.join("try-files");
            let mount_point = scratch.join("try-disk");
            Self::mount(&backing_dir, &mount_point)?.unmount()?;
            std::fs::remove_dir_all(&backing_dir)?;
            std::fs::remove_dir(&mount_point)?;
            Ok(())
        };
        try_mount().err().map(|error| format!("{error:#}"))
    }

    /// Mounts one directory at another; both are created if necessary.
    ///
    /// # Errors
    /// When there is no /dev/fuse or no right to mount.
    pub fn mount(backing_dir: &Path, mount_point: &Path) -> anyhow::Result<Self> {
        for dir in [backing_dir, mount_point] {
            std::fs::create_dir_all(dir)
                .with_context(|| format!("cannot create {}", dir.display()))?;
        }
        let switch = Arc::new(FaultSwitch::default());
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("regency-chaos".to_owned())];
        let file_system = PassThrough::new(backing_dir, Arc::clone(&switch));
        let session = fuser::spawn_mount(file_system, mount_point, &config)
            .context("cannot mount a FUSE file system; needs root and /dev/fuse")?;
        Ok(Self {
            switch,
            mount_point: mount_point.to_owned(),
            session: Some(session),
        })
    }

    /// Starts or ends a fault. Stalled syncs return when it ends.
    pub fn set(&self, fault: DiskFault) {
        self.switch.set(fault);
    }

    /// The number of calls that faults have affected since the mount.
    #[must_use]
    pub fn affected_calls(&self) -> u64 {
        self.switch.n_affected_calls.load(SeqCst)
    }

    /// Unmounts the disk. Its users must have exited.
    ///
    /// # Errors
    /// When a process still uses it.
    pub fn unmount(mut self) -> anyhow::Result<()> {
        self.set(DiskFault::None);
        let Some(session) = self.session.take() else {
            return Ok(());
        };
        self.wait_until_idle();
        match session.umount_and_join() {
            // The kernel sometimes returns this to the server of an unmounted file system.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {
                // A FUSE mount whose server has ended cannot be read, so a successful read shows that the mount is
                // gone.
                std::fs::read_dir(&self.mount_point).context("still mounted")?;
                Ok(())
            }
            unmounted => unmounted.context("cannot unmount"),
        }
    }

    /// Waits for as long as the disk is busy, at most for [`BUSY_TIMEOUT`]. A child process that another thread is
    /// spawning holds copies of our descriptors until its exec, also of files that we have closed (fork(2)).
    fn wait_until_idle(&self) {
        let deadline = Instant::now() + BUSY_TIMEOUT;
        // `MNT_EXPIRE` is a probe: a busy mount gives EBUSY. An idle one gives EAGAIN at the first call, and stays
        // mounted (umount(2)).
        while umount2(&self.mount_point, MntFlags::MNT_EXPIRE) == Err(nix::Error::EBUSY)
            && Instant::now() < deadline
        {
            std::thread::sleep(BUSY_POLL_INTERVAL);
        }
    }
}

impl Drop for FaultyDisk {
    fn drop(&mut self) {
        // A process that waits for a sync cannot be killed.
        self.set(DiskFault::None);
    }
}

#[cfg(test)]
mod tests;
