//! Detection of OOM kills in a container's memory cgroup. As in Mesos, the whole container is killed when the kernel
//! kills one of its processes: the rest of a program is seldom of use.
//!
//! The watch is kept by the shim, the process that supervises the container, because it also runs while the agent is
//! down. A *limitation* is Mesos' report of the limit that a container was killed for.

use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use regency_agent_core::{Limitation, LimitationKind};
use regency_wire::v1;
use rustix::event::{EventfdFlags, eventfd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::output::log_line;
use super::protocol::limit_file::limitation;
use crate::os::process::register;

const MB: f64 = 1024.0 * 1024.0;

/// Time that the kernel may take to choose a victim after a notification.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);
/// Poll interval during that time.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Poll interval where the kernel sends no notifications.
const FALLBACK_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The names of the memory controller's files in one cgroup version.
struct MemoryFiles {
    /// Whether these are the files of cgroups v2.
    is_v2: bool,
    /// The file with the counter `oom_kill`.
    events: &'static str,
    limit: &'static str,
    peak: &'static str,
}

/// See the kernel's `admin-guide/cgroup-v1/memory.rst`.
const V1: MemoryFiles = MemoryFiles {
    is_v2: false,
    events: "memory.oom_control",
    limit: "memory.limit_in_bytes",
    peak: "memory.max_usage_in_bytes",
};

/// See the kernel's `admin-guide/cgroup-v2.rst`.
const V2: MemoryFiles = MemoryFiles {
    is_v2: true,
    events: "memory.events",
    limit: "memory.max",
    peak: "memory.peak",
};

/// The OOM counters of a cgroup and its children, which hold the tasks of a pod.
#[derive(Debug, Clone, Copy)]
struct OomCounts {
    /// The number of OOM events; 0 with cgroups v1, which sends notifications instead.
    ooms: u64,
    /// The number of OOM-killed processes, also those killed because the host was out of memory.
    kills: u64,
    /// The number of descendant cgroups. With v1, their counters vanish when they are removed.
    groups: u64,
}

/// Watches a cgroup for OOM kills.
pub(super) struct OomWatcher {
    group: PathBuf,
    files: MemoryFiles,
    /// The counters when the watch began.
    baseline: OomCounts,
    notifications: Option<AsyncFd<OwnedFd>>,
    /// The time of the last notification.
    notified_at: Option<Instant>,
    /// The limitation that the container is killed for.
    limitation: Option<Limitation>,
}

impl OomWatcher {
    /// Starts watching a cgroup, if there is one. Call it before anything runs in the cgroup.
    pub(super) fn watch(group: Option<&Path>) -> Option<Self> {
        let group = group?.to_owned();
        let files = if group.join(V2.events).exists() {
            V2
        } else {
            V1
        };
        let interest = Interest::READABLE | Interest::PRIORITY;
        let notifications =
            open_notifications(&group, &files).and_then(|fd| register(fd, interest));
        let notifications = notifications.inspect_err(|error| {
            let group = group.display();
            log_line(&format!(
                "cannot watch the memory of {group}, only count: {error}"
            ));
        });
        Some(Self {
            baseline: read_counts(&group, &files),
            notifications: notifications.ok(),
            notified_at: None,
            group,
            files,
            limitation: None,
        })
    }

    /// Completes when a process was killed for the limit; later calls never complete. Cancel safe.
    async fn wait_for_oom_kill(&mut self) {
        while self.limitation.is_none() {
            // cgroups v1 notifies before it kills, so poll for the kill.
            let kills_soon = |at: Instant| !self.files.is_v2 && at.elapsed() < KILL_TIMEOUT;
            if self.notified_at.is_some_and(kills_soon) {
                tokio::time::sleep(POLL_INTERVAL).await;
            } else if let Some(notifications) = &self.notifications {
                // `detect_limitation` below reads all pending notifications, so readiness can be cleared here.
                let ready = notifications.readable().await;
                let wait_result = ready.map(|mut guard| guard.clear_ready());
                if wait_result.is_err() {
                    // Fall back to polling.
                    self.notifications = None;
                }
            } else {
                tokio::time::sleep(FALLBACK_POLL_INTERVAL).await;
            }
            if self.detect_limitation().is_some() {
                return;
            }
        }
        std::future::pending().await
    }

    /// Consumes pending notifications, and returns whether a process was killed for this cgroup's limit. A kill because
    /// the host or a parent cgroup is out of memory does not count: other containers may have caused it.
    fn check_for_oom_kill(&mut self) -> bool {
        self.drain_notifications();
        let current = read_counts(&self.group, &self.files);
        let has_new_kill = current.kills > self.baseline.kills;
        if self.files.is_v2 {
            let has_hit_own_limit = current.ooms > self.baseline.ooms;
            return has_hit_own_limit && has_new_kill;
        }
        // Only a notification shows that v1 has hit the limit. If there can be none, every kill counts.
        let has_hit_own_limit = self.notified_at.is_some() || self.notifications.is_none();
        // The child cgroup of the killed task may already be gone, along with its count of kills.
        let is_just_notified = self
            .notified_at
            .is_some_and(|at| at.elapsed() < KILL_TIMEOUT);
        let has_lost_child = is_just_notified && current.groups < self.baseline.groups;
        has_hit_own_limit && (has_new_kill || has_lost_child)
    }

    fn drain_notifications(&mut self) {
        let mut buffer = [0; 4096];
        while let Some(notifications) = &self.notifications
            && let Ok(n) = rustix::io::read(notifications.get_ref(), &mut buffer)
            && n > 0
        {
            self.notified_at = Some(Instant::now());
        }
    }

    /// Checks for an OOM kill, and returns its limitation. The first one is kept for all later calls.
    pub(super) fn detect_limitation(&mut self) -> Option<Limitation> {
        if self.limitation.is_none() && self.check_for_oom_kill() {
            // Before the rest is killed: afterwards all statistics are zero.
            self.limitation = Some(self.describe());
        }
        self.limitation.clone()
    }

    /// Builds the limitation, with the message of Mesos.
    fn describe(&self) -> Limitation {
        let (group, requested) = match nearest_limit(&self.group, &self.files) {
            Some((group, limit)) => (group, Some(limit)),
            None => (self.group.as_path(), None),
        };
        let peak = std::fs::read_to_string(group.join(self.files.peak));
        let peak: Option<u64> = peak.ok().and_then(|text| text.trim().parse().ok());
        let mut message = "Memory limit exceeded: ".to_owned();
        if let Some(requested) = requested {
            message += &format!("Requested: {} ", Bytes(requested));
        }
        if let Some(peak) = peak {
            message += &format!("Maximum Used: {}\n", Bytes(peak));
        }
        if let Ok(statistics) = std::fs::read_to_string(group.join("memory.stat")) {
            message += &format!("\nMEMORY STATISTICS: \n{statistics}\n");
        }
        #[allow(clippy::cast_precision_loss, reason = "it is for people")]
        let used_mb = peak.or(requested).unwrap_or(0) as f64 / MB;
        let mem = v1::Resource {
            name: "mem".to_owned(),
            r#type: v1::value::Type::Scalar as i32,
            scalar: Some(v1::value::Scalar { value: used_mb }),
            ..v1::Resource::default()
        };
        limitation(LimitationKind::Memory, message, vec![mem])
    }
}

/// [`OomWatcher::wait_for_oom_kill`]; never completes without a watcher.
pub(super) async fn wait_for_oom_kill(memory: &mut Option<OomWatcher>) {
    match memory {
        Some(memory) => memory.wait_for_oom_kill().await,
        None => std::future::pending().await,
    }
}

/// The nearest cgroup with a memory limit, among `group` and its ancestors, and that limit.
fn nearest_limit<'a>(group: &'a Path, files: &MemoryFiles) -> Option<(&'a Path, u64)> {
    /// Without a limit the file has `max` (v2), or a number near 2^63 (v1).
    const UNLIMITED_BYTES_MIN: u64 = 1 << 62;
    for ancestor in group.ancestors() {
        let text = std::fs::read_to_string(ancestor.join(files.limit)).ok()?;
        if let Ok(limit) = text.trim().parse::<u64>()
            && limit < UNLIMITED_BYTES_MIN
        {
            return Some((ancestor, limit));
        }
    }
    None
}

/// A descriptor that becomes readable when something is killed, and maybe at other times.
fn open_notifications(group: &Path, files: &MemoryFiles) -> io::Result<OwnedFd> {
    let source = group.join(files.events);
    if files.is_v2 {
        // A change of the file wakes poll(2) ("Core Interface Files" in `cgroup-v2.rst`). inotify would use one of the
        // few instances that a user may have.
        return Ok(File::open(source)?.into());
    }
    let notifications = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
    let source = File::open(source)?;
    let mut control = File::options()
        .write(true)
        .open(group.join("cgroup.event_control"))?;
    let registration = format!("{} {}", notifications.as_raw_fd(), source.as_raw_fd());
    control.write_all(registration.as_bytes())?;
    Ok(notifications)
}

fn read_counts(group: &Path, files: &MemoryFiles) -> OomCounts {
    let events = std::fs::read_to_string(group.join(files.events)).unwrap_or_default();
    let event = |name: &str| -> u64 {
        let mut lines = events.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        // Older kernels lack some counters.
        value
            .and_then(|value| value.trim().parse().ok())
            .unwrap_or(0)
    };
    let mut total = OomCounts {
        ooms: event("oom"),
        kills: event("oom_kill"),
        groups: 0,
    };
    if files.is_v2 {
        // The counters of v2 already include the descendants.
        return total;
    }
    let children = std::fs::read_dir(group).into_iter().flatten().flatten();
    for entry in children.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())) {
        let child_counts = read_counts(&entry.path(), files);
        total.kills += child_counts.kills;
        total.groups += 1 + child_counts.groups;
    }
    total
}

/// A number of bytes, displayed in the largest unit that divides it, as in Mesos.
struct Bytes(u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut number = self.0;
        let mut unit = "B";
        for larger in ["KB", "MB", "GB", "TB"] {
            if number == 0 || !number.is_multiple_of(1024) {
                break;
            }
            (number, unit) = (number / 1024, larger);
        }
        write!(f, "{number}{unit}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(files: &[(&str, &str)]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).expect("a writable disk");
        }
        folder
    }

    #[tokio::test]
    async fn an_oom_kill_is_detected_and_reported_with_the_message_of_mesos() {
        let before = "low 0\nhigh 0\nmax 9\noom 1\noom_kill 1\noom_group_kill 0\n";
        let folder = group(&[
            ("memory.events", before),
            ("memory.max", "33554432\n"),
            ("memory.peak", "33550336\n"),
            ("memory.stat", "anon 1\nfile 2\n"),
        ]);
        let mut memory = OomWatcher::watch(Some(folder.path())).expect("a group");
        assert_eq!(memory.detect_limitation(), None, "that was before");
        let events = folder.path().join("memory.events");
        let elsewhere = before.replace("oom_kill 1", "oom_kill 2");
        std::fs::write(&events, &elsewhere).expect("a writable disk");
        assert_eq!(
            memory.detect_limitation(),
            None,
            "the machine had no memory left"
        );
        let here = elsewhere.replace("oom 1", "oom 2");
        std::fs::write(&events, here).expect("a writable disk");
        memory.wait_for_oom_kill().await;
        let found = memory.detect_limitation().expect("a limit");
        assert_eq!(found.kind, LimitationKind::Memory);
        let expect = "Memory limit exceeded: Requested: 32MB Maximum Used: 32764KB\n\n\
                      MEMORY STATISTICS: \nanon 1\nfile 2\n\n";
        assert_eq!(found.message, expect);
        assert!(!found.resources.is_empty());
    }

    #[tokio::test]
    async fn the_limit_may_be_that_of_a_group_around() {
        let outer = group(&[
            ("memory.limit_in_bytes", "1073741824\n"),
            ("memory.max_usage_in_bytes", "1073741825\n"),
        ]);
        let inner = outer.path().join("one");
        std::fs::create_dir(&inner).expect("a folder");
        let write = |name: &str, text: &str| {
            std::fs::write(inner.join(name), text).expect("a writable disk");
        };
        write("memory.limit_in_bytes", "9223372036854771712\n");
        write("memory.oom_control", "oom_kill_disable 0\noom_kill 0\n");
        // No kernel gives notice here, so it is found by the count.
        let mut memory = OomWatcher::watch(Some(&inner)).expect("a group");
        assert_eq!(memory.detect_limitation(), None);
        // It counts for the whole pod.
        std::fs::create_dir(inner.join("task")).expect("a folder");
        write(
            "task/memory.oom_control",
            "oom_kill_disable 0\noom_kill 1\n",
        );
        let found = memory.detect_limitation().expect("a limit").message;
        let expect = "Memory limit exceeded: Requested: 1GB Maximum Used: 1073741825B\n";
        assert_eq!(found, expect);
    }

    #[test]
    fn without_a_group_nothing_is_watched() {
        assert!(OomWatcher::watch(None).is_none());
    }
}
