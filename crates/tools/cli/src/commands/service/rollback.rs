//! The `regency service rollback` command: the choice of the request that rolls an app back.
//!
//! There are two ways to roll back. A PUT of an earlier version changes only this app. A DELETE of a running
//! deployment *undoes* that deployment: all its apps return to the versions that they had just before it.
//!
//! An app's *rollback version* is the earlier version that the masters recommend. A *gate* is a point at which a
//! rollout waits: a dependency, the `beforeDeploy` job, or the canary.

use std::io::Write as _;

use anyhow::{Context as _, ensure};
use http::Method;
use regency_api::plan::{AppVersion, VersionOutcome};
use regency_services::view::bodies::DeploymentStatus;
use serde_json::{Value, json};

use super::api::{MarathonClient, app_path};
use super::app::App;
use super::deployment_request::DeploymentRequest;

/// Builds the request that rolls an app back to the version `to`. Without one:
///
/// - An app at a gate, or alone in its deployment while only old instances serve, returns to its rollback version.
/// - Any other deployment in progress is undone as a whole.
/// - Without a deployment, the app returns to its rollback version, or else to the previous one.
pub(super) async fn rollback_request(
    api: &MarathonClient,
    app: &str,
    to: Option<String>,
) -> anyhow::Result<DeploymentRequest> {
    // `app` is the id as the user typed it, but deployments list absolute ids, such as `/web`. That form is built
    // here because the app cannot be fetched while its removal is in progress.
    let absolute_id = format!("/{}", app.trim_matches('/'));
    let running = api
        .deployments()
        .await?
        .into_iter()
        .find(|it| it.affected_apps.contains(&absolute_id.as_str().into()));
    match (to, running) {
        (Some(version), _) => request_for_version(api, app, version, VersionChoice::Definite).await,
        (None, Some(running)) => request_during_deployment(api, app, &absolute_id, &running).await,
        (None, None) => {
            let version = guess_version(api, app).await?;
            request_for_version(api, app, version, VersionChoice::Guessed).await
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum VersionChoice {
    /// Named by `--to`, or implied by a running deployment.
    Definite,
    /// Refused if that version has failed before.
    Guessed,
}

async fn guess_version(api: &MarathonClient, app: &str) -> anyhow::Result<String> {
    // Masters of earlier releases name no rollback version.
    let previous = api.versions(app).await?.into_iter().nth(1);
    let named = api.app(app).await?.condition.rollback_version;
    named
        .map(String::from)
        .or(previous)
        .with_context(|| format!("{app} has no earlier version"))
}

async fn request_during_deployment(
    api: &MarathonClient,
    app: &str,
    absolute_id: &str,
    running: &DeploymentStatus<'_>,
) -> anyhow::Result<DeploymentRequest> {
    let version = if !removes_app(running, absolute_id)
        && let Some(version) = rollback_version_if_at_gate(api, app).await?
    {
        // Only this app returns, and the rest of its deployment goes on.
        version
    } else if running.affected_apps.len() == 1
        && let Some(version) = rollback_version_if_only_old_serve(api, app).await?
    {
        // An undo would return to the version just before the deployment, which may be broken too.
        version
    } else {
        return Ok(undo_request(running));
    };
    let mut request = request_for_version(api, app, version, VersionChoice::Definite).await?;
    // The running deployment is what the user wants to take back, so no `--force` is needed.
    request.replaces_deployment = true;
    Ok(request)
}

async fn rollback_version_if_at_gate(
    api: &MarathonClient,
    app: &str,
) -> anyhow::Result<Option<String>> {
    let condition = api.app(app).await?.condition;
    if condition.gate.is_none() {
        return Ok(None);
    }
    ensure!(
        condition.rollback_version.is_some(),
        "{app} has no earlier version; apply it again, or remove it"
    );
    Ok(condition.rollback_version.map(String::from))
}

/// Fails if the app's deployment is itself a rollback.
async fn rollback_version_if_only_old_serve(
    api: &MarathonClient,
    app: &str,
) -> anyhow::Result<Option<String>> {
    let Ok(App { condition, .. }) = api.app(app).await else {
        return Ok(None);
    };
    ensure!(
        condition.rollback_reason.is_none(),
        "{app} is being rolled back already; for another version, use --to with --force"
    );
    let only_old_serve = condition.serving > 0 && condition.up_to_date == 0;
    if !only_old_serve {
        return Ok(None);
    }
    Ok(condition.rollback_version.map(String::from))
}

fn undo_request(running: &DeploymentStatus<'_>) -> DeploymentRequest {
    let path = format!("/v2/deployments/{}", running.id);
    DeploymentRequest::new(Method::DELETE, path, Value::Null)
}

/// Prints the version that the app returns to, and builds its PUT. `version` is a timestamp or a number such as `v3`.
async fn request_for_version(
    api: &MarathonClient,
    app: &str,
    version: String,
    choice: VersionChoice,
) -> anyhow::Result<DeploymentRequest> {
    let history = match api.app(app).await {
        Ok(app) => api.history(&app).await?,
        // The app may have been removed, so the error is ignored. If it has another cause, the rollback request
        // itself will fail later.
        Err(_) => Vec::new(),
    };
    let is_number_without_prefix = version.parse::<u32>().is_ok();
    ensure!(
        !is_number_without_prefix,
        "--to takes a time, or a number such as v{version}; see 'regency service versions {app} --diff'"
    );
    let number = version.strip_prefix('v').and_then(|it| it.parse().ok());
    let target = history
        .iter()
        .find(|it| it.version == version || Some(it.number) == number);
    // A number can only be resolved through the history. A timestamp that is not listed there is left to the masters.
    let has_timestamp = target.is_some() || number.is_none();
    ensure!(
        has_timestamp,
        "{app} has no version {version}; see 'regency service versions {app} --diff'"
    );
    let name = target.map_or_else(|| version.clone(), AppVersion::name);
    let has_failed = target.is_some_and(|it| it.outcome == Some(VersionOutcome::Failed));
    let needs_explicit_choice = choice == VersionChoice::Guessed && has_failed;
    ensure!(
        !needs_explicit_choice,
        "no other version of {app} was stable; to return to {name} anyway, use --to"
    );
    writeln!(std::io::stderr(), "returning to version {name}")?;
    let timestamp = target.map_or(version, |entry| entry.version.clone());
    let body = json!({"version": timestamp});
    Ok(DeploymentRequest::new(Method::PUT, app_path(app), body))
}

fn removes_app(deployment: &DeploymentStatus<'_>, absolute_id: &str) -> bool {
    let mut actions = deployment.steps.iter().flat_map(|step| &step.actions);
    actions.any(|action| action.app == absolute_id && action.is_stop())
}
