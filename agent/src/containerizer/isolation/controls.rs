//! Setting of cgroup limits and reading of cgroup usage, for both v1 and v2.
//!
//! A `Cgroup` has a directory for each controller; one that is `unified` belongs to v2. The CPU *weight* is a cgroup's
//! share under contention, and the *quota* is a hard limit of its CPU time.

use regency_resources::Milli;
use regency_wire::v1::ResourceStatistics;

use super::cgroups::{Cgroup, CgroupDir};
use super::limits::{Limit, ResourceLimits, memory_limit_bytes};
use super::{Grant, cgroup_v1, cgroup_v2};
use crate::os::cgroup::{child_groups, members};

/// The flags that affect cgroup limits.
#[derive(Debug, Clone, Copy)]
pub(super) struct LimitPolicy {
    /// CPU time is limited even for tasks that set no limit.
    pub(super) caps_cpu_at_request: bool,
    /// Swap counts toward the memory limit.
    pub(super) includes_swap: bool,
    /// Processes and threads of a container; `None` without a limit.
    pub(super) pids_max: Option<u64>,
}

/// Sets the limits of a new cgroup.
///
/// # Errors
/// If a control file cannot be written.
pub(super) fn set_initial_limits(
    cgroup: &Cgroup,
    limits: &ResourceLimits,
    policy: LimitPolicy,
) -> anyhow::Result<()> {
    if let Some(group) = &cgroup.cpu {
        set_cpu_weight(group, limits.weight)?;
        // A new cgroup is unlimited already.
        if let Some(quota @ Limit::Finite(_)) = quota(limits, policy) {
            limit_cpus(group, quota)?;
        }
    }
    if let Some(group) = &cgroup.memory {
        let is_raised = false;
        set_memory(group, limits, is_raised, policy)?;
    }
    if let (Some(group), Some(maximum)) = (&cgroup.pids, policy.pids_max) {
        group.write("pids.max", maximum)?;
    }
    Ok(())
}

/// Sets up the cgroup of a task in a pod. Unless the task has its own limits, it gets only a CPU weight.
///
/// # Errors
/// If a control file cannot be written.
pub(super) fn set_pod_task_limits(
    cgroup: &Cgroup,
    grant: &Grant,
    policy: LimitPolicy,
) -> anyhow::Result<()> {
    if grant.has_own_limits {
        return set_initial_limits(cgroup, &grant.resource_limits, policy);
    }
    match &cgroup.cpu {
        Some(group) => set_cpu_weight(group, grant.resource_limits.weight),
        None => Ok(()),
    }
}

/// Updates the limits of a running container. The CPU limit is raised and lowered. The memory limit is only raised,
/// since lowering it could cause an OOM kill.
///
/// # Errors
/// If a control file cannot be written.
pub(super) fn update_limits(
    cgroup: &Cgroup,
    limits: &ResourceLimits,
    policy: LimitPolicy,
) -> anyhow::Result<()> {
    if let Some(group) = &cgroup.cpu {
        set_cpu_weight(group, limits.weight)?;
        match quota(limits, policy) {
            Some(quota) => limit_cpus(group, quota)?,
            // A quota that no longer applies is lifted: the task that set it may have ended.
            None if has_quota(group) => limit_cpus(group, Limit::Infinite)?,
            None => {}
        }
    }
    let Some(group) = &cgroup.memory else {
        return Ok(());
    };
    let current_limit = if group.unified {
        cgroup_v2::memory_limit(group)
    } else {
        cgroup_v1::memory_limit(group)
    };
    let maximum = match limits.mem.effective_limit() {
        Limit::Finite(maximum) => memory_limit_bytes(maximum),
        Limit::Infinite => u64::MAX,
    };
    // An unreadable limit is written anyway, so that the write reports the cause.
    let is_raised = current_limit.is_none_or(|current_limit| maximum > current_limit);
    if is_raised {
        set_memory(group, limits, is_raised, policy)
    } else {
        Ok(())
    }
}

/// The CFS quota in CPUs, if one applies.
fn quota(limits: &ResourceLimits, policy: LimitPolicy) -> Option<Limit> {
    let default_limit = policy
        .caps_cpu_at_request
        .then_some(Limit::Finite(limits.cpus.request));
    limits.cpus.limit.or(default_limit)
}

fn has_quota(group: &CgroupDir) -> bool {
    if group.unified {
        cgroup_v2::has_quota(group)
    } else {
        cgroup_v1::has_quota(group)
    }
}

fn limit_cpus(group: &CgroupDir, quota: Limit) -> anyhow::Result<()> {
    if group.unified {
        cgroup_v2::limit_cpus(group, quota)
    } else {
        cgroup_v1::limit_cpus(group, quota)
    }
}

/// Sets the memory limit. `is_raised` says that it replaces a lower one, which decides the order of the writes in v1.
fn set_memory(
    group: &CgroupDir,
    limits: &ResourceLimits,
    is_raised: bool,
    policy: LimitPolicy,
) -> anyhow::Result<()> {
    let maximum = limits.mem.effective_limit();
    if group.unified {
        cgroup_v2::limit_memory(group, maximum, policy.includes_swap)
    } else {
        cgroup_v1::limit_memory(
            group,
            limits.mem.request,
            maximum,
            is_raised,
            policy.includes_swap,
        )
    }
}

/// Makes memory limits apply to child cgroups too. With v1, kernels before 5.11 need this enabled explicitly.
///
/// # Errors
/// When the setting cannot be written.
pub(super) fn enable_memory_hierarchy(group: &CgroupDir) -> anyhow::Result<()> {
    const HIERARCHY: &str = "memory.use_hierarchy";
    let is_enabled = group.unified || !group.has(HIERARCHY) || group.read(HIERARCHY)?.trim() == "1";
    if is_enabled {
        Ok(())
    } else {
        group.write(HIERARCHY, 1)
    }
}

/// Sets the CPU weight of a cgroup relative to its siblings.
///
/// # Errors
/// If a control file cannot be written.
pub(super) fn set_cpu_weight(group: &CgroupDir, cpus: Milli) -> anyhow::Result<()> {
    if group.unified {
        cgroup_v2::set_weight(group, cgroup_v2::weight_of(cpus))
    } else {
        cgroup_v1::set_weight(group, cgroup_v1::weight_of(cpus))
    }
}

/// Sets the CPU weight of a cgroup to the sum of its children's weights.
///
/// # Errors
/// If a control file cannot be written.
pub(super) fn set_weight_to_sum_of_children(group: &CgroupDir) -> anyhow::Result<()> {
    let children = child_groups(&group.path).into_iter().map(|path| CgroupDir {
        path,
        unified: group.unified,
    });
    if group.unified {
        cgroup_v2::set_weight(
            group,
            children.filter_map(|child| cgroup_v2::weight(&child)).sum(),
        )
    } else {
        cgroup_v1::set_weight(
            group,
            children.filter_map(|child| cgroup_v1::weight(&child)).sum(),
        )
    }
}

/// Returns the usage of a cgroup and its descendants. Unavailable values are omitted.
pub(super) fn usage(cgroup: &Cgroup) -> ResourceStatistics {
    let mut usage = ResourceStatistics::default();
    if let Some(group) = cgroup.directories().first() {
        let processes = members(&group.path, "cgroup.procs").len();
        let threads = if group.unified {
            cgroup_v2::threads(group)
        } else {
            cgroup_v1::threads(group)
        };
        usage.processes = u32::try_from(processes).ok();
        usage.threads = u32::try_from(threads).ok();
    }
    measure(cgroup, &mut usage);
    usage
}

/// Adds the CPU and memory usage of a cgroup to `usage`.
fn measure(cgroup: &Cgroup, usage: &mut ResourceStatistics) {
    match &cgroup.cpu {
        Some(group) if group.unified => cgroup_v2::cpu_usage(group, usage),
        Some(group) => cgroup_v1::cpu_usage(group, cgroup.cpuacct.as_ref(), usage),
        None => {}
    }
    match &cgroup.memory {
        Some(group) if group.unified => cgroup_v2::memory_usage(group, usage),
        Some(group) => cgroup_v1::memory_usage(group, usage),
        None => {}
    }
}

/// The CPU seconds that a cgroup has used, and its current memory in bytes.
pub(super) fn cpu_seconds_and_memory_bytes(cgroup: &Cgroup) -> (f64, u64) {
    let mut usage = ResourceStatistics::default();
    measure(cgroup, &mut usage);
    let times = [usage.cpus_user_time_secs, usage.cpus_system_time_secs];
    let seconds = times.into_iter().flatten().sum();
    (seconds, usage.mem_total_bytes.unwrap_or(0))
}
