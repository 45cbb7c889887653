//! Writes of the Marathon API: their plans and responses.
//!
//! Each write is planned as a *deployment*: the changes of apps that it causes, in steps. With `dryRun`, nothing is
//! committed, and the response has those steps.

use std::cell::LazyCell;
use std::sync::Arc;

use axum::http::header::LOCATION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use regency_services::request::{Context, KillMode, Plan, Request, TaskSelection};
use regency_services::{Action, Catalog, Deployment, Error, Rights, view};
use regency_workload::store::Store;
use serde_json::{Value, json};

use super::{RequestContext, WorkloadError, reply};
use crate::access::audit;
use crate::api::forward::REQUEST_ID;
use crate::api::spawn_on_read_pool;
use crate::api::workload::{WriteOutcome, WritePlan};
use crate::leader::Leader;
use crate::write_queue::{Change, PlanBase};

/// Plans a request, commits it unless it is a dry run, and builds the response.
pub(in crate::api) async fn answer(
    request: Request,
    context: RequestContext,
) -> Result<Response, WorkloadError> {
    let wants_warnings = context.parameters.bool_or("warnings", false)?;
    let request = Arc::new(request);
    let shared_request = Arc::clone(&request);
    let write = context.write(Store::Services, move |context, base| {
        plan(&shared_request, context, base)
    });
    // `after` is the state with the change applied, also in a dry run.
    let WriteOutcome {
        result: deployment,
        mut after,
    } = write.await?;
    let warnings = wants_warnings.then(|| {
        after.clone().services().request_warnings(
            &after.services_before_change(),
            &deployment,
            &context.rights,
        )
    });
    if !context.parameters.is_dry_run()? {
        return Ok(committed_response(
            &request,
            &mut after,
            &deployment,
            warnings,
        ));
    }
    let mut body = json!({"steps": view::deployment::steps(&deployment)});
    if let Some(warnings) = warnings {
        body["warnings"] = warnings.into();
    }
    if context.parameters.bool_or("plan", false)? {
        let leader = context.require_leader().await?;
        body["plan"] =
            spawn_on_read_pool(move || dry_run_details(&context, &leader, after, &deployment))
                .await?;
    }
    Ok(reply::json(StatusCode::OK, body))
}

/// The changed fields and a trial placement, for a dry run.
fn dry_run_details(
    context: &RequestContext,
    leader: &Leader,
    mut after: PlanBase,
    deployment: &Deployment,
) -> Value {
    let RequestContext {
        cx: master, rights, ..
    } = context;
    let catalogs_before_and_after = [&after.services_before_change(), &after.services()];
    let jobs = after.jobs();
    leader.with_leader_knowledge(|conditions| {
        let placement_context = view::plan::PlacementContext {
            conditions,
            runs: &regency_jobs::planning::active_runs(&jobs),
            default_roles: master
                .services
                .flags
                .accepted_resource_roles_default_behavior,
            region: crate::workload::region(leader),
        };
        let check_launch =
            |app: &_| rights.check_launch(app, &after.state, &leader.config.secret_keys);
        json!(view::plan::changes(
            catalogs_before_and_after,
            deployment,
            rights,
            placement_context,
            &check_launch
        ))
    })
}

/// Validates a request against the state `base`, and returns the writes to commit with the resulting deployment.
fn plan(
    request: &Request,
    context: &RequestContext,
    base: &mut PlanBase,
) -> Result<WritePlan<Deployment>, Error> {
    let RequestContext {
        cx: master,
        parameters,
        ..
    } = context;
    // A forced request supersedes the running deployments of its apps. The API documents that as the default only for
    // the deletion of an app (docs/reference/services-api.md).
    let forces_by_default = matches!(request, Request::DeleteApp(_));
    let plan_context = Context {
        rights: &context.rights,
        force: parameters.bool_or("force", forces_by_default)?,
        idempotency_key: context.idempotency_key(),
        request_id: context.header(REQUEST_ID.as_str()),
        defaults: master.services.flags.defaults(),
        stable_ports: master.services.flags.stable_ports,
        entry_bytes_max: master.consensus.proposal_bytes_max(),
        deployments_max: master.services.flags.max_running_deployments.into(),
        now: base.now,
        wall: master.clock.wall(),
    };
    let catalog = base.services();
    let Plan { deployment, writes } = request.plan(&catalog, plan_context)?;
    // A retried request writes nothing and skips the check, since its first attempt has changed the version.
    if !writes.is_empty() {
        for expected in parameters.all("ifVersion").filter(|it| !it.is_empty()) {
            request.check_version(&catalog, &deployment, expected)?;
        }
        if let Some(expected) = parameters.text("ifLastApply") {
            catalog.check_last_apply(&expected, &context.rights)?;
        }
        if let Some(application) = parameters.text("ifApplication") {
            catalog.check_application(&deployment, &application)?;
        }
    }
    let change = Change::from(writes);
    if parameters.bool_or("keepTraffic", false)? && !change.is_empty() {
        refuse_lost_traffic(
            request,
            &catalog,
            base.clone(),
            &change,
            &deployment,
            &context.rights,
        )?;
    }
    Ok(WritePlan {
        change,
        audit: Some(audit_record(request, &deployment)),
        // `request.plan` detects a retry itself.
        stores_result_for_retry: false,
        result: deployment,
    })
}

fn refuse_lost_traffic(
    request: &Request,
    before: &Catalog,
    mut base: PlanBase,
    change: &Change,
    deployment: &Deployment,
    rights: &dyn Rights,
) -> Result<(), Error> {
    // A change that the state refuses is reported when the queue applies it.
    if base.apply(change).is_err() {
        return Ok(());
    }
    let after = base.services();
    for app in &deployment.scope {
        let reason = match request {
            Request::Prune(_) => after.pruning_refusal(before, app, rights).or_else(|| {
                let jobs = base.jobs();
                let mut upstreams = jobs.upstreams(rights);
                let (job, _) =
                    upstreams.find(|(_, all)| all.values().any(|it| it.app == app.as_str()))?;
                Some(format!("the job {job} has it as an upstream"))
            }),
            _ => after.refusal(before, deployment, app, rights),
        };
        if let Some(reason) = reason {
            return Err(Error::Conflict(format!(
                "{app} is not changed: {reason}. Correct that, or accept it with --force"
            )));
        }
    }
    Ok(())
}

fn audit_record(request: &Request, deployment: &Deployment) -> (&'static str, String) {
    let action = match request {
        Request::CreateApp(_) => "create_app",
        Request::UpdateApp(..) | Request::UpdateApps(..) => "update_app",
        Request::RestartApp(_) => "restart_app",
        Request::Promote(_) => "promote_app",
        Request::DeleteApp(_) => "delete_app",
        Request::Prune(_) => "prune_apps",
        Request::DestroyVolume(_) => "destroy_volume",
        Request::ReleaseVolume(_) => "release_volume",
        Request::Kill(_, KillMode::Wipe) => "wipe_instances",
        Request::Kill(..) => "kill_instances",
        Request::CreateGroup(..) => "create_group",
        Request::UpdateGroup(..) => "update_group",
        Request::DeleteGroup(_) => "delete_group",
        Request::RollBackApp(..) => "roll_back_app",
        Request::RollBack(_) => "roll_back_deployment",
        Request::Cancel(_) => "cancel_deployment",
    };
    let object = match request {
        Request::Cancel(id) | Request::DestroyVolume(id) | Request::ReleaseVolume(id) => id.clone(),
        _ => audit::abbreviated_list(&deployment.scope),
    };
    (action, object)
}

fn committed_response(
    request: &Request,
    after: &mut PlanBase,
    deployment: &Deployment,
    warnings: Option<Vec<String>>,
) -> Response {
    let catalog = LazyCell::new(|| after.services());
    let result = || view::deployment::result(deployment);
    let killed = || view::task::killed(&catalog, deployment);
    let is_new = deployment
        .changes
        .first()
        .is_some_and(|it| it.action == Action::Start);
    // `created_in` is the collection below `/v2` that has a new member. Such a response is a 201 with a location.
    let (created_in, mut body) = match request {
        Request::CreateApp(_) => (
            Some("apps"),
            view::app::created(&catalog, deployment).unwrap_or_else(result),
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
    if let Some(warnings) = warnings {
        body["warnings"] = warnings.into();
    }
    let header_value = |text: &str| HeaderValue::from_str(text).expect("ids are ASCII");
    let mut response = reply::json(StatusCode::OK, body);
    response
        .headers_mut()
        .insert("marathon-deployment-id", header_value(&deployment.id));
    if let Some(kind) = created_in
        && let Some(id) = deployment.scope.first()
    {
        *response.status_mut() = StatusCode::CREATED;
        response
            .headers_mut()
            .insert(LOCATION, header_value(&format!("/v2/{kind}{id}")));
    }
    response
}
