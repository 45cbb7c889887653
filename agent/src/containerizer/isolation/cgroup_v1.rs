//! CPU and memory files of cgroups v1 (Linux, `admin-guide/cgroup-v1`), with the values that Mesos writes to them
//! (mesos, `cgroups/subsystems/{cpu,memory}.cpp`).

use regency_resources::Milli;
use regency_wire::v1::ResourceStatistics;

use super::cgroups::CgroupDir;
use super::limits::{Limit, PERIOD_US, memory_limit_bytes, quota_us};
use crate::os::cgroup::members;

const SHARES: &str = "cpu.shares";
const QUOTA: &str = "cpu.cfs_quota_us";
/// Shares of one processor.
const SHARES_PER_CPU: i64 = 1024;
/// The least that the kernel takes.
const SHARES_MIN: i64 = 2;
const MEMORY: &str = "memory.limit_in_bytes";
/// The limit of memory plus swap; absent on hosts without swap accounting.
const MEMORY_AND_SWAP: &str = "memory.memsw.limit_in_bytes";

/// The `cpu.shares` of this many CPUs.
pub(super) fn weight_of(cpus: Milli) -> i64 {
    cpus.0.saturating_mul(SHARES_PER_CPU) / 1000
}

/// Reads the `cpu.shares` of a cgroup.
pub(super) fn weight(group: &CgroupDir) -> Option<i64> {
    group.read(SHARES).ok()?.trim().parse().ok()
}

/// Sets the `cpu.shares` of a cgroup.
pub(super) fn set_weight(group: &CgroupDir, weight: i64) -> anyhow::Result<()> {
    group.write(SHARES, weight.max(SHARES_MIN))
}

/// Sets the CFS quota.
pub(super) fn limit_cpus(group: &CgroupDir, cpus: Limit) -> anyhow::Result<()> {
    group.write("cpu.cfs_period_us", PERIOD_US)?;
    let quota = quota_us(cpus).map_or("-1".to_owned(), |quota| quota.to_string());
    group.write(QUOTA, quota)
}

/// Whether processor time has a limit.
pub(super) fn has_quota(group: &CgroupDir) -> bool {
    let quota = group.read(QUOTA).ok();
    quota.is_some_and(|quota| quota.trim() != "-1")
}

/// Sets the memory limit. `is_raised` means that it replaces a lower limit.
pub(super) fn limit_memory(
    group: &CgroupDir,
    request: Milli,
    limit: Limit,
    is_raised: bool,
    includes_swap: bool,
) -> anyhow::Result<()> {
    let text = match limit {
        Limit::Finite(limit) => memory_limit_bytes(limit).to_string(),
        Limit::Infinite => "-1".to_owned(),
    };
    group.write("memory.soft_limit_in_bytes", memory_limit_bytes(request))?;
    let limits_swap = includes_swap && group.has(MEMORY_AND_SWAP);
    // The kernel requires memory+swap >= memory at all times, which dictates the order of the writes.
    if limits_swap && is_raised {
        group.write(MEMORY_AND_SWAP, &text)?;
    }
    group.write(MEMORY, &text)?;
    if limits_swap && !is_raised {
        group.write(MEMORY_AND_SWAP, &text)?;
    }
    Ok(())
}

/// The memory limit of a group in bytes.
pub(super) fn memory_limit(group: &CgroupDir) -> Option<u64> {
    group.read(MEMORY).ok()?.trim().parse().ok()
}

/// Adds the CPU usage of a cgroup; `cpuacct` is its directory in that controller.
pub(super) fn cpu_usage(
    group: &CgroupDir,
    cpuacct: Option<&CgroupDir>,
    usage: &mut ResourceStatistics,
) {
    let times = cpuacct.and_then(|group| group.read("cpuacct.stat").ok());
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    let seconds =
        |name: &str| Some(CgroupDir::keyed_value(times.as_deref()?, name)? as f64 / ticks);
    usage.cpus_user_time_secs = seconds("user");
    usage.cpus_system_time_secs = seconds("system");
    let stat = group.read("cpu.stat").unwrap_or_default();
    let count = |name: &str| CgroupDir::keyed_value(&stat, name);
    usage.cpus_nr_periods = count("nr_periods").and_then(|n| u32::try_from(n).ok());
    usage.cpus_nr_throttled = count("nr_throttled").and_then(|n| u32::try_from(n).ok());
    // In nanoseconds.
    usage.cpus_throttled_time_secs = count("throttled_time").map(|time| time as f64 / 1e9);
}

/// Adds the memory usage of a cgroup.
pub(super) fn memory_usage(group: &CgroupDir, usage: &mut ResourceStatistics) {
    let number = |file: &str| group.read(file).ok()?.trim().parse::<u64>().ok();
    let stat = group.read("memory.stat").unwrap_or_default();
    let stat_value = |name: &str| CgroupDir::keyed_value(&stat, name);
    usage.mem_total_bytes = number("memory.usage_in_bytes");
    usage.mem_total_memsw_bytes = number("memory.memsw.usage_in_bytes");
    usage.mem_cache_bytes = stat_value("total_cache");
    usage.mem_file_bytes = usage.mem_cache_bytes;
    usage.mem_rss_bytes = stat_value("total_rss");
    usage.mem_anon_bytes = usage.mem_rss_bytes;
    usage.mem_mapped_file_bytes = stat_value("total_mapped_file");
    usage.mem_swap_bytes = stat_value("total_swap");
    usage.mem_unevictable_bytes = stat_value("total_unevictable");
}

/// The threads in a group.
pub(super) fn threads(group: &CgroupDir) -> usize {
    members(&group.path, "tasks").len()
}
