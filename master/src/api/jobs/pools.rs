//! The routes of `/regency/pools` and `/regency/budgets`, which [`regency_api::pools`] lists.

use std::sync::Arc;

use axum::response::Response;
use regency_api::pools::{Pool, PoolList};
use regency_auth::Action;
use regency_jobs::request::{Request, pools};
use regency_state::{Command, FEATURE_LEVEL_POOLS, Refusal, State, UpdatePool};
use regency_workload::Error;
use regency_workload::json::deserialize_with_path;

use super::JobRequest;
use super::native::ok;
use crate::access::{audit, permissions};
use crate::api::spawn_on_read_pool;
use crate::api::workload::{RequestContext, WorkloadError, WriteRules};

pub(super) async fn answer_pools(
    request: &JobRequest,
    method: &str,
    path: &[&str],
) -> Result<Response, WorkloadError> {
    let (name, force) = (
        path.join("/"),
        request.asked.parameters.flag("force", false)?,
    );
    match (method, path.is_empty()) {
        ("GET", _) => {}
        ("PUT" | "PATCH", false) => {
            let settings = deserialize_with_path(&request.json()?)?;
            change(&request.asked, &name, |state| {
                pools::update(state, &name, &settings, force)
            })
            .await?;
        }
        ("DELETE", false) => {
            let catalog = || request.asked.cx.jobs.catalog();
            change(&request.asked, &name, |state| {
                pools::removal(state, &catalog(), &name, force)
            })
            .await?;
        }
        (_, true) => return Err(request.no_route("GET")),
        (_, false) => return Err(request.no_route("GET, PUT, PATCH, DELETE")),
    }
    request.asked.read_barrier().await?;
    let (asked, is_read) = (Arc::clone(&request.asked), method == "GET");
    if path.is_empty() || method == "DELETE" {
        let pools = spawn_on_read_pool(move || asked.cx.jobs.visible_pools(&asked.rights)).await?;
        return Ok(ok(&PoolList { pools }));
    }
    // Who has changed a pool may see the result.
    let all = spawn_on_read_pool(move || match is_read {
        true => asked.cx.jobs.visible_pools(&asked.rights),
        false => asked.cx.jobs.pools(&asked.rights),
    });
    let found: Option<Pool> = all.await?.into_iter().find(|it| it.name == name);
    Ok(ok(&found.ok_or_else(|| Error::unknown("Pool", name))?))
}

async fn change(
    request: &RequestContext,
    name: &str,
    plan: impl Fn(&State) -> Result<UpdatePool, Error>,
) -> Result<(), WorkloadError> {
    let caller = &request.rights.0;
    caller.authorize(Action::UpdateQuotas, Some(name))?;
    let rules = WriteRules {
        feature_level: Some(("pools", FEATURE_LEVEL_POOLS)),
        refusal_error: |refusal| match refusal {
            Refusal::QuotaOvercommitted(reason) => Error::Conflict(reason),
            other => Error::invalid("/", other.to_string()),
        },
        ..WriteRules::default()
    };
    let authorized_plan = |_| async {
        let applied = request.cx.consensus.state().get();
        let command = Command::UpdatePool(plan(&applied.state)?);
        permissions::authorize_command(caller, &applied.state, &command)?;
        Ok(audit::with_audit_record(&applied.state, caller.principal(), command).into())
    };
    request.write(rules, authorized_plan).await.map(drop)
}

pub(super) async fn answer_budgets(
    request: &JobRequest,
    method: &str,
    path: &[&str],
) -> Result<Response, WorkloadError> {
    let principal = path.join("/");
    match (method, path.is_empty()) {
        ("GET", true) => {
            request.asked.read_barrier().await?;
        }
        ("PUT" | "PATCH", false) => {
            let settings = deserialize_with_path(&request.json()?)?;
            request
                .write(Request::SetBudget(principal, settings))
                .await?;
        }
        ("DELETE", false) => drop(request.write(Request::RemoveBudget(principal)).await?),
        (_, true) => return Err(request.no_route("GET")),
        (_, false) => return Err(request.no_route("PUT, PATCH, DELETE")),
    }
    let asked = Arc::clone(&request.asked);
    Ok(ok(&spawn_on_read_pool(move || {
        asked.cx.jobs.visible_budgets(&asked.rights)
    })
    .await?))
}
