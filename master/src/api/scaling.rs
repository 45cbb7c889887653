//! The routes of autoscaled apps, agent groups and gentle drains; [`regency_api::scaling`] has their bodies.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::Path;
use axum::routing::{get, put};
use axum::{Json, Router};
use regency_api::routes::{AGENT_GROUPS, AUTOSCALE, DRAINS};
use regency_api::scaling::{AutoscaleStatus, DrainList, DrainRequest, DrainStatus, GroupList};
use regency_auth::{Action, operation};
use regency_services::{PathId, evacuation};
use regency_state::model::Evacuation;
use regency_state::{
    Command, DocumentWrite, FEATURE_LEVEL_AUTOSCALING, SetEvacuation, State, WriteDocuments,
};
use regency_types::AgentId;
use regency_workload::{Error, Rights as _};

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError, typed_body};
use crate::context::MasterContext;

/// The wait for a round of the scaler.
const ROUND_TIMEOUT: Duration = Duration::from_secs(10);

type Reply<T> = Result<Json<T>, WorkloadError>;

pub(super) fn routes() -> Router<MasterContext> {
    Router::new()
        .route(&format!("{AUTOSCALE}/{{*app}}"), get(autoscale))
        .route(AGENT_GROUPS, get(|request| groups(request, 0)))
        .route(
            &format!("{AGENT_GROUPS}/{{name}}"),
            put(set_group).delete(remove_group),
        )
        .route(DRAINS, get(drains))
        .route(&format!("{DRAINS}/{{agent}}"), put(drain))
}

/// By name, because a request of a web page also has the parameters of that page's route.
#[derive(serde::Deserialize)]
struct AppPath {
    app: String,
}

async fn autoscale(
    request: RequestContext,
    Path(AppPath { app }): Path<AppPath>,
) -> Reply<AutoscaleStatus> {
    request.leader().await?;
    let (cx, id) = (
        &request.cx,
        PathId::new(&app).map_err(|_| Error::unknown("App", &app))?,
    );
    let catalog = cx.services.catalog(&cx.consensus);
    let status = cx
        .scaling
        .autoscaler()
        .status(catalog.app(&id, &request.rights)?.0);
    Ok(Json(status.ok_or_else(|| {
        Error::NotFound(format!("App '{id}' has no 'autoscale'"))
    })?))
}

/// The report of a round that has seen the log entry `index`.
async fn groups(request: RequestContext, index: u64) -> Reply<GroupList> {
    request.leader().await?;
    let mut reports = request.cx.scaling.last_round.subscribe();
    let report = reports.wait_for(|it| it.as_ref().is_some_and(|it| it.index >= index));
    let report = tokio::time::timeout(ROUND_TIMEOUT, report)
        .await
        .ok()
        .and_then(|it| it.ok()?.clone());
    let mut status = report
        .ok_or_else(|| WorkloadError::unavailable("the leader has not examined the groups yet"))?
        .status
        .clone();
    // These texts name apps and jobs, and quote the program.
    if !request.rights.may_view(None) {
        status.unserved.clear();
        for failure in status
            .groups
            .iter_mut()
            .filter_map(|it| it.failure.as_mut())
        {
            "an administrator can see why its machines do not come".clone_into(failure);
        }
        status
            .program_failures
            .fill("an administrator can see why".to_owned());
        status
            .groups
            .iter_mut()
            .flat_map(|it| &mut it.machines)
            .for_each(|it| it.reason = None);
    }
    Ok(Json(status))
}

async fn change_group(
    request: RequestContext,
    action: &str,
    name: &str,
    plan: impl Fn(&State) -> Result<DocumentWrite, Error>,
) -> Reply<GroupList> {
    request
        .rights
        .0
        .authorize(Action::AdministerCluster, Some(operation::AGENT_GROUPS))?;
    request
        .commit(action, name, |state| {
            Ok(Command::WriteDocuments(WriteDocuments {
                writes: vec![plan(state)?],
            }))
        })
        .await?;
    let index = request.cx.consensus.state().get().index;
    request.cx.scaling.groups_changed.notify_one();
    groups(request, index).await
}

async fn set_group(
    request: RequestContext,
    Path(name): Path<String>,
    body: Bytes,
) -> Reply<GroupList> {
    let (settings, machines_max) = (typed_body(&body)?, request.cx.scaling.flags.machines_max);
    change_group(request, "set_agent_group", &name, |state| {
        regency_scaling::request::set(state, &name, &settings, machines_max)
    })
    .await
}

async fn remove_group(request: RequestContext, Path(name): Path<String>) -> Reply<GroupList> {
    change_group(request, "remove_agent_group", &name, |state| {
        regency_scaling::request::remove(state, &name)
    })
    .await
}

async fn drains(request: RequestContext) -> Reply<DrainList> {
    request.read_barrier().await?;
    let drains = spawn_on_read_pool(move || {
        let RequestContext { cx, rights, .. } = &request;
        let (applied, catalog) = (
            cx.consensus.state().get(),
            cx.services.catalog(&cx.consensus),
        );
        let all = applied.state.agents().filter_map(|agent| {
            let cause = match agent.evacuation? {
                Evacuation::Drain => "operator",
                Evacuation::Decommission => "decommission",
                Evacuation::ScaleIn => "scale-in",
                Evacuation::Maintenance => "maintenance",
            };
            Some(DrainStatus {
                agent: agent.id.to_string(),
                cause: cause.to_owned(),
                waits_for: evacuation::remaining_work(&catalog, &applied.state, agent, rights),
            })
        });
        all.collect()
    });
    Ok(Json(DrainList {
        drains: drains.await?,
    }))
}

async fn drain(request: RequestContext, Path(id): Path<String>, body: Bytes) -> Reply<DrainList> {
    let DrainRequest { mark_gone } = typed_body(&body)?;
    request.rights.0.authorize(Action::DrainAgents, None)?;
    if mark_gone {
        request.rights.0.authorize(Action::MarkAgentsGone, None)?;
    }
    let plan = |state: &State| {
        Error::require_level(
            "a gentle drain",
            FEATURE_LEVEL_AUTOSCALING,
            state.feature_level(),
        )?;
        let agent = AgentId::new(&id)
            .ok()
            .filter(|it| state.agent(it).is_some())
            .ok_or_else(|| Error::unknown("Agent", &id))?;
        let evacuation = Some(if mark_gone {
            Evacuation::Decommission
        } else {
            Evacuation::Drain
        });
        Ok(Command::SetEvacuation(SetEvacuation { agent, evacuation }))
    };
    request.commit("drain_agent_gently", &id, plan).await?;
    drains(request).await
}
