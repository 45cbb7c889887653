//! Handlers that read and change the log level: `/logging/toggle` and SET_LOGGING_LEVEL.

use axum::body::Body;
use axum::extract::Query;
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse;
use regency_auth::Caller;
use regency_telemetry::{LogLevelOverride, log_level};
use regency_wire::v1::agent::call::SetLoggingLevel;

use super::reply::Parameters;
use crate::api::error::HttpError;

/// Returns the level, or changes it if both parameters are given.
pub(super) async fn toggle(
    caller: Caller,
    Query(parameters): Query<Parameters>,
) -> Result<Response<Body>, HttpError> {
    let parameter = |name: &str| parameters.get(name).map(String::as_str);
    let level_override = LogLevelOverride::from_query(parameter("level"), parameter("duration"));
    match level_override.map_err(HttpError::bad_request)? {
        // With a trailing newline, as in Mesos.
        None => Ok(format!("{}\n", log_level()).into_response()),
        Some(level_override) => apply_override(&caller, level_override),
    }
}

/// Carries out SET_LOGGING_LEVEL.
pub(super) fn set_level(
    caller: &Caller,
    call: &SetLoggingLevel,
) -> Result<Response<Body>, HttpError> {
    let level_override = LogLevelOverride::from_call(call.level, call.duration.nanoseconds);
    apply_override(caller, level_override.map_err(HttpError::bad_request)?)
}

fn apply_override(
    caller: &Caller,
    level_override: LogLevelOverride,
) -> Result<Response<Body>, HttpError> {
    level_override.set(caller.principal()).map_err(|error| {
        tracing::error!(%error, level = level_override.level, "cannot change log level");
        HttpError::internal("cannot change log level")
    })?;
    Ok(StatusCode::OK.into_response())
}
