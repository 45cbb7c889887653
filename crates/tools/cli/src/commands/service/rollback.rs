//! The request of `regency service rollback`.

use std::io::Write as _;

use anyhow::{Context as _, ensure};
use http::Method;
use regency_api::plan::AppVersion;
use serde_json::{Value, json};

use super::api::{MarathonClient, app_path, encoded_id};
use super::deploy::print_warning;
use super::deployment_request::{DeploymentRequest, ROLLBACK_PATH};

/// The value of `--to` for the stable version before the current one.
const PREVIOUS: &str = "previous";

/// Builds the request that rolls an app back to the version `to`, or to the one that the masters choose.
pub(super) async fn rollback_request(
    api: &MarathonClient,
    app: &str,
    to: Option<String>,
    is_only_for_named_app: bool,
) -> anyhow::Result<DeploymentRequest> {
    if let Some(mut version) = to {
        if version == PREVIOUS {
            let current = api.app(app).await?;
            version = current.condition.previous_version.map(String::from).with_context(|| {
                format!("the masters name no previous release of {app}; see 'regency service versions {app} --diff'")
            })?;
            let count: usize = api
                .get(
                    &format!("{}/versions/{version}", app_path(app)),
                    "/instances",
                )
                .await?;
            if count != current.instances && !current.every_agent {
                print_warning(&format!(
                    "{} returns to the {count} instance(s) of that version, from {}",
                    current.id, current.instances
                ))?;
            }
        }
        return request_for_version(api, app, version).await;
    }
    let path = format!("{ROLLBACK_PATH}{}", encoded_id(app));
    let mut request = DeploymentRequest::new(Method::POST, path, Value::Null);
    request.is_only_for_named_app = is_only_for_named_app;
    // A rollback that the masters refuse is not announced.
    api.dry_run(&request).await?;
    // An app that is being removed cannot be read. Any other cause of the error fails the request itself.
    if let Ok(app) = api.app(app).await
        && let Some(version) = app.condition.rollback_version.map(String::from)
    {
        let history = api.history(&app).await?;
        let name = history
            .iter()
            .find(|it| it.version == version)
            .map_or(version.clone(), AppVersion::name);
        writeln!(std::io::stderr(), "returning to version {name}")?;
    }
    Ok(request)
}

/// Prints the version that the app returns to, and builds its PUT. `version` is a timestamp or a number such as `v3`.
async fn request_for_version(
    api: &MarathonClient,
    app: &str,
    version: String,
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
    writeln!(std::io::stderr(), "returning to version {name}")?;
    let timestamp = target.map_or(version, |entry| entry.version.clone());
    let body = json!({"version": timestamp});
    Ok(DeploymentRequest::new(Method::PUT, app_path(app), body))
}
