//! Client for the parts of Marathon's `/v2` API that `regency service` uses.
//!
//! Masters answer a repeated write as they answered the first, so every request may be retried.
//!
//! A *deployment* carries out a change, and locks its apps until it ends. An *undo* is the request that cancels a
//! deployment and rolls it back.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use regency_api::plan::{AppVersion, ChangePlan};
use regency_api::{routes, short_id};
use regency_operator::{CallError, OperatorClient};
use regency_services::view::bodies::{
    DeploymentAction, DeploymentResult, DeploymentStatus, DeploymentStep,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::app::App;
use super::deployment_request::DeploymentRequest;
use crate::commands::definitions::{ApiRefusal, readable_error};
use crate::commands::{ClusterFlags, request};

/// The words by which masters refuse an unknown id, as in "DeploymentPlan 'ID' does not exist".
const UNKNOWN_ID_TEXT: &str = "does not exist";
const ID_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.');

/// Whether an app has this id, or lies in a group that has it.
pub(crate) fn is_within(app: &str, id: &str) -> bool {
    let mut parts = app.split('/').filter(|part| !part.is_empty());
    id.split('/')
        .filter(|part| !part.is_empty())
        .all(|part| parts.next() == Some(part))
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct QueuedApp {
    app: AppId,
    #[serde(default)]
    processed_offers_summary: WaitReason,
}

#[derive(Debug, Deserialize)]
struct AppId {
    id: String,
}

#[derive(Debug, Default, Deserialize)]
struct WaitReason {
    reason: Option<String>,
}

/// The response to a request with `dryRun`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DryRun {
    steps: Vec<DeploymentStep<'static>>,
    plan: Vec<ChangePlan>,
}

pub(super) fn app_path(id: &str) -> String {
    v2_path("apps", id)
}

pub(super) fn v2_path(kind: &str, id: &str) -> String {
    format!("/v2/{kind}/{}", encoded_id(id))
}

/// An id as the end of a path.
pub(super) fn encoded_id(id: &str) -> impl std::fmt::Display {
    utf8_percent_encode(id.trim_matches('/'), ID_ESCAPES)
}

/// A client for `/v2`.
#[derive(Debug)]
pub(super) struct MarathonClient(pub(super) OperatorClient);

impl MarathonClient {
    pub(super) async fn connect(masters: &ClusterFlags) -> anyhow::Result<Self> {
        Ok(Self(masters.client()?.with_all_members().await?))
    }

    pub(super) async fn start_deployment(
        &self,
        change: &DeploymentRequest,
        force: bool,
    ) -> anyhow::Result<DeploymentResult<'static>> {
        let wants_warnings =
            change.method == Method::PUT || change.may_delete() || change.body["instances"] == 0;
        let parameters = format!("warnings={wants_warnings}{}", change.force_parameter(force));
        let response = self.send(change, &parameters).await?;
        DeploymentResult::deserialize(response).context("the response names no deployment")
    }

    /// Fails as the change would, and changes nothing. Returns the apps that it would delete.
    pub(super) async fn dry_run_for_deletions(
        &self,
        change: &DeploymentRequest,
        force: bool,
    ) -> anyhow::Result<Vec<ChangePlan>> {
        let parameters = format!("dryRun=true{}", change.force_parameter(force));
        let steps = DryRun::deserialize(self.send(change, &parameters).await?)?.steps;
        let mut actions = steps.iter().flat_map(|it| &it.actions);
        if !actions.any(DeploymentAction::is_stop) {
            return Ok(Vec::new());
        }
        // The steps only name the apps. A second dry run gets their plans, with details such as volumes.
        let response = self
            .send(change, &format!("{parameters}&plan=true"))
            .await?;
        let mut plans = DryRun::deserialize(response)?.plan;
        plans.retain(|it| it.action == "remove");
        Ok(plans)
    }

    /// Fails as the change would, and changes nothing.
    pub(super) async fn dry_run(&self, change: &DeploymentRequest) -> anyhow::Result<()> {
        self.send(change, "dryRun=true").await.map(drop)
    }

    /// The effect that a change would have, also while a deployment is in progress.
    pub(super) async fn plan(&self, change: &DeploymentRequest) -> anyhow::Result<Vec<ChangePlan>> {
        let response = self
            .send(change, "force=true&dryRun=true&plan=true")
            .await?;
        Ok(DryRun::deserialize(response)?.plan)
    }

    /// Kills a task if it runs, and destroys its volumes.
    pub(super) async fn wipe(&self, app: &str, task: &str) -> anyhow::Result<()> {
        let task = utf8_percent_encode(task, ID_ESCAPES);
        let change = DeploymentRequest::new(
            Method::DELETE,
            format!("{}/tasks/{task}", app_path(app)),
            Value::Null,
        );
        self.send(&change, "wipe=true").await.map(drop)
    }

    /// Fails if the request needs more than the cluster's feature level. An earlier master ignores the fields and
    /// parameters that it does not know, and any master may be the next leader.
    async fn check_feature_level(&self, change: &DeploymentRequest) -> anyhow::Result<()> {
        let Some((needed, field)) = change.newest_feature else {
            return Ok(());
        };
        if self.0.status().await?.body.feature_level >= needed {
            return Ok(());
        }
        // The master that sent the status may lag behind, so ask the leader before refusing.
        let level = self.0.members().await?.body.feature_level;
        if level < needed {
            bail!(
                "'{field}' needs feature level {needed}, and the cluster has {level}; upgrade the masters"
            );
        }
        Ok(())
    }

    /// Ends the canary of the version that was read, and returns the warnings.
    pub(super) async fn promote(&self, app: &App, force: bool) -> anyhow::Result<Vec<String>> {
        let mut path = format!(
            "/regency/promote{}?warnings=true&force={force}&keepTraffic={}",
            app.id, !force
        );
        let version_parameter = app
            .condition
            .version_number
            .map(|it| format!("&ifVersion={it}"));
        path.push_str(&version_parameter.unwrap_or_default());
        let response: Value = request::send(&self.0, Method::POST, &path, None).await?;
        let result =
            DeploymentResult::deserialize(response).context("the response names no deployment")?;
        Ok(result.warnings.unwrap_or_default())
    }

    /// Sends a change. If a deployment in progress blocks it, the error names that deployment and the remedies.
    async fn send(&self, change: &DeploymentRequest, parameters: &str) -> anyhow::Result<Value> {
        self.check_feature_level(change).await?;
        let mut path = format!("{}?{parameters}", change.path);
        if change.path.starts_with("/v2/") {
            path += &format!("&partialUpdate={}", change.method == Method::PATCH);
        }
        path += &change.expectation_parameters();
        if change.is_only_for_named_app {
            path.push_str("&only=true");
        }
        let body = Some(&change.body).filter(|body| !body.is_null());
        let failure = match self.0.request(&change.method, &path, body).await {
            Ok(response) => return Ok(response),
            Err(failure) => failure,
        };
        if let Some(id) = locking_deployment(&failure) {
            let message = self.describe_lock(&id, change, failure.caveat()).await?;
            return Err(anyhow::Error::msg(message));
        }
        let error = readable_error(failure, &change.body);
        Err(match &change.source {
            Some(source) => source.add_file_and_line(error),
            None => error,
        })
    }

    /// The message for a `change` that the deployment `id` blocks. `caveat` is appended to it, and is either empty or a
    /// warning that an earlier attempt of the request may still take effect.
    async fn describe_lock(
        &self,
        id: &str,
        change: &DeploymentRequest,
        caveat: &str,
    ) -> anyhow::Result<String> {
        let running = self.deployments().await?.into_iter().find(|it| it.id == id);
        let apps = running.map(|it| it.affected_apps).unwrap_or_default();
        let app = apps.first().map_or("APP", |it| it.as_ref());
        let id = short_id::deployment(id);
        let flags = if change.is_undo() {
            "--to VERSION --force"
        } else {
            "--force"
        };
        if apps.len() > 1 {
            return Ok(format!(
                "deployment {id} of {} apps is in progress ('regency service list' shows them); wait for it, or add {flags}{caveat}",
                apps.len()
            ));
        }
        Ok(format!(
            "deployment {id} of {app} is in progress; wait for it, undo it with 'regency service rollback {app}', or add {flags}{caveat}"
        ))
    }

    /// The part of a response that a JSON pointer names.
    pub(super) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        pointer: &str,
    ) -> anyhow::Result<T> {
        let response = self
            .0
            .get(path)
            .await
            .map_err(|it| readable_error(it, &Value::Null))?;
        T::deserialize(response.pointer(pointer).unwrap_or_default())
            .with_context(|| format!("unexpected response to {path}"))
    }

    pub(super) async fn app(&self, id: &str) -> anyhow::Result<App> {
        self.get(
            &(app_path(id) + "?embed=app.failures&embed=app.condition"),
            "/app",
        )
        .await
    }

    /// The app with this id, or the apps of the group with it.
    pub(super) async fn apps_within(&self, id: &str) -> anyhow::Result<Vec<App>> {
        // The parameter `id` matches any part of an id.
        let part = utf8_percent_encode(id.trim_matches('/'), ID_ESCAPES);
        let path = format!(
            "/v2/apps?embed=apps.tasks&embed=apps.failures&embed=apps.condition&id=/{part}"
        );
        let mut apps: Vec<App> = self.get(&path, "/apps").await?;
        apps.retain(|app| !id.is_empty() && is_within(&app.id, id));
        Ok(apps)
    }

    /// The apps with their conditions, as JSON: all, or those of an application.
    pub(super) async fn list(&self, application: Option<&str>) -> anyhow::Result<Vec<Value>> {
        let filter = application.map(|it| format!("&application={}", encoded_id(it)));
        let path = format!(
            "/v2/apps?embed=apps.condition{}",
            filter.unwrap_or_default()
        );
        self.get(&path, "/apps").await
    }

    /// Whether the id is that of a group with apps.
    pub(super) async fn is_group(&self, id: &str) -> anyhow::Result<bool> {
        let apps = self.apps_within(id).await?;
        // Each of these apps lies within `id`, so the reverse holds only for an app with that very id.
        let is_app = apps.iter().any(|app| is_within(id, &app.id));
        Ok(!apps.is_empty() && !is_app)
    }

    /// Whether a deployment that was just begun is stored. It is not if its request concerns no app or group.
    pub(super) async fn has_deployment(&self, id: &str) -> anyhow::Result<bool> {
        match self.0.get(&v2_path("deployments", id)).await {
            Ok(_) => Ok(true),
            Err(CallError::Refused { reason, .. }) if reason.contains(UNKNOWN_ID_TEXT) => Ok(false),
            Err(failure) => Err(readable_error(failure, &Value::Null)),
        }
    }

    /// A remark on a deployment that has just ended, if "deployed" would mislead.
    pub(super) async fn remark_if_nothing_deployed(
        &self,
        deployment: &str,
    ) -> Option<&'static str> {
        let steps = self.deployment(deployment).await.ok()?.steps;
        let mut actions = steps.iter().flat_map(|it| &it.actions);
        if steps.is_empty() {
            Some("no app has changed, so each keeps its earlier version")
        } else {
            actions
                .all(DeploymentAction::is_stop)
                .then_some("this has only removed apps")
        }
    }

    pub(super) async fn deployment(&self, id: &str) -> anyhow::Result<DeploymentStatus<'static>> {
        self.get(&v2_path("deployments", id), "").await
    }

    pub(super) async fn deployments(&self) -> anyhow::Result<Vec<DeploymentStatus<'static>>> {
        self.get("/v2/deployments", "").await
    }

    pub(super) async fn versions(&self, id: &str) -> anyhow::Result<Vec<String>> {
        self.get(&(app_path(id) + "/versions"), "/versions").await
    }

    /// The numbered versions of an app, newest first.
    pub(super) async fn history(&self, app: &App) -> anyhow::Result<Vec<AppVersion>> {
        self.get(
            &request::path_below(routes::VERSIONS, &app.id)?,
            "/versions",
        )
        .await
    }

    /// The short name of the version that a deployment of one app has written, while that is the newest.
    pub(super) async fn short_version(&self, result: &DeploymentResult<'_>) -> Option<String> {
        let deployment = self.deployment(&result.deployment_id).await.ok()?;
        let [id] = &deployment.affected_apps[..] else {
            return None;
        };
        let app = self.app(id).await.ok()?;
        (app.version == result.version).then(|| app.version_name())
    }

    /// The reason why each app in the launch queue waits, by app id.
    pub(super) async fn wait_reasons(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let queue: Vec<QueuedApp> = self.get("/v2/queue", "/queue").await?;
        let mut reasons = BTreeMap::<String, String>::new();
        // An app is listed twice if instances of both its old and its new version wait. The reasons are then joined.
        for item in queue {
            if let Some(reason) = item.processed_offers_summary.reason {
                reasons
                    .entry(item.app.id)
                    .and_modify(|first| *first = format!("{first}; {reason}"))
                    .or_insert(reason);
            }
        }
        Ok(reasons)
    }
}

/// The id of the deployment whose lock caused a refusal.
fn locking_deployment(failure: &CallError) -> Option<String> {
    let body: ApiRefusal = serde_json::from_str(&failure.to_string()).ok()?;
    body.deployments.first().map(|it| it.id.to_string())
}
