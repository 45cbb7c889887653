//! Writes of the Marathon API, which the leader plans and commits one at a time.

use std::sync::Arc;
use std::time::Duration;

use axum::http::header::LOCATION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use regency_runtime::spawn_blocking;
use regency_services::request::{Context, KillMode, Plan, Request, TaskSelection};
use regency_services::{Action, Catalog, Deployment, Error, Rights as _, view};
use regency_state::{Audited, Command, Refusal, WriteDocuments};
use regency_types::ClusterTime;
use regency_workload::preview::state_after;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{RequestContext, WorkloadError, reply};
use crate::access::audit;
use crate::api::error::ProposalFailure;
use crate::api::forward::REQUEST_ID;
use crate::api::spawn_on_read_pool;

/// Time for which a request is retried during a leader change.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(20);

pub(super) async fn answer(
    asked: RequestContext,
    request: Request,
) -> Result<Response, WorkloadError> {
    let write = Arc::new(PendingWrite { asked, request });
    let deadline = Instant::now() + RETRY_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(response) = write.attempt().await? {
            return Ok(response);
        }
        sleep(RETRY_AFTER).await;
    }
    Err(WorkloadError::unavailable(
        "the change may or may not be committed; with an Idempotency-Key it is safe to send it again",
    ))
}

struct PendingWrite {
    asked: RequestContext,
    request: Request,
}

impl PendingWrite {
    /// `None` if it is to be tried again. If this attempt was committed after all, the next is a repetition.
    async fn attempt(self: &Arc<Self>) -> Result<Option<Response>, WorkloadError> {
        let (asked, cx) = (&self.asked, &self.asked.cx);
        let leader = asked.leader().await?;
        asked.read_barrier().await?;
        let locked = cx.services.engine.lock().await;
        let Some(now) = cx.consensus.cluster_time() else {
            return Ok(None);
        };
        let write = Arc::clone(self);
        let Plan { deployment, writes } = spawn_blocking(move || write.plan(now)).await??;
        if asked.parameters.is_dry_run()? {
            let mut body = json!({"steps": view::deployment::steps(&deployment)});
            if asked.parameters.flag("plan", false)? {
                let (write, before, state) = (
                    Arc::clone(self),
                    asked.catalog(),
                    state_after(&leader.state().state, writes)?,
                );
                drop(locked);
                let changes = spawn_on_read_pool(move || {
                    let (RequestContext { cx, rights, .. }, mut after) =
                        (&write.asked, before.clone());
                    after.advance(&state);
                    let default_roles = cx.services.flags.accepted_resource_roles_default_behavior;
                    view::plan::changes(
                        [&before, &after],
                        &deployment,
                        rights,
                        default_roles,
                        crate::workload::region(&leader),
                        &|app| rights.check_launch(app, &state, &leader.config.secret_keys),
                    )
                });
                body["plan"] = json!(changes.await?);
            }
            return Ok(Some(reply::json(StatusCode::OK, body)));
        }
        if !writes.is_empty() {
            match cx
                .consensus
                .propose(self.audited(&deployment, WriteDocuments { writes }))
                .await
            {
                Ok(Ok(_)) => {}
                Ok(Err(Refusal::DocumentChanged(_))) => return Ok(None),
                Ok(Err(refusal)) => return Err(Error::Forbidden(refusal.to_string()).into()),
                Err(error) => {
                    return match ProposalFailure::from(&error) {
                        ProposalFailure::NotLeader(_) | ProposalFailure::Unknown => Ok(None),
                        ProposalFailure::TooLarge => {
                            Err(Error::invalid("/", error.to_string()).into())
                        }
                        ProposalFailure::Unavailable => Err(WorkloadError::unavailable(error)),
                    };
                }
            }
        }
        Ok(Some(self.response(&asked.catalog(), &deployment)))
    }

    fn plan(&self, now: ClusterTime) -> Result<Plan, Error> {
        let RequestContext {
            cx,
            rights,
            parameters,
            ..
        } = &self.asked;
        let context = Context {
            rights,
            force: parameters.flag("force", matches!(self.request, Request::DeleteApp(_)))?,
            idempotency_key: self.asked.header("idempotency-key"),
            request_id: self.asked.header(REQUEST_ID.as_str()),
            defaults: cx.services.flags.defaults(),
            entry_bytes_max: cx.consensus.proposal_bytes_max(),
            deployments_max: cx.services.flags.max_running_deployments.into(),
            now,
            wall: cx.clock.wall(),
        };
        let catalog = self.asked.catalog();
        let plan = self.request.plan(&catalog, context)?;
        // A repetition writes nothing, and finds the version of its first attempt.
        if let Some(expected) = parameters
            .text("ifVersion")
            .filter(|_| !plan.writes.is_empty())
        {
            self.request.check_version(&catalog, &expected)?;
        }
        Ok(plan)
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
        Command::Audited(Audited {
            principal: self.asked.rights.principal().map(str::to_owned),
            action: action.to_owned(),
            object: match &self.request {
                Request::Cancel(id) => id.clone(),
                _ => audit::list(&deployment.scope),
            },
            command: Some(Box::new(Command::WriteDocuments(write))),
        })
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
