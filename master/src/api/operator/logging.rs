//! Endpoints for this master's log level: `/logging/toggle` and SET_LOGGING_LEVEL.

use axum::Router;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Response, StatusCode};
use axum::routing::any;
use regency_auth::{Action, Caller};
use regency_telemetry::{LogLevelError, LogLevelOverride, log_level};
use regency_wire::v1::master::call::SetLoggingLevel;

use super::OperatorContext;
use super::error::OperatorError;
use super::parameters::parse_query;
use super::reply::empty_ok;
use crate::api::responses::text;

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    router.route(
        "/logging/toggle",
        any(|caller: Caller, parts: Parts| async move { toggle(&caller, &parts) }),
    )
}

/// Returns the level, or changes it if both parameters are given.
fn toggle(caller: &Caller, parts: &Parts) -> Result<Response<Body>, OperatorError> {
    caller.authorize(Action::GetEndpoints, Some("/logging/toggle"))?;
    let parameters = parse_query(parts)?;
    let parameter = |name: &str| parameters.get(name).map(String::as_str);
    let level_override = LogLevelOverride::from_query(parameter("level"), parameter("duration"));
    match level_override.map_err(malformed)? {
        None => Ok(text(StatusCode::OK, format!("{}\n", log_level()))),
        Some(level_override) => set(caller, level_override),
    }
}

/// Carries out SET_LOGGING_LEVEL.
pub(super) fn set_level(
    caller: &Caller,
    call: Option<&SetLoggingLevel>,
) -> Result<Response<Body>, OperatorError> {
    caller.authorize(Action::SetLogLevel, None)?;
    let missing =
        || OperatorError::Malformed("Expecting 'set_logging_level' to be present".to_owned());
    let call = call.ok_or_else(missing)?;
    let level_override = LogLevelOverride::from_call(call.level, call.duration.nanoseconds);
    set(caller, level_override.map_err(malformed)?)
}

fn malformed(error: LogLevelError) -> OperatorError {
    OperatorError::Malformed(error.to_string())
}

/// The response has the change as an extension, for the audit trail.
fn set(caller: &Caller, level_override: LogLevelOverride) -> Result<Response<Body>, OperatorError> {
    level_override.set(caller.principal()).map_err(|error| {
        tracing::error!(%error, level = level_override.level, "cannot change log level");
        OperatorError::Failed("cannot change log level")
    })?;
    let mut response = empty_ok();
    response.extensions_mut().insert(level_override);
    Ok(response)
}
