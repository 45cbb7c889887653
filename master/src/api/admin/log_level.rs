//! Audit records for changes of the log level. Each master has its own level, and only the leader writes the trail.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Query, Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use regency_api::audit::LogLevelChange;
use regency_auth::{AccessDenied, Action, Caller};
use regency_telemetry::LogLevelOverride;

use super::audit;
use crate::context::{CurrentLeader, MasterContext};

const ACTION: &str = "set_log_level";
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// Middleware for all routes: records the change of the log level that a response carries as an extension.
pub(crate) async fn record_log_level(
    State(cx): State<MasterContext>,
    request: Request,
    next: Next,
) -> Response {
    let caller = request.extensions().get::<Caller>().cloned();
    let authorization = request.headers().get(AUTHORIZATION).cloned();
    let response = next.run(request).await;
    let (Some(level_override), Some(caller)) =
        (response.extensions().get::<LogLevelOverride>(), caller)
    else {
        return response;
    };
    let change = LogLevelChange {
        master: cx.consensus.node().0,
        level: level_override.level,
        duration_ms: u64::try_from(level_override.lasting.as_millis()).unwrap_or(u64::MAX),
    };
    match cx.leader() {
        CurrentLeader::There(leader) => {
            if let Err(error) =
                send_to_leader(&cx, &leader.http, &caller, authorization, &change).await
            {
                tracing::warn!(action = ACTION, %error, "audit record may not be committed");
            }
        }
        CurrentLeader::Here(_) | CurrentLeader::Nowhere => {
            record_locally(&cx, &caller, &change).await
        }
    }
    response
}

async fn send_to_leader(
    cx: &MasterContext,
    leader: &str,
    caller: &Caller,
    authorization: Option<HeaderValue>,
    change: &LogLevelChange,
) -> anyhow::Result<()> {
    let (mut head, ()) = axum::http::Request::new(()).into_parts();
    head.method = Method::POST;
    if let Some(value) = authorization {
        head.headers.insert(AUTHORIZATION, value);
    }
    caller.set_forwarded_principal(&mut head.headers);
    let path = change.path();
    let response = cx
        .http
        .forward(leader, &path, &head, Bytes::new(), LEADER_TIMEOUT);
    let status = response.await?.status();
    anyhow::ensure!(status.is_success(), "the leader answered {status}");
    Ok(())
}

/// Handles a follower's request. A caller that may change the log level can have only that recorded, and only under its
/// own principal.
pub(in crate::api) async fn record_for_follower(
    State(cx): State<MasterContext>,
    caller: Caller,
    Query(change): Query<LogLevelChange>,
) -> Result<StatusCode, AccessDenied> {
    // The level is changed by `/logging/toggle` or by SET_LOGGING_LEVEL, so the permission for either is enough.
    if !caller.may(Action::GetEndpoints, Some("/logging/toggle")) {
        caller.authorize(Action::SetLogLevel, None)?;
    }
    record_locally(&cx, &caller, &change).await;
    Ok(StatusCode::ACCEPTED)
}

async fn record_locally(cx: &MasterContext, caller: &Caller, change: &LogLevelChange) {
    let duration = humantime::format_duration(Duration::from_millis(change.duration_ms));
    let object = format!(
        "master {}: level {} for {duration}",
        change.master, change.level
    );
    audit::record(cx, caller, ACTION, object).await;
}
