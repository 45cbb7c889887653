//! CPU and memory files of cgroups v2 (Linux, `admin-guide/cgroup-v2.rst`), with the values that Mesos writes to them
//! (mesos, `cgroups2/controllers`).

use regency_resources::Milli;
use regency_wire::v1::ResourceStatistics;

use super::cgroups::CgroupDir;
use super::limits::{Limit, PERIOD_US, memory_limit_bytes, quota_us};
use crate::os::cgroup::members;

const WEIGHT: &str = "cpu.weight";
const QUOTA: &str = "cpu.max";
/// Weight of one processor.
const WEIGHT_PER_CPU: i64 = 100;
/// The range that the kernel accepts.
const WEIGHT_MIN: i64 = 1;
const WEIGHT_MAX: i64 = 10_000;
const MEMORY: &str = "memory.max";
const SWAP: &str = "memory.swap.max";
/// No limit.
const MAX: &str = "max";

/// The `cpu.weight` of this many CPUs.
pub(super) fn weight_of(cpus: Milli) -> i64 {
    cpus.0.saturating_mul(WEIGHT_PER_CPU) / 1000
}

/// Reads the `cpu.weight` of a cgroup.
pub(super) fn weight(group: &CgroupDir) -> Option<i64> {
    group.read(WEIGHT).ok()?.trim().parse().ok()
}

/// Sets the `cpu.weight` of a cgroup.
pub(super) fn set_weight(group: &CgroupDir, weight: i64) -> anyhow::Result<()> {
    group.write(WEIGHT, weight.clamp(WEIGHT_MIN, WEIGHT_MAX))
}

/// Sets the CFS quota.
pub(super) fn limit_cpus(group: &CgroupDir, cpus: Limit) -> anyhow::Result<()> {
    let quota = quota_us(cpus).map_or(MAX.to_owned(), |quota| quota.to_string());
    group.write(QUOTA, format!("{quota} {PERIOD_US}"))
}

/// Whether processor time has a limit.
pub(super) fn has_quota(group: &CgroupDir) -> bool {
    let quota = group.read(QUOTA).ok();
    quota.is_some_and(|quota| !quota.starts_with(MAX))
}

/// Sets the memory limit. v2 limits swap separately, so with `includes_swap` a limited cgroup gets none.
pub(super) fn limit_memory(
    group: &CgroupDir,
    limit: Limit,
    includes_swap: bool,
) -> anyhow::Result<()> {
    let (memory, swap_max) = match limit {
        Limit::Finite(limit) => (memory_limit_bytes(limit).to_string(), "0"),
        Limit::Infinite => (MAX.to_owned(), MAX),
    };
    group.write(MEMORY, memory)?;
    // The file is absent on hosts without swap accounting.
    if includes_swap && group.has(SWAP) {
        group.write(SWAP, swap_max)?;
    }
    Ok(())
}

/// Makes an OOM kill of one process kill the whole cgroup.
pub(super) fn enable_oom_group(group: &CgroupDir) -> anyhow::Result<()> {
    const OOM_GROUP: &str = "memory.oom.group";
    // Available since Linux 4.19.
    if group.has(OOM_GROUP) {
        group.write(OOM_GROUP, 1)
    } else {
        Ok(())
    }
}

/// The memory limit of a group in bytes.
pub(super) fn memory_limit(group: &CgroupDir) -> Option<u64> {
    let text = group.read(MEMORY).ok()?;
    match text.trim() {
        MAX => Some(u64::MAX),
        bytes => bytes.parse().ok(),
    }
}

/// Adds the CPU usage of a cgroup.
pub(super) fn cpu_usage(group: &CgroupDir, usage: &mut ResourceStatistics) {
    let stat = group.read("cpu.stat").unwrap_or_default();
    let count = |name: &str| CgroupDir::keyed_value(&stat, name);
    let seconds = |name: &str| count(name).map(|micros| micros as f64 / 1e6);
    usage.cpus_user_time_secs = seconds("user_usec");
    usage.cpus_system_time_secs = seconds("system_usec");
    usage.cpus_nr_periods = count("nr_periods").and_then(|n| u32::try_from(n).ok());
    usage.cpus_nr_throttled = count("nr_throttled").and_then(|n| u32::try_from(n).ok());
    usage.cpus_throttled_time_secs = seconds("throttled_usec");
}

/// Adds the memory usage of a cgroup.
pub(super) fn memory_usage(group: &CgroupDir, usage: &mut ResourceStatistics) {
    let number = |file: &str| group.read(file).ok()?.trim().parse::<u64>().ok();
    let stat = group.read("memory.stat").unwrap_or_default();
    let stat_value = |name: &str| CgroupDir::keyed_value(&stat, name);
    usage.mem_total_bytes = number("memory.current");
    usage.mem_swap_bytes = number("memory.swap.current");
    let memory_and_swap = usage.mem_total_bytes.zip(usage.mem_swap_bytes);
    usage.mem_total_memsw_bytes = memory_and_swap.map(|(memory, swap)| memory.saturating_add(swap));
    usage.mem_cache_bytes = stat_value("file");
    usage.mem_file_bytes = usage.mem_cache_bytes;
    usage.mem_rss_bytes = stat_value("anon");
    usage.mem_anon_bytes = usage.mem_rss_bytes;
    usage.mem_mapped_file_bytes = stat_value("file_mapped");
    usage.mem_unevictable_bytes = stat_value("unevictable");
}

/// The threads in a group.
pub(super) fn threads(group: &CgroupDir) -> usize {
    members(&group.path, "cgroup.threads").len()
}
