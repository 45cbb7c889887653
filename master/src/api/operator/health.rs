//! Endpoints about this master alone: `/health`, `/livez`, `/readyz`, `/redirect` and `/metrics`.

use std::net::SocketAddr;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::LOCATION;
use axum::http::{HeaderValue, Response, StatusCode};
use regency_state::MasterInfo;

use super::authorized::Operator;
use super::error::OperatorError;
use super::{LeaderLocation, OperatorContext, reply, route_with_master_prefix};
use crate::api::responses::no_leader;
use crate::api::spawn_on_read_pool;
use crate::query::offer::split_address;

/// Media type of Prometheus' text form.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    let router = route_with_master_prefix(router, "/health", health);
    let router = route_with_master_prefix(router, "/livez", health);
    let router = route_with_master_prefix(router, "/readyz", readyz::<C>);
    let router = route_with_master_prefix(router, "/redirect", redirect::<C>);
    router
        .route("/metrics", axum::routing::get(metrics::<C>))
        .route(
            "/metrics/workloads",
            axum::routing::get(workload_metrics::<C>),
        )
}

/// Reports only that the process responds, like Mesos' `/health`.
async fn health() -> Response<Body> {
    reply::empty_ok()
}

/// Whether this master can answer reads, and writes are committed.
async fn readyz<C: OperatorContext>(State(cx): State<C>) -> Result<Response<Body>, OperatorError> {
    cx.ready()?;
    cx.writable()?;
    Ok(reply::empty_ok())
}

/// Redirects to the leader, even if that is this master.
async fn redirect<C: OperatorContext>(State(cx): State<C>) -> Response<Body> {
    let http = match cx.leader() {
        LeaderLocation::There(http) => http,
        LeaderLocation::Here(()) => match cx.view().state.term() {
            Some(term) => host_and_port(&term.master),
            None => return no_leader(),
        },
        LeaderLocation::Nowhere => return no_leader(),
    };
    let Ok(location) = HeaderValue::from_str(&format!("//{http}")) else {
        return no_leader();
    };
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    response.headers_mut().insert(LOCATION, location);
    response
}

/// Returns a master's host name and port, as its followers report them.
fn host_and_port(master: &MasterInfo) -> String {
    let (_, port) = split_address(&master.http);
    match master.hostname.parse() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{}:{port}", master.hostname),
    }
}

async fn metrics<C: OperatorContext>(cx: Operator<C>) -> Response<Body> {
    reply::ok_with_body(PROMETHEUS, cx.metrics_text(&cx.caller))
}

async fn workload_metrics<C: OperatorContext>(
    cx: Operator<C>,
) -> Result<Response<Body>, OperatorError> {
    let text = spawn_on_read_pool(move || cx.workload_metrics_text(&cx.caller));
    let text = text.await.map_err(|error| {
        tracing::error!(%error, "cannot render the metrics of workloads");
        OperatorError::Failed("cannot render the metrics")
    })?;
    Ok(reply::ok_with_body(PROMETHEUS, text))
}
