//! The lock that an agent holds on its cgroup. Several agents may run on a host, and each *sweeps* at its start: it
//! removes the cgroups of those that are gone.
//!
//! A cgroup has a directory in each hierarchy, and each directory has its own lock: agents with other isolators see
//! other hierarchies, and an agent may return when a sweep has removed only some of its directories.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::fcntl::{Flock, FlockArg};

use super::cgroups::{Cgroup, CgroupDir};
use crate::os::cgroup::{PROCESSES, child_groups, members};

/// Time for which another agent may hold the lock while it sweeps.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts to take the lock.
const LOCK_INTERVAL: Duration = Duration::from_millis(10);

/// Held while an agent uses or removes a cgroup; released when the process ends.
#[derive(Debug)]
pub(super) struct CgroupLock {
    _locks: Vec<Flock<File>>,
}

impl CgroupLock {
    /// Locks all of the directories, or none if one is missing or has a conflicting lock.
    fn take<'a>(
        directories: impl IntoIterator<Item = &'a CgroupDir>,
        mode: FlockArg,
    ) -> Option<Self> {
        let locks = directories
            .into_iter()
            .map(|directory| lock_directory(&directory.path, mode));
        Some(Self {
            _locks: locks.collect::<Option<_>>()?,
        })
    }

    /// The lock is shared, since an agent on a copy of the work directory has the same cgroup.
    fn for_use(cgroup: &Cgroup) -> Option<Self> {
        Self::take(cgroup.directories(), FlockArg::LockSharedNonblock)
    }
}

fn lock_directory(path: &Path, mode: FlockArg) -> Option<Flock<File>> {
    let lock = Flock::lock(File::open(path).ok()?, mode).ok()?;
    // Since it was opened, the directory may have been removed, and also created anew.
    let is_current = lock.metadata().ok()?.ino() == path.metadata().ok()?.ino();
    is_current.then_some(lock)
}

/// Creates the agent's cgroup below `root`, and locks it. The lock is `None` if another process keeps an exclusive one,
/// as an agent of an earlier release does on a copy of the work directory.
///
/// # Errors
/// If the cgroup cannot be created.
pub(super) fn create_and_lock(
    root: &Cgroup,
    name: &str,
) -> anyhow::Result<(Cgroup, Option<CgroupLock>)> {
    let start = Instant::now();
    loop {
        let cgroup = root.create_child(name)?;
        let lock = CgroupLock::for_use(&cgroup);
        if lock.is_some() {
            return Ok((cgroup, lock));
        }
        if start.elapsed() > LOCK_TIMEOUT {
            tracing::warn!(
                group = name,
                "cannot lock the agent's control group; if launches fail because it is missing, restart this agent"
            );
            return Ok((cgroup, None));
        }
        std::thread::sleep(LOCK_INTERVAL);
    }
}

/// Removes the cgroups of agents that are not running, unless they contain processes.
pub(super) fn sweep_unused(root: &Cgroup) {
    for directory in root.directories() {
        for child in child_groups(&directory.path) {
            if let Some(name) = child.file_name().and_then(|name| name.to_str()) {
                remove_if_unused(&root.child(name));
            }
        }
    }
}

fn remove_if_unused(cgroup: &Cgroup) {
    let mut directories = cgroup.directories();
    directories.retain(|directory| directory.path.exists());
    let lock = CgroupLock::take(directories.clone(), FlockArg::LockExclusiveNonblock);
    let has_processes = |directory: &&CgroupDir| !members(&directory.path, PROCESSES).is_empty();
    if lock.is_none() || directories.iter().any(has_processes) {
        return;
    }
    if let Err(error) = directories
        .into_iter()
        .try_for_each(CgroupDir::remove_empty)
    {
        // A process has joined since.
        tracing::debug!(%error, "cannot remove control group of another agent");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The root cgroup of an agent that uses these controllers of v1.
    fn root(mount: &Path, controllers: &[&str]) -> Cgroup {
        let directory = |controller: &str| {
            let path = mount.join(controller);
            std::fs::create_dir_all(&path).expect("a directory");
            controllers.contains(&controller).then_some(CgroupDir {
                path,
                unified: false,
            })
        };
        Cgroup {
            cpu: directory("cpu"),
            memory: directory("memory"),
            ..Cgroup::default()
        }
    }

    #[test]
    fn a_cgroup_is_swept_only_after_its_agent_whatever_the_isolators() {
        let choices = [&["cpu", "memory"][..], &["memory"]];
        for owner in choices {
            for sweeper in choices {
                let mount = tempfile::tempdir().expect("a directory");
                let memory = mount.path().join("memory/agent");
                let (_, lock) =
                    create_and_lock(&root(mount.path(), owner), "agent").expect("a cgroup");
                sweep_unused(&root(mount.path(), sweeper));
                assert!(memory.exists(), "{owner:?} {sweeper:?}");
                drop(lock);
                sweep_unused(&root(mount.path(), sweeper));
                assert!(!memory.exists(), "{owner:?} {sweeper:?}");
            }
        }
    }

    #[test]
    fn an_agent_cannot_take_a_cgroup_in_the_middle_of_a_sweep() {
        let mount = tempfile::tempdir().expect("a directory");
        let root = root(mount.path(), &["cpu", "memory"]);
        let cgroup = root.create_child("agent").expect("a cgroup");
        let sweep_lock = CgroupLock::take(cgroup.directories(), FlockArg::LockExclusiveNonblock);
        std::fs::remove_dir(mount.path().join("cpu/agent")).expect("an empty directory");
        root.create_child("agent").expect("a cgroup");
        assert!(CgroupLock::for_use(&cgroup).is_none());
        drop(sweep_lock);
        assert!(CgroupLock::for_use(&cgroup).is_some());
    }
}
