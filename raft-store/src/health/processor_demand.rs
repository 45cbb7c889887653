//! The kernel's account of the time in which the replication thread ran or wanted to run.
//!
//! A clock cannot tell a starved thread from a paused process. These counters grow only for the former. They are
//! described in the kernel's `Documentation/`: `scheduler/sched-stats.rst`, `scheduler/sched-bwc.rst`,
//! `admin-guide/cgroup-v2.rst` and `filesystems/proc.rst`. A counter that the system lacks gives no evidence.
//!
//! *Runnable* time is what a thread spent on a processor or in a run queue. The cgroup's CPU limit causes
//! *throttled* time, and the hypervisor *stolen* time.

use std::collections::HashMap;
use std::fs::read_to_string;
use std::path::PathBuf;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

/// The counters of the machine and the cgroup cost more to read, so a thread that is not late reads them only this often.
const BASELINE_INTERVAL: Duration = Duration::from_secs(1);
/// The unit of `/proc/stat`: `USER_HZ` is 100 on the supported architectures (proc_stat(5)).
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// The previous readings of the counters.
pub(crate) struct ProcessorDemand {
    cpu_stat: Option<PathBuf>,
    /// The last reading for each thread: the calling task moves between the workers of its runtime.
    runnable: HashMap<ThreadId, Duration>,
    /// The time of the last reading of throttled and stolen time, and their sum.
    throttled_and_stolen: Option<(Instant, Duration)>,
}

impl ProcessorDemand {
    pub(crate) fn new() -> Self {
        let cgroups = read_to_string("/proc/self/cgroup").ok();
        Self {
            cpu_stat: cgroups.as_deref().and_then(cpu_stat_path),
            runnable: HashMap::new(),
            throttled_and_stolen: None,
        }
    }

    /// Returns for how long the calling thread ran or was kept from running since the previous readings.
    /// `is_late` says that it has just woken up from a sleep later than is tolerated.
    pub(crate) fn sample(&mut self, is_late: bool) -> Duration {
        if regency_runtime::simulated() {
            return Duration::ZERO;
        }
        let is_due = self
            .throttled_and_stolen
            .is_none_or(|(at, _)| at.elapsed() >= BASELINE_INTERVAL);
        let throttled_and_stolen = if is_late || is_due {
            self.sample_throttled_and_stolen()
        } else {
            None
        };
        // The two times can overlap, so the larger one counts, not their sum.
        self.sample_runnable()
            .max(throttled_and_stolen)
            .unwrap_or_default()
    }

    /// Returns the growth of the calling thread's runnable time since its previous reading.
    fn sample_runnable(&mut self) -> Option<Duration> {
        let total = runnable_time(&read_to_string("/proc/thread-self/schedstat").ok()?)?;
        let before = self.runnable.insert(std::thread::current().id(), total)?;
        total.checked_sub(before)
    }

    /// Returns the growth of the throttled and stolen time since the previous reading.
    fn sample_throttled_and_stolen(&mut self) -> Option<Duration> {
        let cpu_stat = self
            .cpu_stat
            .as_ref()
            .and_then(|path| read_to_string(path).ok());
        let throttled = cpu_stat.as_deref().and_then(throttled_time);
        let stolen = read_to_string("/proc/stat")
            .ok()
            .as_deref()
            .and_then(stolen_time);
        let total = throttled.unwrap_or_default() + stolen.unwrap_or_default();
        let (_, before) = self.throttled_and_stolen.replace((Instant::now(), total))?;
        total.checked_sub(before)
    }
}

/// Finds this process's `cpu.stat`, with cgroups v1 or v2 at their usual mount points.
fn cpu_stat_path(cgroups: &str) -> Option<PathBuf> {
    // Each line is `ID:CONTROLLERS:PATH`. With v1 the controllers include `cpu`; with v2 that field is empty.
    ["cpu", ""].into_iter().find_map(|controller| {
        cgroups.lines().find_map(|line| {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            let is_match = controllers.split(',').any(|name| name == controller);
            is_match.then(|| format!("/sys/fs/cgroup/{controller}{group}/cpu.stat").into())
        })
    })
}

/// The time on a processor plus the time in a run queue.
fn runnable_time(schedstat: &str) -> Option<Duration> {
    let fields = schedstat.split_whitespace().take(2);
    fields
        .map(|ns| ns.parse().ok().map(Duration::from_nanos))
        .sum()
}

fn throttled_time(cpu_stat: &str) -> Option<Duration> {
    cpu_stat
        .lines()
        .find_map(|line| match line.split_once(' ')? {
            ("throttled_usec", us) => us.parse().ok().map(Duration::from_micros),
            ("throttled_time", ns) => ns.parse().ok().map(Duration::from_nanos),
            _ => None,
        })
}

/// The mean time that the hypervisor took from a processor.
fn stolen_time(stat: &str) -> Option<Duration> {
    // The first line has the sums, of which the eighth is the stolen time. One line per processor follows.
    let mut lines = stat.lines().take_while(|line| line.starts_with("cpu"));
    let ticks: u64 = lines.next()?.split_whitespace().nth(8)?.parse().ok()?;
    let mean = ticks.checked_div(lines.count() as u64)?;
    CLOCK_TICK.checked_mul(u32::try_from(mean).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_counter_is_read_in_its_unit() {
        let times = [
            runnable_time("10000000 20000000 7\n"),
            throttled_time("usage_usec 5\nthrottled_usec 30000\n"),
            throttled_time("nr_periods 5\nthrottled_time 30000000\n"),
            stolen_time("cpu  1 1 1 1 1 1 1 6 0 0\ncpu0 1\ncpu1 1\nintr 9\n"),
        ];
        assert_eq!(times, [Some(Duration::from_millis(30)); 4]);
        assert_eq!(throttled_time("usage_usec 5\n"), None);
        assert_eq!(stolen_time(""), None);
    }

    #[test]
    fn the_cgroup_is_found_in_both_versions() {
        for (cgroups, expected) in [
            ("0::/a.service\n", "/sys/fs/cgroup/a.service/cpu.stat"),
            (
                "3:cpuset:/\n2:cpu,cpuacct:/a\n0::/b\n",
                "/sys/fs/cgroup/cpu/a/cpu.stat",
            ),
        ] {
            assert_eq!(cpu_stat_path(cgroups), Some(expected.into()));
        }
    }
}
