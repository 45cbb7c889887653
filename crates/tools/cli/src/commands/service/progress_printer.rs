//! The lines that report the progress of a deployment's apps, and the error for an app whose new version cannot start.

use std::collections::BTreeMap;

use anyhow::bail;
use regency_services::app::ROLLBACK_AFTER_LABEL;
use regency_services::view::bodies::{DeploymentResult, DeploymentStatus};

use super::app::App;
use super::standstill::AppStates;
use super::task_stats::upgrade_progress;
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::print_to_stderr;

/// In a step with more apps than this, one line counts them.
const APPS_LISTED_MAX: usize = 20;
/// The masters report what holds up an app as a sentence. For an unhealthy instance it begins with these words.
const HEALTH_CHECK_FAILURE_PREFIX: &str = "its health check fails";

/// The error for a new version whose instances keep failing.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct FailingVersion {
    text: String,
    /// The failed task whose output shows the cause.
    pub(super) task: String,
    /// The init step or sidecar of that task, if it was one of those that failed.
    pub(super) member: Option<String>,
}

/// Prints the lines of progress that have changed since the last poll.
#[derive(Default)]
pub(super) struct ProgressPrinter {
    /// By the id of the app.
    last_lines: BTreeMap<String, String>,
    last_summary: String,
}

impl ProgressPrinter {
    /// Prints the apps of the current step, and stops with an error at the first whose new version cannot start.
    pub(super) fn check_and_print_step(
        &mut self,
        deployment: DeploymentStatus<'_>,
        states: &AppStates,
        own_deployment: &DeploymentResult<'_>,
    ) -> anyhow::Result<()> {
        let step = format!(
            "step {}/{}",
            deployment.current_step, deployment.total_steps
        );
        let n_apps = deployment.current_actions.len();
        let mut n_done = 0;
        for action in deployment.current_actions {
            let id = action.app.into_owned();
            let app = states.apps.get(&id);
            if let Some(app) = app {
                check_not_failing(app, own_deployment)?;
                n_done += usize::from(app.condition.up_to_date == app.instances);
            }
            let wait_reason = states.wait_reasons.get(&id);
            let obstacle = app.and_then(|it| it.condition.obstacle.as_ref());
            let mut line = app.map_or_else(|| "stopping".to_owned(), upgrade_progress);
            if let Some(reason) = wait_reason.or(obstacle) {
                line.push_str(&reason_suffix(&id, reason));
            }
            // With many apps, only some of the waiting ones are printed.
            let is_listed = n_apps <= APPS_LISTED_MAX
                || (wait_reason.is_some() && self.last_lines.len() < APPS_LISTED_MAX);
            let state = without_countdown(&line);
            if is_listed && self.last_lines.get(&id) != Some(&state) {
                print_to_stderr(format!("{step}  {id}: {}", with_cluster_flag(line)))?;
                self.last_lines.insert(id, state);
            }
        }
        let summary = format!("{step}  {n_done} of {n_apps} apps serve");
        if n_apps > APPS_LISTED_MAX && self.last_summary != summary {
            print_to_stderr(&summary)?;
            self.last_summary = summary;
        }
        Ok(())
    }
}

/// The end of the line of an app that waits. For a failing health check it points to the task's logs, because the
/// command of a check writes its output there.
fn reason_suffix(id: &str, reason: &str) -> String {
    if reason.starts_with(HEALTH_CHECK_FAILURE_PREFIX) {
        let name = id.trim_start_matches('/');
        format!("; {reason}; 'regency logs {name}' shows the output")
    } else {
        format!("; {reason}")
    }
}

/// The line without the seconds until the next launch, so that their countdown does not count as progress.
fn without_countdown(line: &str) -> String {
    let (before, after) = line.split_once("next launch in ").unwrap_or((line, ""));
    before.to_owned() + after.trim_start_matches(char::is_numeric)
}

/// Fails once it is clear that the new version of an app cannot start.
fn check_not_failing(app: &App, own_deployment: &DeploymentResult<'_>) -> anyhow::Result<()> {
    let condition = &app.condition;
    if let Some(reason) = &condition.unsupported
        && app.instances > 0
    {
        bail!("{} is stored, but cannot run: {reason}", app.id);
    }
    let Some(newest_failure) = condition.failures.first() else {
        return Ok(());
    };
    // The version of a deployment is a timestamp, and timestamps sort as text.
    let is_since_deployment = newest_failure.timestamp >= Some(own_deployment.version.to_string());
    let cannot_start = is_since_deployment && app.is_failing() && condition.up_to_date == 0;
    if !cannot_start {
        return Ok(());
    }
    let advice = advice_on_failure(app);
    let failure = FailingVersion {
        text: format!(
            "{} keeps failing: {}; {advice}",
            app.id,
            newest_failure.cause()
        ),
        task: newest_failure.task_id.to_string(),
        member: newest_failure.member().map(str::to_owned),
    };
    Err(failure.into())
}

/// The operator's next step for an app whose new version cannot start. It is never a removal, which would destroy
/// the app's volumes.
fn advice_on_failure(app: &App) -> String {
    let id = &app.id;
    let n_serving = app.condition.serving;
    // On masters that name no phase, a failed deployment keeps its lock.
    let correction = match app.condition.phase {
        Some(_) => "correct it and apply it again",
        None => "correct it and apply it with --force",
    };
    let correction_or_rollback =
        format!("{correction}, or undo it with 'regency service rollback {id}'");
    if n_serving == 0 && app.condition.rollback_version.is_none() {
        correction.to_owned()
    } else if n_serving == 0 {
        correction_or_rollback
    } else if app.labels.contains_key(ROLLBACK_AFTER_LABEL) {
        format!("its label asks the masters for a rollback; see 'regency service status {id}'")
    } else {
        format!("{n_serving} old instance(s) still serve; {correction_or_rollback}")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_app_that_is_down_is_offered_a_rollback_if_it_has_an_earlier_version() {
        for (earlier_version, expected) in [
            (None, "correct it and apply it with --force"),
            (
                Some("2026-01-01T00:00:00.000Z"),
                "correct it and apply it with --force, or undo it with 'regency service rollback /db'",
            ),
        ] {
            let app = json!({"id": "/db", "version": "2026-01-02T00:00:00.000Z", "instances": 1,
                "tasksRunning": 0, "tasksHealthy": 0, "deployments": [],
                "condition": {"rollbackVersion": earlier_version}});
            let app: App = serde_json::from_value(app).unwrap();
            assert_eq!(advice_on_failure(&app), expected);
        }
    }

    #[test]
    fn a_failing_check_names_the_command_that_shows_its_output() {
        let suffix = reason_suffix("/shop/db", "its health check fails on a: exit status 1");
        assert!(suffix.ends_with("status 1; 'regency logs shop/db' shows the output"));
        assert_eq!(reason_suffix("/web", "waits for /db"), "; waits for /db");
    }
}
