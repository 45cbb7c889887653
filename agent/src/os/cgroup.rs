//! Operations on one cgroup directory, v1 or v2: writing its files, listing its children and processes, killing it.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The file that lists the processes of a cgroup.
pub(crate) const PROCESSES: &str = "cgroup.procs";
/// The file that kills a cgroup and its descendants (v2, since Linux 5.14).
const KILL: &str = "cgroup.kill";
/// The file that freezes a cgroup and its descendants (v1).
const FREEZER_STATE: &str = "freezer.state";

/// Writes to a kernel file; never creates it.
pub(crate) fn write(path: &Path, value: &str) -> io::Result<()> {
    let mut file = fs::OpenOptions::new()
        .write(true)
        .truncate(true)
        .open(path)?;
    file.write_all(value.as_bytes())
}

/// The lowest memory limit of this process's cgroup and its ancestors, in bytes; `None` if none can be found.
pub(crate) fn own_memory_limit() -> Option<u64> {
    let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
    memory_limit(Path::new("/sys/fs/cgroup"), &memberships)
}

/// Each line of `memberships` has a number, controllers and a path; that of v2 has no controllers (cgroups(7)). In a
/// container, the root of the mount may be its own cgroup.
fn memory_limit(mount: &Path, memberships: &str) -> Option<u64> {
    let limits = memberships.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            "memory" => (mount.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let read = |group: &Path| {
            fs::read_to_string(root.join(group).join(file))
                .ok()?
                .trim()
                .parse::<u64>()
                .ok()
        };
        Path::new(path.trim_start_matches('/'))
            .ancestors()
            .filter_map(read)
            .min()
    });
    limits.min()
}

/// The direct children of a cgroup.
pub(crate) fn child_groups(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.map(|entry| entry.path()).collect()
}

/// The process or thread ids in `file` of a cgroup and of its descendants.
pub(crate) fn members(path: &Path, file: &str) -> Vec<i32> {
    let text = fs::read_to_string(path.join(file)).unwrap_or_default();
    let mut ids: Vec<i32> = text.lines().filter_map(|line| line.parse().ok()).collect();
    for child in child_groups(path) {
        ids.extend(members(&child, file));
    }
    ids
}

/// Kills all processes in a cgroup and its descendants. Processes forked during this die too, where the kernel supports
/// that.
pub(crate) fn kill_group(path: &Path) {
    if write(&path.join(KILL), "1").is_ok() {
        return;
    }
    let freezer = path.join(FREEZER_STATE);
    // Without a freezer, newly forked processes are killed in a later round.
    let _ = write(&freezer, "FROZEN");
    for pid in members(path, PROCESSES) {
        // A process of another pid namespace is listed as 0, which to kill(2) means our own process group.
        if pid > 0 {
            // It may have exited already.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }
    // Frozen processes handle SIGKILL only when they are thawed.
    let _ = write(&freezer, "THAWED");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_memory_limit_above_a_process_counts() {
        let mount = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("slice/memory.max", "2048\n"),
            ("slice/unit/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "1024\n"),
        ] {
            let file = mount.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, limit).unwrap();
        }
        let limit = |memberships| memory_limit(mount.path(), memberships);
        assert_eq!(limit("0::/slice/unit\n"), Some(2048));
        assert_eq!(limit("4:memory:/docker/1f\n1:cpu:/\n0::/\n"), Some(1024));
        assert_eq!(limit("0::/other\n"), None);
    }
}
