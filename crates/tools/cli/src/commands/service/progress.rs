//! The progress of a deployment. After a `regency service` command has sent its request, the *change*, it *follows* the
//! deployment: it polls the masters until the deployment ends, and prints a line on standard error whenever an app
//! advances. The command fails early if the new version of an app cannot start.
//!
//! A deployment can stop at a *gate*: a dependency of an app, its `beforeDeploy` job, or its canary. If only the
//! operator can move it on from there, it is at a *standstill*, and the polling ends too.
//!
//! The command's *own deployment* is the one that its change has started. The exception is `promote`, which starts
//! none. Its own deployment is the one that was paused at the canary, and its change is a placeholder that only names
//! the app.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::bail;
use regency_api::short_id;
use regency_services::Action;
use regency_services::app::ROLLBACK_AFTER_LABEL;
use regency_services::view::bodies::{DeploymentAction, DeploymentResult, DeploymentStatus};

use super::api::MarathonClient;
use super::app::App;
use super::deployment_request::DeploymentRequest;
use super::standstill::{AppStates, Standstill};
use super::task_stats::upgrade_progress;
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::print_to_stderr;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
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

/// Waits for `own_deployment`, and then for earlier deployments of the apps that `change` names. Returns the gates at
/// which any of these deployments has stopped.
///
/// For example, if a user applies a file again while its `/web` is still being upgraded, `/web` does not change, but
/// the command waits for that upgrade too.
pub(super) async fn wait_for_completion(
    api: &MarathonClient,
    change: &DeploymentRequest,
    own_deployment: &DeploymentResult<'_>,
) -> anyhow::Result<Standstill> {
    let mut standstill = Standstill::default();
    // Remember the earlier deployments on which the unchanged apps rely. Otherwise one that fails while another is
    // being followed would go unnoticed, because the masters list only running deployments.
    let ids_running_at_start = deployments_of_unchanged_apps(api, change, own_deployment).await?;
    // The masters store no deployment for a request that concerns no app or group.
    if api.has_deployment(&own_deployment.deployment_id).await? {
        standstill = follow(api, &own_deployment.deployment_id, change, own_deployment).await?;
    }
    // Follow the earlier deployments that are still running, one after the other.
    let mut followed = vec![own_deployment.deployment_id.to_string()];
    while let Some(earlier) =
        next_earlier_deployment(api, change, own_deployment, &followed).await?
    {
        let further = follow(api, &earlier.id, change, own_deployment).await?;
        standstill.paused.extend(further.paused);
        standstill.failures.extend(further.failures);
        followed.push(earlier.id.into_owned());
    }
    // Check the results of the remembered deployments that ended before they could be followed.
    for ended_id in ids_running_at_start
        .iter()
        .filter(|id| !followed.contains(id))
    {
        ensure_not_abandoned(api, ended_id, own_deployment).await?;
    }
    Ok(standstill)
}

/// A running deployment that began before `own_deployment`, has an app that `change` names, and was not followed yet.
async fn next_earlier_deployment(
    api: &MarathonClient,
    change: &DeploymentRequest,
    own_deployment: &DeploymentResult<'_>,
    followed: &[String],
) -> anyhow::Result<Option<DeploymentStatus<'static>>> {
    let running = api.deployments().await?;
    Ok(running.into_iter().find(|deployment| {
        deployment.version < own_deployment.version
            && !followed.contains(&deployment.id.to_string())
            && deployment
                .affected_apps
                .iter()
                .any(|app| change.covers_app(app))
    }))
}

/// The ids of the earlier deployments with an app that a change names, but leaves as it is.
async fn deployments_of_unchanged_apps(
    api: &MarathonClient,
    change: &DeploymentRequest,
    own_deployment: &DeploymentResult<'_>,
) -> anyhow::Result<Vec<String>> {
    let running = api.deployments().await?;
    let Some(own) = running
        .iter()
        .find(|it| it.id == own_deployment.deployment_id)
    else {
        return Ok(Vec::new());
    };
    let changed_apps: BTreeSet<&str> = own.affected_apps.iter().map(|app| &**app).collect();
    let is_unchanged = |app: &str| change.covers_app(app) && !changed_apps.contains(app);
    Ok(running
        .iter()
        .filter(|it| it.version < own.version)
        .filter(|it| it.affected_apps.iter().any(|app| is_unchanged(app)))
        .map(|it| it.id.to_string())
        .collect())
}

/// Fails if an earlier deployment was abandoned while `own_deployment` ran, unless `own_deployment` replaced it.
async fn ensure_not_abandoned(
    api: &MarathonClient,
    id: &str,
    own_deployment: &DeploymentResult<'_>,
) -> anyhow::Result<()> {
    let name = short_id::deployment(id);
    if !api.has_deployment(id).await? {
        print_to_stderr(with_cluster_flag(format!(
            "deployment {name} of unchanged apps has ended, and its result is no longer kept; see 'regency service list'"
        )))?;
        return Ok(());
    }
    let own_name = short_id::deployment(&own_deployment.deployment_id);
    // The result of a replaced deployment ends with the name of the one that replaced it.
    let is_replaced_by_own = |result: &str| result.ends_with(own_name);
    match api.deployment(id).await?.result.as_deref() {
        Some(reason) if reason != "succeeded" && !is_replaced_by_own(reason) => {
            bail!("deployment {name} did not finish: {reason}")
        }
        _ => Ok(()),
    }
}

/// Reads the apps of a deployment's current step. For a step with one app, only that app and the dependency that it
/// waits for are requested; for any other step, all apps.
async fn read_states(
    api: &MarathonClient,
    actions: &[DeploymentAction<'_>],
    with_tasks: bool,
) -> anyhow::Result<AppStates> {
    let tasks = if with_tasks { "&embed=apps.tasks" } else { "" };
    let path =
        |id: &str| format!("/v2/apps?embed=apps.taskStats&embed=apps.condition{tasks}&id={id}");
    let mut apps: Vec<App>;
    if let [action] = actions {
        apps = api.get(&path(&action.app), "/apps").await?;
        let app = apps.iter().find(|app| app.id == action.app);
        let awaited = app.and_then(|app| app.condition.awaited_app.clone());
        if let Some(awaited) = awaited {
            apps.extend(api.get::<Vec<App>>(&path(&awaited), "/apps").await?);
        }
    } else {
        apps = api.get(&path("/"), "/apps").await?;
    }
    Ok(AppStates {
        apps: apps.into_iter().map(|app| (app.id.clone(), app)).collect(),
        wait_reasons: api.wait_reasons().await?,
    })
}

/// Polls the deployment `id`, which is `own_deployment` or an earlier one, until it ends or is at a standstill.
async fn follow(
    api: &MarathonClient,
    id: &str,
    change: &DeploymentRequest,
    own_deployment: &DeploymentResult<'_>,
) -> anyhow::Result<Standstill> {
    let mut was_at_standstill = false;
    let mut printer = ProgressPrinter::default();
    loop {
        let deployment = api.deployment(id).await?;
        match deployment.result.as_deref() {
            Some("succeeded") => return Ok(Standstill::default()),
            Some(reason) => bail!(
                "deployment {} did not finish: {reason}",
                short_id::deployment(id)
            ),
            None => {}
        }
        // The poll that confirms a standstill also reads the tasks, since only they show instances being killed.
        let with_tasks = was_at_standstill;
        let states = read_states(api, &deployment.current_actions, with_tasks).await?;

        let is_scaled = |app: &App| change.scales_app(&app.id);
        let is_started_by_change = id == own_deployment.deployment_id && starts_deployment(change);
        check_requested_gates(&deployment, &states, change, is_started_by_change)?;
        // A standstill must hold in two polls, since an app that has just finished may have unblocked another.
        match states.standstill(&deployment.current_actions, is_scaled) {
            Some(standstill) if was_at_standstill => return Ok(standstill),
            standstill => was_at_standstill = standstill.is_some(),
        }
        printer.check_and_print_step(deployment, &states, own_deployment)?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether `change` is a real request. The placeholder of `promote` is recognized by its method, GET.
fn starts_deployment(change: &DeploymentRequest) -> bool {
    change.method != http::Method::GET
}

/// Fails if a failed gate holds up an app that the user asked to change. If `change` started `deployment`, all apps of
/// the deployment count; otherwise only those that `change` names.
fn check_requested_gates(
    deployment: &DeploymentStatus<'_>,
    states: &AppStates,
    change: &DeploymentRequest,
    is_started_by_change: bool,
) -> anyhow::Result<()> {
    for action in &deployment.current_actions {
        let Some(app) = states.apps.get(&*action.app) else {
            continue;
        };
        // A gate holds back only the new version. Stopping all instances, or scaling the old version, still works.
        let scales_to_zero = app.instances == 0 && action.action == Action::Scale.to_string();
        let scales_serving_version = change.scales_app(&app.id) && app.condition.serving > 0;
        let skips_gate = scales_to_zero || scales_serving_version;
        let is_requested = is_started_by_change || change.covers_app(&app.id);
        if is_requested && !skips_gate {
            states.blocking_app(app).check_gate()?;
        }
    }
    Ok(())
}

/// Prints the lines of progress that have changed since the last poll.
#[derive(Default)]
struct ProgressPrinter {
    /// By the id of the app.
    last_lines: BTreeMap<String, String>,
    last_summary: String,
}

impl ProgressPrinter {
    /// Prints the apps of the current step, and stops with an error at the first whose new version cannot start.
    fn check_and_print_step(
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

/// The operator's next step for an app whose new version cannot start.
fn advice_on_failure(app: &App) -> String {
    let id = &app.id;
    let n_serving = app.condition.serving;
    if n_serving == 0 {
        "correct it and apply it with --force, or remove it".to_owned()
    } else if app.labels.contains_key(ROLLBACK_AFTER_LABEL) {
        format!("its label asks the masters for a rollback; see 'regency service status {id}'")
    } else {
        format!(
            "{n_serving} old instance(s) still serve; correct it and apply it with --force, or undo it with 'regency service rollback {id}'"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_check_names_the_command_that_shows_its_output() {
        let suffix = reason_suffix("/shop/db", "its health check fails on a: exit status 1");
        assert!(suffix.ends_with("status 1; 'regency logs shop/db' shows the output"));
        assert_eq!(reason_suffix("/web", "waits for /db"), "; waits for /db");
    }
}
