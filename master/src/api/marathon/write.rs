//! Writes of the Marathon API, which the leader plans and commits one at a time.

use std::sync::Arc;

use axum::http::header::LOCATION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use regency_runtime::spawn_blocking;
use regency_services::request::{Context, KillMode, Plan, Request, TaskSelection};
use regency_services::{Action, Catalog, Deployment, Error, view};
use regency_state::{Command, State, WriteDocuments};
use regency_types::ClusterTime;
use serde_json::{Value, json};

use super::{RequestContext, WorkloadError, reply};
use crate::access::audit;
use crate::api::forward::REQUEST_ID;
use crate::api::spawn_on_read_pool;
use crate::api::workload::{WritePlan, WriteRules};
use crate::leader::Leader;

pub(super) async fn answer(
    context: RequestContext,
    request: Request,
) -> Result<Response, WorkloadError> {
    let write = Arc::new(PendingWrite { context, request });
    let context = &write.context;
    let rules = WriteRules {
        engine: Some(&*context.cx.services.engine),
        feature_level: None,
        has_preview: true,
        is_idempotent: true,
        refusal_error: |refusal| Error::Forbidden(refusal.to_string()),
    };
    let plan = |now| {
        let write = Arc::clone(&write);
        async move { Ok(spawn_blocking(move || write.plan(now)).await??) }
    };
    let outcome = context.write(rules, plan).await?;
    let (deployment, preview_state) = outcome.result;
    let catalog = context.catalog();
    drop(outcome.engine_lock);
    if !context.parameters.is_dry_run()? {
        return Ok(write.response(&catalog, &deployment));
    }
    let mut body = json!({"steps": view::deployment::steps(&deployment)});
    if let Some(state) = preview_state {
        let leader = context.leader().await?;
        let write = Arc::clone(&write);
        body["plan"] =
            spawn_on_read_pool(move || write.changes(&leader, &catalog, &state, &deployment))
                .await?;
    }
    Ok(reply::json(StatusCode::OK, body))
}

struct PendingWrite {
    context: RequestContext,
    request: Request,
}

impl PendingWrite {
    /// The changed fields and a trial placement, for a dry run that would lead to `state`.
    fn changes(
        &self,
        leader: &Leader,
        before: &Catalog,
        state: &State,
        deployment: &Deployment,
    ) -> Value {
        let RequestContext { cx, rights, .. } = &self.context;
        let mut after = before.clone();
        after.advance(state);
        json!(view::plan::changes(
            [before, &after],
            deployment,
            rights,
            cx.services.flags.accepted_resource_roles_default_behavior,
            crate::workload::region(leader),
            &|app| rights.check_launch(app, state, &leader.config.secret_keys),
        ))
    }

    fn plan(&self, now: ClusterTime) -> Result<WritePlan<(Deployment, Option<State>)>, Error> {
        let RequestContext {
            cx,
            rights,
            parameters,
            ..
        } = &self.context;
        let context = Context {
            rights,
            force: parameters.flag("force", matches!(self.request, Request::DeleteApp(_)))?,
            idempotency_key: self.context.header("idempotency-key"),
            request_id: self.context.header(REQUEST_ID.as_str()),
            defaults: cx.services.flags.defaults(),
            entry_bytes_max: cx.consensus.proposal_bytes_max(),
            deployments_max: cx.services.flags.max_running_deployments.into(),
            now,
            wall: cx.clock.wall(),
        };
        let catalog = self.context.catalog();
        let Plan { deployment, writes } = self.request.plan(&catalog, context)?;
        // A repetition writes nothing, and finds the version of its first attempt.
        if let Some(expected) = parameters.text("ifVersion").filter(|_| !writes.is_empty()) {
            self.request.check_version(&catalog, &expected)?;
        }
        let preview_state = self.context.preview_state(&writes)?;
        Ok(WritePlan {
            command: (!writes.is_empty())
                .then(|| self.audited(&deployment, WriteDocuments { writes })),
            result: (deployment, preview_state),
        })
    }

    fn audited(&self, deployment: &Deployment, write: WriteDocuments) -> Command {
        let action = match self.request {
            Request::CreateApp(_) => "create_app",
            Request::UpdateApp(..) | Request::UpdateApps(..) => "update_app",
            Request::RestartApp(_) => "restart_app",
            Request::DeleteApp(_) => "delete_app",
            Request::Kill(_, KillMode::Wipe) => "wipe_instances",
            Request::Kill(..) => "kill_instances",
            Request::CreateGroup(..) => "create_group",
            Request::UpdateGroup(..) => "update_group",
            Request::DeleteGroup(_) => "delete_group",
            Request::RollBack(_) => "roll_back_deployment",
            Request::Cancel(_) => "cancel_deployment",
        };
        let object = match &self.request {
            Request::Cancel(id) => id.clone(),
            _ => audit::list(&deployment.scope),
        };
        self.context
            .audited(action, object, Command::WriteDocuments(write))
    }

    fn response(&self, catalog: &Catalog, deployment: &Deployment) -> Response {
        let result = || view::deployment::result(deployment);
        let killed = || view::task::killed(catalog, deployment);
        let is_new = deployment
            .changes
            .first()
            .is_some_and(|it| it.action == Action::Start);
        let (created_in, body) = match &self.request {
            Request::CreateApp(_) => (
                Some("apps"),
                view::app::created(catalog, deployment).unwrap_or_else(result),
            ),
            Request::UpdateApp(..) if is_new => (Some("apps"), result()),
            Request::CreateGroup(..) => (Some("groups"), result()),
            Request::Kill(_, KillMode::Scale) => (None, result()),
            Request::Kill(TaskSelection::One(..), _) => {
                return reply::json(StatusCode::OK, json!({"task": killed().next()}));
            }
            Request::Kill(..) => {
                return reply::json(
                    StatusCode::OK,
                    json!({"tasks": killed().collect::<Value>()}),
                );
            }
            Request::Cancel(_) => return StatusCode::ACCEPTED.into_response(),
            _ => (None, result()),
        };
        let value = |text: &str| HeaderValue::from_str(text).expect("ids are ASCII");
        let mut response = reply::json(StatusCode::OK, body);
        response
            .headers_mut()
            .insert("marathon-deployment-id", value(&deployment.id));
        if let Some((kind, id)) = created_in.zip(deployment.scope.first()) {
            *response.status_mut() = StatusCode::CREATED;
            response
                .headers_mut()
                .insert(LOCATION, value(&format!("/v2/{kind}{id}")));
        }
        response
    }
}
