//! An app as the masters report it, and the selection of one of its tasks.

use std::collections::BTreeMap;

use anyhow::anyhow;
use regency_api::names::{self, NameMatch};
use regency_services::Version;
use regency_services::view::bodies::{AppCondition, AppTask, DeploymentId, TaskFailure};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::task_stats::TaskStats;

/// The part of `AppStatus` that commands read. The whole definition of a newer master may not be valid for this release.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct App {
    pub(super) id: String,
    pub(super) version: Version,
    #[serde(default)]
    version_info: VersionInfo,
    pub(super) instances: usize,
    #[serde(default)]
    pub(super) labels: BTreeMap<String, String>,
    pub(super) canary: Option<CanaryPolicy>,
    #[serde(default)]
    pub(super) every_agent: bool,
    #[serde(default)]
    pub(super) tasks_staged: u32,
    pub(super) tasks_running: u32,
    pub(super) tasks_healthy: u32,
    #[serde(default)]
    pub(super) health_checks: Vec<IgnoredAny>,
    pub(super) autoscale: Option<IgnoredAny>,
    pub(super) deployments: Vec<DeploymentId<'static>>,
    #[serde(default)]
    pub(super) task_stats: TaskStats,
    #[serde(default)]
    pub(super) tasks: Vec<AppTask<'static>>,
    pub(super) last_task_failure: Option<TaskFailure<'static>>,
    /// Empty unless the request embeds it.
    #[serde(default)]
    pub(super) condition: AppCondition<'static>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CanaryPolicy {
    pub(super) promote_after_seconds: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct VersionInfo {
    last_config_change_at: Version,
}

impl App {
    /// The version that introduced its configuration. Scaling keeps that.
    pub(super) fn config(&self) -> Version {
        self.version_info.last_config_change_at
    }

    pub(super) fn version_name(&self) -> String {
        match self.condition.version_number {
            Some(number) => format!("v{number}"),
            None => self.version.to_string(),
        }
    }

    /// Whether it should have instances, and none of its newest version serves.
    pub(super) fn is_down(&self) -> bool {
        self.instances > 0 && self.condition.up_to_date == 0
    }

    pub(super) fn is_failing(&self) -> bool {
        self.condition.status == "failing"
    }

    /// The id of the task whose logs are displayed even if it has ended.
    ///
    /// If the newest version fails to start, this is the task that failed last. Otherwise it is the unfinished task
    /// that started last, and the last failed task is only the fallback.
    pub(super) fn default_task_for_logs(&self) -> Option<&str> {
        let new_version_failures = &self.condition.failures;
        // That list has the newest failure first. `last_task_failure` may be from an older version.
        let last_failure = new_version_failures
            .first()
            .or(self.last_task_failure.as_ref());
        let last_failed_task = last_failure.map(|it| &*it.task_id);
        let new_version_serves = self.condition.up_to_date > 0;
        let fails_to_start =
            !new_version_failures.is_empty() && (self.is_failing() || !new_version_serves);
        if fails_to_start {
            return last_failed_task;
        }
        let unfinished = self.tasks.iter().filter(|it| it.state != "TASK_FINISHED");
        let last_started = unfinished.max_by_key(|it| &it.started_at);
        last_started.map(|it| &*it.id).or(last_failed_task)
    }

    /// The init step or sidecar that made this task fail.
    pub(super) fn failed_member(&self, task: &str) -> Option<&str> {
        let mut failures = self
            .condition
            .failures
            .iter()
            .chain(&self.last_task_failure);
        failures.find(|it| it.task_id == task)?.member()
    }

    /// The task whose id is `name`, or whose UUID begins with `name`.
    pub(super) fn task(&self, name: &str) -> anyhow::Result<&AppTask<'static>> {
        // `match_task` accepts a bare prefix of a UUID only if it has at least four digits, but it accepts a shorter
        // one after the app's id, as in `/web.3f`. The app is known here, so `name` is tried in both forms.
        let name_with_app_id = format!("{}.{name}", self.id);
        let tasks = names::resolve(&self.tasks, |task| {
            // `NameMatch::Name` means that `name` is that of the app, which selects no particular task.
            let id_match =
                names::match_task(name, &task.id).filter(|kind| *kind != NameMatch::Name);
            id_match.or_else(|| names::match_task(&name_with_app_id, &task.id))
        });
        // An empty `name`, or one such as `web.`, has no digit of a UUID and matches every task. It is refused even if
        // the app has only one task.
        let has_uuid_digits = !name_with_app_id.ends_with('.');
        match tasks[..] {
            [task] if has_uuid_digits => Ok(task),
            _ => Err(anyhow!(
                "'{name}' is not one instance of {0}; see 'regency service status {0}'",
                self.id
            )),
        }
    }
}
