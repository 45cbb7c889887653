//! The `taskStats` of an app, and their summary in the progress of a deployment.

use regency_services::view::bodies::RolloutGate;
use serde::Deserialize;

use super::app::App;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct TaskStats {
    with_latest_config: TaskSubset,
    with_outdated_config: TaskSubset,
}

#[derive(Debug, Default, Deserialize)]
struct TaskSubset {
    stats: SubsetStats,
}

#[derive(Debug, Default, Deserialize)]
struct SubsetStats {
    counts: TaskCounts,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct TaskCounts {
    running: usize,
    healthy: usize,
}

/// The progress of an upgrade, such as `2 of 3 healthy, 1 old left`.
pub(super) fn upgrade_progress(app: &App) -> String {
    let latest = &app.task_stats.with_latest_config.stats.counts;
    let n_old = app.task_stats.with_outdated_config.stats.counts.running;
    let new = if app.health_checks.is_empty() {
        format!("{} of {} running", latest.running, app.instances)
    } else {
        format!("{} of {} healthy", latest.healthy, app.instances)
    };
    if app.condition.gate == Some(RolloutGate::CanaryStarting) {
        return format!("its canary starts beside {n_old} old instance(s)");
    }
    match n_old {
        0 => new,
        _ => format!("{new}, {n_old} old left"),
    }
}
