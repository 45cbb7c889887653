//! Progress of a deployment: polling until it ends, with a line on standard error whenever an app advances.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::time::Duration;

use anyhow::bail;
use regency_services::Action;
use regency_services::view::bodies::{DeploymentAction, DeploymentResult};

use super::api::{App, DeploymentRequest, MarathonClient};
use super::task_stats::counts;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// In a step with more apps than this, one line counts them.
const APPS_LISTED_MAX: usize = 20;

/// The error for a new version whose instances keep failing.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct FailingVersion {
    text: String,
    /// The failed task whose output shows the cause.
    pub(super) task: String,
    pub(super) member: Option<String>,
}

/// Waits until the apps of a change are as it defines them. One that was defined so before is no part of its
/// deployment, and may still be in an earlier one. Returns the apps that wait for a promotion instead.
pub(super) async fn wait_for_completion(
    api: &MarathonClient,
    change: &DeploymentRequest,
    begun: &DeploymentResult<'_>,
) -> anyhow::Result<BTreeSet<String>> {
    let mut paused = BTreeSet::new();
    if api.has_deployment(&begun.deployment_id).await? {
        paused = follow(api, &begun.deployment_id, begun).await?;
    }
    let mut followed = vec![begun.deployment_id.to_string()];
    loop {
        let earlier = api.deployments().await?.into_iter().find(|it| {
            it.version < begun.version
                && !followed.contains(&it.id.to_string())
                && it.affected_apps.iter().any(|app| change.covers_app(app))
        });
        let Some(earlier) = earlier else {
            return Ok(paused);
        };
        paused.extend(follow(api, &earlier.id, begun).await?);
        followed.push(earlier.id.into_owned());
    }
}

/// The apps that wait for a promotion, if the others have nothing left to do. Apps that wait for them have no action.
fn paused_apps(
    actions: &[DeploymentAction<'_>],
    apps: &BTreeMap<&str, &App>,
    reasons: &BTreeMap<String, String>,
) -> Option<BTreeSet<String>> {
    let mut paused = BTreeSet::new();
    for action in actions {
        let app = apps.get(&*action.app)?;
        let n_serving = app.condition.up_to_date;
        // An agent without room holds no deployment.
        let is_complete =
            n_serving >= app.instances || (app.every_agent && reasons.contains_key(&app.id));
        let is_stopping = app.tasks.iter().any(|it| it.state == "TASK_KILLING");
        let is_done = is_complete
            && !is_stopping
            && app.condition.gate.is_none()
            && (app.tasks_running + app.tasks_staged) as usize <= n_serving;
        if app.awaits_promotion() {
            paused.insert(app.id.clone());
        } else if !is_done {
            return None;
        }
    }
    (!paused.is_empty()).then_some(paused)
}

async fn follow(
    api: &MarathonClient,
    id: &str,
    begun: &DeploymentResult<'_>,
) -> anyhow::Result<BTreeSet<String>> {
    let mut was_paused = false;
    let mut shown = BTreeMap::new();
    let mut total = String::new();
    loop {
        let deployment = api.deployment(id).await?;
        match deployment.result.as_deref() {
            Some("succeeded") => return Ok(BTreeSet::new()),
            Some(why) => bail!(
                "deployment {} did not finish: {why}",
                regency_api::short_id::deployment(id)
            ),
            None => {}
        }
        let only = match &deployment.current_actions[..] {
            [one] => &*one.app,
            _ => "/",
        };
        // Only the tasks show instances that are being killed.
        let tasks = if was_paused { "&embed=apps.tasks" } else { "" };
        let apps: Vec<App> = api
            .get(
                &format!("/v2/apps?embed=apps.taskStats&embed=apps.condition{tasks}&id={only}"),
                "/apps",
            )
            .await?;
        let apps: BTreeMap<&str, &App> = apps.iter().map(|app| (&*app.id, app)).collect();
        let reasons = api.wait_reasons().await?;
        // Twice, since an app that has just finished may have released another.
        match paused_apps(&deployment.current_actions, &apps, &reasons) {
            Some(paused) if was_paused => return Ok(paused),
            paused => was_paused = paused.is_some(),
        }
        let n_apps = deployment.current_actions.len();
        let mut n_done = 0;
        for DeploymentAction { app, action, .. } in deployment.current_actions {
            if let Some(app) = apps.get(&*app) {
                // A suspension ends at any gate.
                if app.instances > 0 || action != Action::Scale.to_string() {
                    app.check_before_deploy()?;
                }
                check_not_failing(app, begun)?;
                n_done += usize::from(app.condition.up_to_date == app.instances);
            }
            let mut line = apps
                .get(&*app)
                .map_or_else(|| "stopping".to_owned(), |app| counts(app));
            let obstacle = apps
                .get(&*app)
                .and_then(|it| it.condition.obstacle.as_ref());
            line.extend(
                reasons
                    .get(&*app)
                    .or(obstacle)
                    .map(|reason| format!("; {reason}")),
            );
            // With many apps, only some of the waiting ones are printed.
            let is_wanted = n_apps <= APPS_LISTED_MAX
                || (reasons.contains_key(&*app) && shown.len() < APPS_LISTED_MAX);
            let state = without_countdown(&line);
            if is_wanted && shown.get(&app) != Some(&state) {
                writeln!(
                    std::io::stderr(),
                    "step {}/{}  {app}: {}",
                    deployment.current_step,
                    deployment.total_steps,
                    regency_telemetry::printable(&line)
                )?;
                shown.insert(app, state);
            }
        }
        let step = format!(
            "step {}/{}",
            deployment.current_step, deployment.total_steps
        );
        let line = format!("{step}  {n_done} of {n_apps} apps serve");
        if n_apps > APPS_LISTED_MAX && total != line {
            writeln!(std::io::stderr(), "{line}")?;
            total = line;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The seconds until the next launch are no progress.
fn without_countdown(line: &str) -> String {
    let (before, after) = line.split_once("next launch in ").unwrap_or((line, ""));
    before.to_owned() + after.trim_start_matches(char::is_numeric)
}

/// Fails once it is clear that the new version of an app cannot start.
fn check_not_failing(app: &App, begun: &DeploymentResult<'_>) -> anyhow::Result<()> {
    let condition = &app.condition;
    if let Some(why) = condition.unsupported.as_ref().filter(|_| app.instances > 0) {
        bail!("{} is stored, but cannot run: {why}", app.id);
    }
    let last = condition.failures.first();
    match last.filter(|it| it.timestamp >= Some(begun.version.to_string())) {
        Some(last) if app.is_failing() && condition.up_to_date == 0 => {
            let next = match condition.serving {
                0 => "correct it and apply it with --force, or remove it".to_owned(),
                _ if app
                    .labels
                    .contains_key(regency_services::app::ROLLBACK_AFTER_LABEL) =>
                {
                    format!(
                        "its label asks the masters for a rollback; see 'regency service status {}'",
                        app.id
                    )
                }
                n => format!(
                    "{n} old instance(s) still serve; correct it and apply it with --force, or undo it with 'regency service rollback {}'",
                    app.id
                ),
            };
            let text = format!("{} keeps failing: {}; {next}", app.id, last.cause());
            let task = last.task_id.to_string();
            Err(FailingVersion {
                member: last.member().map(str::to_owned),
                text,
                task,
            }
            .into())
        }
        _ => Ok(()),
    }
}
