//! CPU, memory and GPU options of `docker create` and `docker update`.
//!
//! A *request* is the amount among a task's resources, and a *limit* is the most that it may use. A request of 0.5 CPUs
//! with a limit of 2 becomes `--cpu-shares=512 --cpu-quota=200000`. *Parameters* are the task's own options for Docker.

use regency_resources::Milli;
use regency_wire::{resources, v1};

use super::ContainerSettings;
use super::parameters::Parameters;
use crate::containerizer::isolation::{Limit, ResourceLimits, oom_score};

/// CPU shares of one CPU (Mesos), and the minimum that Linux accepts.
const SHARES_PER_CPU: u64 = 1024;
const SHARES_MIN: u64 = 2;
/// CFS quota of one CPU in microseconds, and the minimum that Linux accepts.
const QUOTA_PER_CPU_US: u64 = 100_000;
const QUOTA_MIN_US: u64 = 1_000;
/// The least memory of a container (Mesos).
const MEMORY_MIN_BYTES: u64 = 32 << 20;
const BYTES_PER_MB: u64 = 1 << 20;

/// Options by which a container gets GPUs, with Docker's own choice of them or by name.
const GPU_OPTIONS: [&str; 3] = ["gpus", "runtime", "device"];

/// Facts of the host, and flags, that affect the limits.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LimitRules {
    /// Memory of the machine.
    pub(crate) memory_bytes: u64,
    /// Whether the requested cpus are also the limit.
    pub(crate) is_cpu_limited: bool,
    /// Whether swap counts toward the memory limit. Otherwise Docker allows as much swap as memory.
    pub(crate) is_swap_limited: bool,
}

/// The CPU, memory and GPU options of `docker create` for a task or an executor.
pub(super) fn task_options(
    task: &v1::TaskInfo,
    settings: &ContainerSettings,
    parameters: &Parameters,
) -> anyhow::Result<Vec<String>> {
    let allocated = resources::from_wire(&task.resources)?;
    let gpus = gpu_option(
        task,
        allocated.resources.scalar("gpus"),
        settings,
        parameters,
    )?;
    let task_limits = ResourceLimits::new(&allocated.resources, &task.limits)?;
    // An executor also needs room for its tasks, so its settings have limits that replace those of its own resources.
    let limits = settings.resource_limits.unwrap_or(task_limits);
    let rules = settings.limits;
    let quota_us = cpu_quota_us(&limits, rules).and_then(|it| adapt_quota(it, parameters));
    let mut options = cpu_options(limits.cpus.request, quota_us);
    options.extend(memory_options(&limits, rules, parameters));
    options.extend(gpus);
    Ok(options)
}

/// The option for the devices that the agent has assigned. Where it assigns none, a task with `gpus` must name its own.
fn gpu_option(
    task: &v1::TaskInfo,
    gpus: Milli,
    settings: &ContainerSettings,
    parameters: &Parameters,
) -> anyhow::Result<Option<String>> {
    if let Some(devices) = &settings.gpus {
        return match parameters.value("gpus") {
            None => Ok(devices.docker_option()),
            Some(value) => Err(anyhow::anyhow!(
                "'container.docker.parameters': 'gpus' is '{value}', but this agent assigns the devices itself \
                 (--nvidia-gpu-devices); ask only for the resource 'gpus'"
            )),
        };
    }
    let docker = task.container.as_ref().and_then(|it| it.docker.as_ref());
    let has_devices = docker.is_some_and(|it| it.privileged())
        || GPU_OPTIONS
            .iter()
            .any(|key| parameters.value(key).is_some());
    if gpus > Milli(0) && !has_devices {
        return Err(anyhow::anyhow!(
            "the task asks for {} of 'gpus', and this agent assigns no devices to containers; name them with the parameter \
             'gpus' of a container of the type DOCKER, or start the agent with --nvidia-gpu-devices",
            gpus.to_f64()
        ));
    }
    Ok(None)
}

/// The options of `docker update`. `current_memory_bytes` is the container's limit, or 0 for none. That limit is only
/// raised, since lowering it could cause an OOM kill.
pub(in crate::containerizer::docker) fn update(
    limits: &ResourceLimits,
    rules: LimitRules,
    current_memory_bytes: u64,
) -> Vec<String> {
    let mut options = cpu_options(limits.cpus.request, cpu_quota_us(limits, rules));
    if let Limit::Finite(maximum) = limits.mem.effective_limit()
        && let maximum = scale(maximum, BYTES_PER_MB)
        && current_memory_bytes != 0
        && current_memory_bytes < maximum
    {
        let with_swap = if rules.is_swap_limited {
            maximum
        } else {
            // `--memory-swap` is memory plus swap, so this is Docker's default.
            2 * maximum
        };
        options.extend([
            format!("--memory={maximum}"),
            format!("--memory-swap={with_swap}"),
        ]);
    }
    options
}

fn cpu_options(request: Milli, quota_us: Option<u64>) -> Vec<String> {
    let mut options = Vec::new();
    if request > Milli(0) {
        let shares = scale(request, SHARES_PER_CPU).max(SHARES_MIN);
        options.push(format!("--cpu-shares={shares}"));
    }
    options.extend(quota_us.map(|quota| format!("--cpu-quota={quota}")));
    options
}

/// The CFS quota for the default period; `None` for no limit.
fn cpu_quota_us(limits: &ResourceLimits, rules: LimitRules) -> Option<u64> {
    let cpus = limits.cpus;
    let maximum = match cpus.limit {
        Some(Limit::Finite(maximum)) => maximum,
        None if rules.is_cpu_limited && cpus.request > Milli(0) => cpus.request,
        Some(Limit::Infinite) | None => return None,
    };
    Some(scale(maximum, QUOTA_PER_CPU_US).max(QUOTA_MIN_US))
}

/// Adapts a quota to the task's parameters: with `cpu-period=50000`, half the default, 200000 becomes 100000.
fn adapt_quota(quota_us: u64, parameters: &Parameters) -> Option<u64> {
    if parameters.value("cpus").is_some() {
        // `--cpus` is another way to set the quota, and Docker refuses both together.
        return None;
    }
    let Some(Ok(period @ 1..)) = parameters.value("cpu-period").map(str::parse::<u64>) else {
        // A period that is not a number is left for Docker to refuse; 0 selects the default.
        return Some(quota_us);
    };
    Some((quota_us.saturating_mul(period) / QUOTA_PER_CPU_US).max(QUOTA_MIN_US))
}

fn memory_options(
    limits: &ResourceLimits,
    rules: LimitRules,
    parameters: &Parameters,
) -> Vec<String> {
    let mut options = Vec::new();
    let mem = limits.mem;
    let bytes = |amount| scale(amount, BYTES_PER_MB).max(MEMORY_MIN_BYTES);
    let request = (mem.request > Milli(0)).then(|| bytes(mem.request));
    let maximum = match mem.limit {
        None => request,
        Some(Limit::Finite(limit)) => Some(bytes(limit)),
        Some(Limit::Infinite) => None,
    };
    if mem.limit.is_some()
        && let Some(request) = request
    {
        options.push(format!("--memory-reservation={request}"));
    }
    if let Some(maximum) = maximum {
        options.push(format!("--memory={maximum}"));
        if rules.is_swap_limited {
            // `--memory-swap` is memory plus swap. To allow no swap, it follows the memory that the task sets itself.
            options.push(match parameters.value("memory") {
                Some(memory) => format!("--memory-swap={memory}"),
                None => format!("--memory-swap={maximum}"),
            });
        }
    }
    // A container that may use more than it requested is OOM-killed first.
    if let Some(request) = request
        && maximum.is_none_or(|maximum| request < maximum)
    {
        let score = oom_score(request, rules.memory_bytes);
        options.push(format!("--oom-score-adj={score}"));
    }
    options
}

/// Multiplies an amount by `unit`, and rounds down: 0.5 CPUs at 1024 shares each are 512.
fn scale(amount: Milli, unit: u64) -> u64 {
    let whole = i128::from(amount.0) * i128::from(unit) / 1000;
    u64::try_from(whole).unwrap_or(0)
}
