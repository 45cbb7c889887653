//! The handler of `/system/stats.json`: load, CPUs and memory of this master's host.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::Response;
use axum::http::request::Parts;
use axum::routing::any;
use regency_telemetry::SystemStats;

use super::OperatorContext;
use super::error::OperatorError;
use super::jsonp::JsonpCallback;
use super::parameters::parse_query;

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    let stats = |State(_): State<C>, parts: Parts| async move { stats(&parts) };
    ["/system/stats", "/system/stats.json"]
        .iter()
        .fold(router, |router, path| router.route(path, any(stats)))
}

fn stats(parts: &Parts) -> Result<Response<Body>, OperatorError> {
    let callback = JsonpCallback::from_parameters(&parse_query(parts)?)?;
    let machine = SystemStats::measure().map_err(|error| {
        tracing::warn!(%error, "cannot read system statistics");
        OperatorError::Failed("cannot read system statistics")
    })?;
    Ok(callback.respond_with(&machine))
}
