//! CPU and memory usage of process trees, read from `/proc`.

use std::collections::BTreeMap;

use regency_agent_core::ProcessRef;
use regency_resources::Resources;
use regency_wire::v1::ResourceStatistics;

use crate::os::process::{Stat, all_pids, stat};

const BYTES_PER_MB: i64 = 1024 * 1024;

/// A snapshot of all processes of the host.
#[derive(Debug, Default)]
pub(super) struct ProcessTree {
    by_pid: BTreeMap<i32, Stat>,
    children: BTreeMap<i32, Vec<i32>>,
}

/// The total usage of a process and its descendants.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Usage {
    pub(super) processes: u32,
    pub(super) threads: u32,
    pub(super) user_seconds: f64,
    pub(super) system_seconds: f64,
    pub(super) rss_bytes: u64,
}

impl Usage {
    /// The sum of two usages.
    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            processes: self.processes + other.processes,
            threads: self.threads + other.threads,
            user_seconds: self.user_seconds + other.user_seconds,
            system_seconds: self.system_seconds + other.system_seconds,
            rss_bytes: self.rss_bytes + other.rss_bytes,
        }
    }
}

impl ProcessTree {
    /// Reads all processes. This takes milliseconds on a busy host, so it must not run in the event loop.
    pub(super) fn read() -> std::io::Result<Self> {
        let mut processes = Vec::new();
        for pid in all_pids()? {
            processes.extend(stat(pid)?.map(|process| (pid, process)));
        }
        Ok(Self::new(processes))
    }

    fn new(processes: impl IntoIterator<Item = (i32, Stat)>) -> Self {
        let mut tree = Self::default();
        for (pid, process) in processes {
            tree.children.entry(process.parent).or_default().push(pid);
            tree.by_pid.insert(pid, process);
        }
        tree
    }

    /// Returns the usage of a process tree; `None` when `root` is gone. Descendants that were reaped outside the tree
    /// no longer count; the shim (the process that supervises a task) reaps all of its descendants.
    pub(super) fn usage(&self, root: ProcessRef) -> Option<Usage> {
        let root_pid = i32::try_from(root.pid).ok()?;
        let is_pid_reused = self.by_pid.get(&root_pid)?.start_ticks != root.start_ticks;
        if is_pid_reused {
            return None;
        }
        let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
        let page_bytes = rustix::param::page_size() as u64;
        let mut usage = Usage::default();
        let mut user_ticks = 0;
        let mut system_ticks = 0;
        let mut rss_pages = 0;
        let mut pending = vec![root_pid];
        while let Some(pid) = pending.pop() {
            if let Some(process) = self.by_pid.get(&pid) {
                usage.processes += 1;
                usage.threads += process.threads;
                user_ticks += process.user_ticks;
                system_ticks += process.system_ticks;
                rss_pages += process.rss_pages;
            }
            pending.extend(self.children.get(&pid).into_iter().flatten());
        }
        usage.user_seconds = user_ticks as f64 / ticks_per_second;
        usage.system_seconds = system_ticks as f64 / ticks_per_second;
        usage.rss_bytes = rss_pages * page_bytes;
        Some(usage)
    }
}

/// The statistics of a container that was given `limits`, under Mesos' names. `usage` is `None` when
/// nothing of it runs.
pub(super) fn statistics(
    usage: Option<Usage>,
    limits: &Resources,
    timestamp: f64,
) -> ResourceStatistics {
    let amount = |name: &str| {
        let names: Vec<&str> = limits.names().collect();
        names.contains(&name).then(|| limits.scalar(name))
    };
    let bytes = |name: &str| {
        let thousandths = amount(name)?.0;
        u64::try_from(i128::from(thousandths) * i128::from(BYTES_PER_MB) / 1000).ok()
    };
    ResourceStatistics {
        timestamp,
        processes: usage.map(|usage| usage.processes),
        threads: usage.map(|usage| usage.threads),
        cpus_user_time_secs: usage.map(|usage| usage.user_seconds),
        cpus_system_time_secs: usage.map(|usage| usage.system_seconds),
        cpus_limit: amount("cpus").map(regency_resources::Milli::to_f64),
        mem_limit_bytes: bytes("mem"),
        mem_rss_bytes: usage.map(|usage| usage.rss_bytes),
        disk_limit_bytes: bytes("disk"),
        ..ResourceStatistics::default()
    }
}

#[cfg(test)]
mod tests {
    use regency_types::BootId;

    use super::*;

    fn process(pid: i32, parent: i32, user_ticks: u64) -> (i32, Stat) {
        let stat = Stat {
            is_zombie: false,
            parent,
            start_ticks: 7,
            user_ticks,
            system_ticks: 1,
            threads: 2,
            rss_pages: 3,
        };
        (pid, stat)
    }

    fn root(pid: u32, start_ticks: u64) -> ProcessRef {
        ProcessRef {
            pid,
            start_ticks,
            boot: BootId(1),
        }
    }

    #[test]
    fn a_tree_is_counted_and_nothing_beside_it() {
        let tree = ProcessTree::new([
            process(1, 0, 1000),
            process(2, 1, 100),
            process(3, 2, 100),
            process(4, 1, 1000),
        ]);
        let usage = tree.usage(root(2, 7)).expect("it is there");
        assert_eq!((usage.processes, usage.threads), (2, 4));
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        assert!((usage.user_seconds - 200.0 / ticks).abs() < 1e-9);
        assert_eq!(usage.rss_bytes, 6 * rustix::param::page_size() as u64);
        assert_eq!(tree.usage(root(2, 8)), None, "another one of that number");
        assert_eq!(tree.usage(root(9, 7)), None);
    }

    #[test]
    fn this_process_uses_memory() {
        let me = std::process::id();
        let start = crate::os::process::start_ticks(me)
            .unwrap()
            .expect("it lives");
        let usage = ProcessTree::read()
            .unwrap()
            .usage(root(me, start))
            .expect("it lives");
        assert!(usage.rss_bytes > 1 << 16 && usage.processes > 0);
    }

    #[test]
    fn limits_are_in_bytes() {
        let limits = regency_resources::parse::resources("cpus:0.5;mem:1.5", "*").expect("good");
        let statistics = statistics(None, &limits, 1.0);
        assert_eq!(statistics.cpus_limit, Some(0.5));
        assert_eq!(statistics.mem_limit_bytes, Some(1024 * 1024 * 3 / 2));
        assert_eq!(
            (statistics.disk_limit_bytes, statistics.processes),
            (None, None)
        );
    }
}
