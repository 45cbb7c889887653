//! The response of `/metrics/snapshot`: those of Mesos' metric keys for which this agent can supply a value.

use std::collections::BTreeMap;

use regency_resources::Resources;
use regency_telemetry::SystemStats;
use regency_types::TaskState;

use crate::metrics;
use crate::state::model;
use crate::state::view::View;
use crate::store::work_dir::Paths;

/// Resources that have keys of their own, even if the agent has none of them.
const STANDARD_RESOURCES: [&str; 4] = ["cpus", "gpus", "mem", "disk"];

/// Keys for the number of tasks that are in a state now.
const TASK_GAUGES: [(&str, TaskState); 4] = [
    ("slave/tasks_staging", TaskState::Staging),
    ("slave/tasks_starting", TaskState::Starting),
    ("slave/tasks_running", TaskState::Running),
    ("slave/tasks_killing", TaskState::Killing),
];

/// Keys for the number of tasks that have ended in a state since the agent started.
const TASK_COUNTERS: [(&str, TaskState); 5] = [
    ("slave/tasks_finished", TaskState::Finished),
    ("slave/tasks_failed", TaskState::Failed),
    ("slave/tasks_killed", TaskState::Killed),
    ("slave/tasks_lost", TaskState::Lost),
    ("slave/tasks_gone", TaskState::Gone),
];

/// Mesos keys that are copied from this process' Prometheus metrics, with their names and labels there.
const COPIED_METRICS: [(&str, &str, Series); 15] = [
    (
        "containerizer/fetcher/cache_size_total_bytes",
        metrics::FETCH_CACHE_LIMIT_BYTES,
        UNLABELLED,
    ),
    (
        "containerizer/fetcher/cache_size_used_bytes",
        metrics::FETCH_CACHE_BYTES,
        UNLABELLED,
    ),
    (
        "containerizer/fetcher/task_fetches_succeeded",
        metrics::SANDBOX_FETCHES_TOTAL,
        SUCCEEDED,
    ),
    (
        "containerizer/fetcher/task_fetches_failed",
        metrics::SANDBOX_FETCHES_TOTAL,
        FAILED,
    ),
    (
        "slave/container_launch_errors",
        metrics::LAUNCH_FAILURES_TOTAL,
        UNLABELLED,
    ),
    (
        "slave/executors_terminated",
        metrics::EXECUTORS_ENDED_TOTAL,
        UNLABELLED,
    ),
    (
        "slave/recovery_time_secs",
        metrics::RECOVERY_SECONDS,
        UNLABELLED,
    ),
    (
        "slave/invalid_status_updates",
        metrics::UPDATES_REFUSED_TOTAL,
        UNLABELLED,
    ),
    (
        "slave/valid_framework_messages",
        metrics::FRAMEWORK_MESSAGES_TOTAL,
        SUCCEEDED,
    ),
    (
        "slave/invalid_framework_messages",
        metrics::FRAMEWORK_MESSAGES_TOTAL,
        FAILED,
    ),
    (
        "gc/path_removals_succeeded",
        metrics::SANDBOX_REMOVALS_TOTAL,
        SUCCEEDED,
    ),
    (
        "gc/path_removals_failed",
        metrics::SANDBOX_REMOVALS_TOTAL,
        FAILED,
    ),
    (
        "gc/path_removals_pending",
        metrics::SANDBOXES_KEPT,
        UNLABELLED,
    ),
    (
        "slave/executor_directory_max_allowed_age_secs",
        metrics::SANDBOX_AGE_MAX_SECONDS,
        UNLABELLED,
    ),
    (
        "slave/valid_status_updates",
        metrics::UPDATES_TOTAL,
        Series::SumOfAll,
    ),
];

/// The series of a metric that a value is taken from.
#[derive(Clone, Copy)]
enum Series {
    WithLabels(&'static str),
    SumOfAll,
}

const UNLABELLED: Series = Series::WithLabels("");
const SUCCEEDED: Series = Series::WithLabels("{result=\"succeeded\"}");
const FAILED: Series = Series::WithLabels("{result=\"failed\"}");

/// Counters of events that cannot happen in this agent; always 0.
const ALWAYS_ZERO: [&str; 7] = [
    // This agent never looks for lower-priority tasks to preempt.
    "slave/executors_preempted",
    // An agent that cannot read what it wrote does not start.
    "slave/recovery_errors",
    // There are no images, and so no root file systems of containers.
    "containerizer/mesos/provisioner/bind/remove_rootfs_errors",
    "containerizer/mesos/provisioner/remove_container_errors",
    // There are no resource providers.
    "resource_provider_manager/events/disconnect",
    "resource_provider_manager/events/subscribe",
    "resource_provider_manager/subscribed",
];

/// All keys with their values. `prometheus_text` has the metrics of this process.
pub(super) fn snapshot(
    view: &View,
    paths: &Paths,
    total: &Resources,
    uptime_seconds: f64,
    prometheus_text: &str,
) -> BTreeMap<String, f64> {
    let mut keys = BTreeMap::new();
    let mut set = |key: &str, value: f64| keys.insert(key.to_owned(), value);
    set(
        "slave/registered",
        f64::from(u8::from(view.attached_to.is_some())),
    );
    set("slave/uptime_secs", uptime_seconds);

    let frameworks = model::frameworks(view, paths);
    let active = frameworks
        .values()
        .filter(|framework| !framework.executors.is_empty());
    set("slave/frameworks_active", active.count() as f64);
    let states = model::count_states(view);
    for (key, state) in TASK_GAUGES {
        set(key, states.get(&state).copied().unwrap_or(0) as f64);
    }

    let mut used = Resources::empty();
    for executor in frameworks
        .values()
        .flat_map(|framework| &framework.executors)
    {
        used += &executor.allocated();
    }
    let executors = count_executors(view);
    set("slave/executors_running", executors.running as f64);
    set("slave/executors_registering", executors.registering as f64);
    set("slave/executors_terminating", executors.terminating as f64);

    for key in ALWAYS_ZERO {
        set(key, 0.0);
    }
    keys.extend(copied_from_prometheus(prometheus_text));
    keys.extend(resource_metrics(total, &used));
    // Host statistics that cannot be read are omitted.
    if let Ok(machine) = SystemStats::measure() {
        keys.extend(machine.mesos_metrics());
    }
    keys
}

fn copied_from_prometheus(prometheus_text: &str) -> BTreeMap<String, f64> {
    let mut keys = BTreeMap::new();
    for (key, state) in TASK_COUNTERS {
        let labels = format!("{{{}=\"{}\"}}", metrics::STATE, state.name());
        let value = metric_value(prometheus_text, metrics::UPDATES_TOTAL, &labels);
        keys.insert(key.to_owned(), value);
    }
    for (key, name, series) in COPIED_METRICS {
        let value = match series {
            Series::WithLabels(labels) => metric_value(prometheus_text, name, labels),
            Series::SumOfAll => metric_sum(prometheus_text, name),
        };
        keys.insert(key.to_owned(), value);
    }
    keys
}

/// Keys such as `slave/cpus_used` and `slave/mem_revocable_total`. Those in `_percent` are fractions of 1.
fn resource_metrics(total: &Resources, used: &Resources) -> BTreeMap<String, f64> {
    let mut keys = BTreeMap::new();
    for (infix, revocable) in [("", false), ("_revocable", true)] {
        let part =
            |resources: &Resources| resources.filter(|entry| entry.key.revocable == revocable);
        let total = part(total);
        let used = part(used);
        for name in STANDARD_RESOURCES {
            let total = total.scalar(name).to_f64();
            let used = used.scalar(name).to_f64();
            keys.insert(format!("slave/{name}{infix}_total"), total);
            keys.insert(format!("slave/{name}{infix}_used"), used);
            let share = if total > 0.0 { used / total } else { 0.0 };
            keys.insert(format!("slave/{name}{infix}_percent"), share);
        }
    }
    keys
}

struct ExecutorCounts {
    running: usize,
    registering: usize,
    terminating: usize,
}

fn count_executors(view: &View) -> ExecutorCounts {
    // A command task is its own executor, and never registers.
    let commands = view.durable.tasks.values();
    let commands = commands.filter(|task| task.launch.executor.is_none() && task.is_started());
    let mut running = commands.count();
    let mut registering = 0_usize;
    let mut terminating = 0_usize;
    let executors = view.durable.executors.values();
    // An executor counts as registering until it has been handed a task.
    for executor in executors.filter(|executor| executor.is_started()) {
        if executor.ending {
            terminating += 1;
        } else if executor.was_handed_a_task {
            running += 1;
        } else {
            registering += 1;
        }
    }
    ExecutorCounts {
        running,
        registering,
        terminating,
    }
}

/// The value of the series with this name and these labels; 0 if it was not set yet.
fn metric_value(prometheus_text: &str, name: &str, labels: &str) -> f64 {
    let start = format!("{name}{labels} ");
    let mut lines = prometheus_text.lines();
    let value = lines.find_map(|line| line.strip_prefix(start.as_str()));
    value
        .and_then(|value| value.trim().parse().ok())
        .unwrap_or(0.0)
}

/// The sum of all labelled series of a metric.
fn metric_sum(prometheus_text: &str, name: &str) -> f64 {
    let values = prometheus_text.lines().filter_map(|line| {
        let labelled = line.strip_prefix(name)?.strip_prefix('{')?;
        let (_, value) = labelled.rsplit_once("} ")?;
        value.trim().parse::<f64>().ok()
    });
    values.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_metrics_are_found_by_name_and_label() {
        let prometheus_text = "# TYPE a counter\na{state=\"X\"} 3\na{state=\"XY\"} 4\nab 5\n";
        assert!((metric_value(prometheus_text, "a", "{state=\"X\"}") - 3.0).abs() < 1e-9);
        assert!((metric_value(prometheus_text, "ab", "") - 5.0).abs() < 1e-9);
        assert!(metric_value(prometheus_text, "a", "").abs() < 1e-9);
        assert!((metric_sum(prometheus_text, "a") - 7.0).abs() < 1e-9);
    }
}
