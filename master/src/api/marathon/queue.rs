//! Marathon's launch queue, `/v2/queue`. Only the leader knows back-offs and which agents are attached.
//!
//! The service engine works in *rounds*. The report of each has the *demands* that still wait: the instances that an
//! app lacks.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use regency_auth::Action;
use regency_services::view::queue::QueueView;
use regency_services::{Error, Rights as _};
use serde_json::{Value, json};

use super::{RequestContext, WorkloadError, reply};
use crate::api::spawn_on_read_pool;
use crate::leader::Leader;
use crate::services::RoundReport;
use crate::workload;

/// Timeout for the engine to process the newest log entry.
const ROUND_WAIT: Duration = Duration::from_secs(5);

pub(in crate::api) async fn list(context: RequestContext) -> Result<Response, WorkloadError> {
    let leader = context.require_leader().await?;
    let index = context.read_barrier().await?;
    let has_ever_had_apps = context.catalog().is_used();
    let report = if has_ever_had_apps {
        wait_for_round(&context, index).await?
    } else {
        Arc::default()
    };
    let encode = move || {
        reply::json(
            StatusCode::OK,
            json!({"queue": queue_items(&context, &leader, &report)}),
        )
    };
    Ok(spawn_on_read_pool(encode).await?)
}

/// Waits for the report of a round that has seen the log entry `index`.
async fn wait_for_round(
    context: &RequestContext,
    index: u64,
) -> Result<Arc<RoundReport>, WorkloadError> {
    let mut rounds = context.cx.services.last_round.subscribe();
    let next =
        rounds.wait_for(|report| report.as_ref().is_some_and(|report| report.index >= index));
    let report = tokio::time::timeout(ROUND_WAIT, next)
        .await
        .ok()
        .and_then(|result| result.ok()?.clone());
    report.ok_or_else(|| {
        WorkloadError::unavailable("the service engine is not running; see the log of the leader")
    })
}

fn queue_items(context: &RequestContext, leader: &Leader, report: &RoundReport) -> Value {
    let RequestContext {
        cx,
        rights,
        parameters,
        ..
    } = context;
    let catalog = context.catalog();
    let jobs = cx.jobs.catalog();
    let mut view = QueueView {
        catalog: &catalog,
        cluster: cx.jobs.cluster_for_status_queries(&catalog, &jobs),
        rights,
        region: workload::region(leader),
        now: cx.consensus.cluster_time().unwrap_or(catalog.state().now()),
        wall: cx.clock.wall(),
    };
    let sees_all = rights.0.is_allowed_for_all_objects(Action::ViewFrameworks)
        && rights.0.is_allowed_for_all_objects(Action::ViewRoles);
    let with_offers = sees_all
        && parameters
            .all("embed")
            .any(|value| value == "lastUnusedOffers");
    let visible_demands = report
        .waiting
        .queue()
        .filter(|demand| rights.may_view(Some(&demand.definition.app.run_as())));
    let app_id = parameters.text("id");
    let demands = visible_demands.filter(|demand| {
        let app = &demand.definition.app;
        app_id.as_ref().is_none_or(|id| id == app.id.as_str())
    });
    demands
        .map(|demand| view.item(demand, with_offers))
        .collect()
}

/// Ends the back-off of an app, if the caller may run that app.
pub(in crate::api) async fn reset_delay(
    context: RequestContext,
) -> Result<Response, WorkloadError> {
    let app = &context.app_id()?;
    context.require_leader().await?;
    context.read_barrier().await?;
    let run_as = {
        let catalog = context.catalog();
        let (_, definition) = catalog.app(app, &context.rights)?;
        definition.app.run_as()
    };
    context
        .rights
        .authorize(Some(&run_as))
        .map_err(Error::from)?;
    context.cx.services.engine.lock().await.reset_delay(app);
    Ok(StatusCode::NO_CONTENT.into_response())
}
