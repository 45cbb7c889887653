//! The choice of a rollback for masters up to 0.4.0, which do not make it themselves.
//!
//! A PUT of an earlier version changes one app. A DELETE of a running deployment returns all its apps to the versions
//! that they had just before it. An app's *rollback version* is the earlier version that the masters recommend.

use anyhow::{Context as _, ensure};
use http::Method;
use regency_services::view::bodies::DeploymentStatus;
use serde_json::Value;

use super::{VersionChoice, request_for_version};
use crate::commands::confirmation::ConfirmationFlags;
use crate::commands::service::api::MarathonClient;
use crate::commands::service::app::App;
use crate::commands::service::deploy::print_warning;
use crate::commands::service::deployment_request::DeploymentRequest;

/// - An app at a gate, or alone in its deployment while only old instances serve, returns to its rollback version.
/// - Any other deployment in progress is undone as a whole.
/// - Without a deployment, the app returns to its rollback version, or else to the previous one.
pub(super) async fn rollback_request(
    api: &MarathonClient,
    app: &str,
    confirmation: ConfirmationFlags,
) -> anyhow::Result<DeploymentRequest> {
    // `app` is the id as the user typed it, but deployments list absolute ids, such as `/web`. That form is built
    // here because the app cannot be fetched while its removal is in progress.
    let absolute_id = format!("/{}", app.trim_matches('/'));
    let running = api
        .deployments()
        .await?
        .into_iter()
        .find(|it| it.affected_apps.contains(&absolute_id.as_str().into()));
    let Some(running) = running else {
        let version = guess_version(api, app).await?;
        return request_for_version(api, app, version, VersionChoice::Guessed).await;
    };
    let request = request_during_deployment(api, app, &absolute_id, &running).await?;
    if request.is_undo() {
        let others = running
            .affected_apps
            .iter()
            .filter(|id| **id != absolute_id);
        confirm_downgrades(api, others.map(|id| &**id).collect(), confirmation).await?;
    }
    Ok(request)
}

/// Warns of the apps with volumes that the masters would return to older versions too.
async fn confirm_downgrades(
    api: &MarathonClient,
    others: Vec<&str>,
    confirmation: ConfirmationFlags,
) -> anyhow::Result<()> {
    if others.is_empty() {
        return Ok(());
    }
    let apps: Vec<Value> = api.get("/v2/apps", "/apps").await?;
    let has_volumes = |app: &&Value| {
        let mut volumes = app["container"]["volumes"].as_array().into_iter().flatten();
        volumes.any(|it| it["persistent"].is_object())
    };
    let ids = apps
        .iter()
        .filter(has_volumes)
        .filter_map(|it| it["id"].as_str());
    let ids: Vec<_> = ids.filter(|id| others.contains(id)).collect();
    if ids.is_empty() {
        return Ok(());
    }
    print_warning(&format!(
        "these masters also start the older version of {} on its volumes; --to with --force changes one app",
        ids.join(", ")
    ))?;
    confirmation.confirm("Continue?")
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

fn removes_app(deployment: &DeploymentStatus<'_>, absolute_id: &str) -> bool {
    let mut actions = deployment.steps.iter().flat_map(|step| &step.actions);
    actions.any(|action| action.app == absolute_id && action.is_stop())
}
