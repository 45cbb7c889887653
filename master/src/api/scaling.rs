//! The routes of autoscaled apps, agent groups and gentle drains; [`regency_api::scaling`] has their bodies.
//!
//! An *agent group* is a set of machines that the leader's scaler grows and shrinks in *rounds*, by calls of the
//! operator's *machine program*. A *gentle drain*, or evacuation, empties an agent without kills: apps move their
//! instances away, and other tasks are awaited.

use std::time::Duration;

use axum::Json;
use regency_api::scaling::{AutoscaleStatus, DrainList, DrainRequest, DrainStatus, GroupList};
use regency_auth::{Action, operation};
use regency_services::{PathId, evacuation};
use regency_state::model::Evacuation;
use regency_state::{Command, DocumentWrite, SetEvacuation, State};
use regency_types::AgentId;
use regency_workload::store::Store;
use regency_workload::{Error, Rights as _};

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError, WritePlan};

/// The wait for a round of the scaler.
const ROUND_TIMEOUT: Duration = Duration::from_secs(10);

type Reply<T> = Result<Json<T>, WorkloadError>;

/// Returns the autoscaler's status for one app.
pub(super) async fn autoscale(request: RequestContext) -> Reply<AutoscaleStatus> {
    request.require_leader().await?;
    let cx = &request.cx;
    let app = request.path_value("app");
    let id = PathId::new(app).map_err(|_| Error::unknown("App", app))?;
    let catalog = cx.services.catalog(&cx.consensus);
    let (service, _definition) = catalog.app(&id, &request.rights)?;
    let status = cx.scaling.autoscaler().status(service);
    Ok(Json(status.ok_or_else(|| {
        Error::NotFound(format!("App '{id}' has no 'autoscale'"))
    })?))
}

pub(super) async fn list_groups(request: RequestContext) -> Reply<GroupList> {
    let any_index = 0;
    groups_as_of(request, any_index).await
}

/// Waits for a round of the scaler that has seen the log entry `index`, and returns the groups of its report.
async fn groups_as_of(request: RequestContext, index: u64) -> Reply<GroupList> {
    request.require_leader().await?;
    let mut reports = request.cx.scaling.last_round.subscribe();
    let recent_report = reports.wait_for(|last_report| {
        last_report
            .as_ref()
            .is_some_and(|report| report.index >= index)
    });
    let report = match tokio::time::timeout(ROUND_TIMEOUT, recent_report).await {
        Ok(Ok(report)) => report.clone(),
        Ok(Err(_)) | Err(_) => None,
    };
    let report = report
        .ok_or_else(|| WorkloadError::unavailable("the leader has not examined the groups yet"))?;
    let mut status = report.status.clone();
    let sees_all_workloads = request.rights.may_view(None);
    if !sees_all_workloads {
        redact(&mut status);
    }
    Ok(Json(status))
}

/// Removes the texts that name apps and jobs, or quote the machine program.
fn redact(list: &mut GroupList) {
    list.unserved.clear();
    list.program_failures
        .fill("an administrator can see why".to_owned());
    for group in &mut list.groups {
        if let Some(failure) = &mut group.failure {
            "an administrator can see why its machines do not come".clone_into(failure);
        }
        for machine in &mut group.machines {
            machine.reason = None;
        }
    }
}

/// Commits the write that `plan` makes for the named group, and returns the groups once the scaler has seen it.
async fn change_group(
    request: RequestContext,
    action: &'static str,
    plan: impl Fn(&State, &str) -> Result<DocumentWrite, Error> + Send + Sync + 'static,
) -> Reply<GroupList> {
    request
        .caller()
        .authorize(Action::AdministerCluster, Some(operation::AGENT_GROUPS))?;
    let write = request.write(Store::Scaling, move |request, base| {
        let name = request.path_value("name");
        // The write has no result of its own, hence `()`: the response comes from the scaler's next report.
        Ok(WritePlan::new(
            action,
            name,
            vec![plan(&base.state, name)?],
            (),
        ))
    });
    write.await?;
    let index = request.cx.consensus.state().get().index;
    request.cx.scaling.groups_changed.notify_one();
    groups_as_of(request, index).await
}

pub(super) async fn set_group(request: RequestContext) -> Reply<GroupList> {
    let settings = request.typed_body()?;
    let machines_max = request.cx.scaling.flags.machines_max;
    change_group(request, "set_agent_group", move |state, name| {
        regency_scaling::request::set(state, name, &settings, machines_max)
    })
    .await
}

pub(super) async fn remove_group(request: RequestContext) -> Reply<GroupList> {
    change_group(
        request,
        "remove_agent_group",
        regency_scaling::request::remove,
    )
    .await
}

pub(super) async fn list_drains(request: RequestContext) -> Reply<DrainList> {
    request.read_barrier().await?;
    let drains = spawn_on_read_pool(move || {
        let RequestContext { cx, rights, .. } = &request;
        let applied = cx.consensus.state().get();
        let catalog = cx.services.catalog(&cx.consensus);
        let statuses = applied.state.agents().filter_map(|agent| {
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
        statuses.collect()
    });
    Ok(Json(DrainList {
        drains: drains.await?,
    }))
}

pub(super) async fn drain(request: RequestContext) -> Reply<DrainList> {
    let DrainRequest { mark_gone } = request.typed_body()?;
    request.caller().authorize(Action::DrainAgents, None)?;
    if mark_gone {
        request.caller().authorize(Action::MarkAgentsGone, None)?;
    }
    let write = request.write(Store::Scaling, move |request, base| {
        let state = &base.state;
        let id = request.path_value("agent_id");
        let agent = AgentId::new(id)
            .ok()
            .filter(|agent| state.agent(agent).is_some())
            .ok_or_else(|| Error::unknown("Agent", id))?;
        let evacuation = Some(if mark_gone {
            Evacuation::Decommission
        } else {
            Evacuation::Drain
        });
        let command = Command::SetEvacuation(SetEvacuation { agent, evacuation });
        Ok(WritePlan::new("drain_agent_gently", id, command, ()))
    });
    write.await?;
    list_drains(request).await
}
