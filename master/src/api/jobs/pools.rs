//! The handlers of `/regency/pools` and `/regency/budgets`. The types of their bodies are in [`regency_api::pools`].
//!
//! A *pool* is a top-level role with its share of the cluster. A *budget* holds the credits with which a principal pays
//! for runs in pools that have a price.

use axum::Json;
use regency_api::pools::{BudgetList, Pool, PoolList};
use regency_auth::Action;
use regency_jobs::request::{Request, pools};
use regency_state::{Command, Refusal, UpdatePool};
use regency_workload::Error;
use regency_workload::json::deserialize_with_path;
use regency_workload::store::Store;

use crate::access::{audit, permissions};
use crate::api::spawn_on_read_pool;
use crate::api::workload::{RequestContext, WorkloadError, WritePlan, WriteRules};
use crate::write_queue::PlanBase;

type Reply<T> = Result<Json<T>, WorkloadError>;

pub(in crate::api) async fn list(request: RequestContext) -> Reply<PoolList> {
    request.read_barrier().await?;
    let pools = spawn_on_read_pool(move || request.cx.jobs.visible_pools(&request.rights)).await?;
    Ok(Json(PoolList { pools }))
}

pub(in crate::api) async fn get(request: RequestContext) -> Reply<Pool> {
    let Json(PoolList { pools }) = list(request.clone()).await?;
    select_pool_in_path(&request, pools)
}

fn select_pool_in_path(request: &RequestContext, pools: Vec<Pool>) -> Reply<Pool> {
    let name = request.path_value("name");
    let pool = pools.into_iter().find(|it| it.name == name);
    Ok(Json(pool.ok_or_else(|| Error::unknown("Pool", name))?))
}

pub(in crate::api) async fn set(request: RequestContext) -> Reply<Pool> {
    let settings = deserialize_with_path(&request.json()?)?;
    change_pool(&request, move |base, name, force| {
        pools::update(&base.state, name, &settings, force)
    })
    .await?;
    // A caller that may change a pool may also see the result.
    spawn_on_read_pool(move || {
        select_pool_in_path(&request, request.cx.jobs.pools(&request.rights))
    })
    .await?
}

pub(in crate::api) async fn remove(request: RequestContext) -> Reply<PoolList> {
    let plan = |base: &mut PlanBase, name: &str, force| {
        let catalog = base.jobs();
        pools::removal(&base.state, &catalog, name, force)
    };
    change_pool(&request, plan).await?;
    list(request).await
}

/// Authorizes and commits a change of the pool in the path. `plan` gets the newest state, the pool's name and the
/// parameter `force`.
async fn change_pool(
    request: &RequestContext,
    plan: impl Fn(&mut PlanBase, &str, bool) -> Result<UpdatePool, Error> + Send + Sync + 'static,
) -> Result<(), WorkloadError> {
    let force = request.parameters.bool_or("force", false)?;
    request
        .caller()
        .authorize(Action::UpdateQuotas, Some(request.path_value("name")))?;
    let rules = WriteRules {
        store: Store::Settings,
        refusal_error: |refusal| match refusal {
            Refusal::QuotaOvercommitted(reason) => Error::Conflict(reason),
            other => Error::invalid("/", other.to_string()),
        },
    };
    let write = request.write(rules, move |request, base| {
        let command = Command::UpdatePool(plan(base, request.path_value("name"), force)?);
        permissions::authorize_command(request.caller(), &base.state, &command)
            .map_err(|denied| Error::Forbidden(denied.to_string()))?;
        let (action, object) = audit::describe(&command);
        Ok(WritePlan::new(action, &object, command, ()))
    });
    write.await.map(drop)
}

pub(in crate::api) async fn list_budgets(request: RequestContext) -> Reply<BudgetList> {
    request.read_barrier().await?;
    Ok(spawn_on_read_pool(move || Json(request.cx.jobs.visible_budgets(&request.rights))).await?)
}

pub(in crate::api) async fn set_budget(request: RequestContext) -> Reply<BudgetList> {
    let settings = deserialize_with_path(&request.json()?)?;
    let change = Request::SetBudget(request.path_value("principal").to_owned(), settings);
    request.write_jobs(change).await?;
    list_budgets(request).await
}

pub(in crate::api) async fn remove_budget(request: RequestContext) -> Reply<BudgetList> {
    let change = Request::RemoveBudget(request.path_value("principal").to_owned());
    request.write_jobs(change).await?;
    list_budgets(request).await
}
