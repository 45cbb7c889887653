//! An app as the masters report it, and the selection of one of its tasks.

use std::collections::BTreeMap;

use anyhow::anyhow;
use regency_api::names::{self, NameMatch};
use regency_services::Version;
use regency_services::view::bodies::{AppCondition, AppTask, DeploymentId, TaskFailure};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::task_stats::TaskStats;
use crate::commands::terminal::shows_short_ids;

/// The part of `AppStatus` that commands read. The whole definition of a newer master may not be valid for this release.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct App {
    pub(super) id: String,
    pub(super) version: Version,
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
    /// Empty from masters of earlier releases.
    #[serde(default)]
    pub(super) condition: AppCondition<'static>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CanaryPolicy {
    pub(super) promote_after_seconds: Option<u32>,
}

impl App {
    pub(super) fn version_name(&self) -> String {
        match self.condition.version_number {
            Some(number) if shows_short_ids() => format!("v{number}"),
            _ => self.version.to_string(),
        }
    }

    pub(super) fn is_failing(&self) -> bool {
        self.condition.status == "failing"
    }

    /// The id of the task that failed last if the newest version fails to start, or else of the one that started last.
    pub(super) fn default_task_for_logs(&self) -> Option<&str> {
        let failed = self
            .condition
            .failures
            .first()
            .or(self.last_task_failure.as_ref());
        let is_broken = !self.condition.failures.is_empty()
            && (self.is_failing() || self.condition.up_to_date == 0);
        let newest = if is_broken {
            None
        } else {
            let unfinished = self.tasks.iter().filter(|it| it.state != "TASK_FINISHED");
            unfinished.max_by_key(|it| &it.started_at).map(|it| &it.id)
        };
        newest.or(failed.map(|it| &it.task_id)).map(AsRef::as_ref)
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
        // A bare prefix of a UUID needs four digits. Qualified by the app's id, it may be shorter.
        let qualified = format!("{}.{name}", self.id);
        let tasks = names::resolve(&self.tasks, |task| {
            let id_match =
                names::match_task(name, &task.id).filter(|kind| *kind != NameMatch::Name);
            id_match.or_else(|| names::match_task(&qualified, &task.id))
        });
        match tasks[..] {
            // A final dot means that no digits were given.
            [task] if !qualified.ends_with('.') => Ok(task),
            _ => Err(anyhow!(
                "'{name}' is not one instance of {0}; see 'regency service status {0}'",
                self.id
            )),
        }
    }
}
