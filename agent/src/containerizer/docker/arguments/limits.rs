//! CPU, memory and GPU options of `docker create` and `docker update`.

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

/// Options by which a container gets GPUs, with Docker's own choice of them or by name.
const GPU_OPTIONS: [&str; 3] = ["gpus", "runtime", "device"];

/// Facts of the host, and flags, that affect the limits.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LimitRules {
    /// Memory of the machine.
    pub(crate) memory_bytes: u64,
    /// Whether the requested cpus are also the limit.
    pub(crate) is_cpu_limited: bool,
    /// Whether swap space counts as memory. Docker gives as much again otherwise.
    pub(crate) is_swap_limited: bool,
}

pub(super) fn task_options(
    task: &v1::TaskInfo,
    given: &ContainerSettings,
    parameters: &Parameters,
) -> Result<Vec<String>, String> {
    let allocated = resources::from_wire(&task.resources).map_err(|error| error.to_string())?;
    let gpus = gpu_option(task, allocated.resources.scalar("gpus"), given, parameters)?;
    let own = ResourceLimits::new(&allocated.resources, &task.limits).map_err(|e| e.to_string())?;
    let options = options(&given.wanted.unwrap_or(own), given.limits);
    let options = options.into_iter();
    Ok(options
        .filter_map(|it| fit(it, parameters))
        .chain(gpus)
        .collect())
}

/// The option for the devices that the agent has assigned. Where it assigns none, a task with `gpus` must name its own.
fn gpu_option(
    task: &v1::TaskInfo,
    gpus: Milli,
    given: &ContainerSettings,
    parameters: &Parameters,
) -> Result<Option<String>, String> {
    if let Some(assigned) = &given.gpus {
        return match parameters.value("gpus") {
            None => Ok(assigned.docker_option()),
            Some(value) => Err(format!(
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
        return Err(format!(
            "the task asks for {} of 'gpus', and this agent assigns no devices to containers; name them with the parameter \
             'gpus' of a container of the type DOCKER, or start the agent with --nvidia-gpu-devices",
            gpus.to_f64()
        ));
    }
    Ok(None)
}

/// Fits an option to parameters that would change its meaning, or that Docker refuses beside it.
fn fit(option: String, parameters: &Parameters) -> Option<String> {
    if option.starts_with("--memory-swap=")
        && let Some(memory) = parameters.value("memory")
    {
        return Some(format!("--memory-swap={memory}"));
    }
    let Some(quota) = option.strip_prefix("--cpu-quota=") else {
        return Some(option);
    };
    if parameters.value("cpus").is_some() {
        return None;
    }
    // What is no number is left for Docker to refuse; 0 is its default.
    let period = parameters.value("cpu-period").map(str::parse::<u64>);
    match (quota.parse::<u64>(), period) {
        (Ok(quota), Some(Ok(period @ 1..))) => {
            let quota = (quota.saturating_mul(period) / QUOTA_PER_CPU_US).max(QUOTA_MIN_US);
            Some(format!("--cpu-quota={quota}"))
        }
        _ => Some(option),
    }
}

/// The options of `docker update` for a container that has a limit of `memory_bytes`, or 0. Memory is only raised: less
/// of it could kill what runs.
pub(in crate::containerizer::docker) fn update(
    wanted: &ResourceLimits,
    rules: LimitRules,
    memory_bytes: u64,
) -> Vec<String> {
    let mut options = options(wanted, rules);
    options.retain(|option| option.starts_with("--cpu-"));
    if let Limit::Of(most) = wanted.mem.most()
        && let most = times(most, 1 << 20)
        && (1..most).contains(&memory_bytes)
    {
        let with_swap = if rules.is_swap_limited {
            most
        } else {
            2 * most
        };
        options.extend([
            format!("--memory={most}"),
            format!("--memory-swap={with_swap}"),
        ]);
    }
    options
}

fn options(wanted: &ResourceLimits, rules: LimitRules) -> Vec<String> {
    let mut options = Vec::new();
    let (cpus, mem) = (wanted.cpus, wanted.mem);
    if cpus.asked > Milli(0) {
        let shares = times(cpus.asked, SHARES_PER_CPU).max(SHARES_MIN);
        options.push(format!("--cpu-shares={shares}"));
    }
    let asked = rules.is_cpu_limited && cpus.asked > Milli(0);
    if let Some(Limit::Of(most)) = cpus.limit.or(asked.then_some(Limit::Of(cpus.asked))) {
        let quota = times(most, QUOTA_PER_CPU_US).max(QUOTA_MIN_US);
        options.push(format!("--cpu-quota={quota}"));
    }
    let memory = |most: u64| {
        let swap = rules
            .is_swap_limited
            .then(|| format!("--memory-swap={most}"));
        std::iter::once(format!("--memory={most}")).chain(swap)
    };
    let bytes = |amount| times(amount, 1 << 20).max(MEMORY_MIN_BYTES);
    let asked = (mem.asked > Milli(0)).then(|| bytes(mem.asked));
    match (mem.limit, asked) {
        (None, None) => {}
        (None, Some(asked)) => options.extend(memory(asked)),
        (Some(limit), asked) => {
            let most = match limit {
                Limit::Of(most) => Some(bytes(most)),
                Limit::Infinite => None,
            };
            if let Some(asked) = asked {
                options.push(format!("--memory-reservation={asked}"));
            }
            options.extend(most.into_iter().flat_map(memory));
            // A container that may use more than it requested is OOM-killed first.
            if let Some(asked) = asked
                && most.is_none_or(|most| asked < most)
            {
                let score = oom_score(asked, rules.memory_bytes);
                options.push(format!("--oom-score-adj={score}"));
            }
        }
    }
    options
}

/// An amount in a smaller unit.
fn times(amount: Milli, unit: u64) -> u64 {
    let whole = i128::from(amount.0) * i128::from(unit) / 1000;
    u64::try_from(whole).unwrap_or(0)
}
