//! Marathon's launch queue, `/v2/queue`. Only the leader knows back-offs and which agents are attached.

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

pub(in crate::api) async fn list(asked: RequestContext) -> Result<Response, WorkloadError> {
    let leader = asked.leader().await?;
    let index = asked.read_barrier().await?;
    let report = match asked.catalog().is_used() {
        true => round_after(&asked, index).await?,
        false => Arc::default(),
    };
    let encode = move || {
        reply::json(
            StatusCode::OK,
            json!({"queue": items(&asked, &leader, &report)}),
        )
    };
    Ok(spawn_on_read_pool(encode).await?)
}

async fn round_after(
    asked: &RequestContext,
    index: u64,
) -> Result<Arc<RoundReport>, WorkloadError> {
    let mut rounds = asked.cx.services.last_round.subscribe();
    let next = rounds.wait_for(|report| report.as_ref().is_some_and(|it| it.index >= index));
    let report = tokio::time::timeout(ROUND_WAIT, next)
        .await
        .ok()
        .and_then(|it| it.ok()?.clone());
    report.ok_or_else(|| {
        WorkloadError::unavailable("the service engine is not running; see the log of the leader")
    })
}

fn items(asked: &RequestContext, leader: &Leader, report: &RoundReport) -> Value {
    let RequestContext {
        cx,
        rights,
        parameters,
        ..
    } = asked;
    let catalog = asked.catalog();
    let jobs = cx.jobs.catalog();
    let mut view = QueueView {
        catalog: &catalog,
        cluster: cx.jobs.survey(&catalog, &jobs),
        rights,
        region: workload::region(leader),
        now: cx.consensus.cluster_time().unwrap_or(catalog.state().now()),
        wall: cx.clock.wall(),
    };
    let sees_all = rights.0.may_all(Action::ViewFrameworks) && rights.0.may_all(Action::ViewRoles);
    let with_offers = sees_all && parameters.all("embed").any(|it| it == "lastUnusedOffers");
    let visible = report
        .waiting
        .queue()
        .filter(|it| rights.may_view(Some(&it.definition.app.run_as())));
    let only = parameters.text("id");
    let wanted = visible.filter(|it| {
        only.as_ref()
            .is_none_or(|id| id == it.definition.app.id.as_str())
    });
    wanted
        .map(|demand| view.item(demand, with_offers))
        .collect()
}

pub(in crate::api) async fn reset_delay(asked: RequestContext) -> Result<Response, WorkloadError> {
    let app = &asked.app()?;
    asked.leader().await?;
    asked.read_barrier().await?;
    let run_as = asked.catalog().app(app, &asked.rights)?.1.app.run_as();
    asked
        .rights
        .authorize(Some(&run_as))
        .map_err(Error::Forbidden)?;
    asked.cx.services.engine.lock().await.reset_delay(app);
    Ok(StatusCode::NO_CONTENT.into_response())
}
