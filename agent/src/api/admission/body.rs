//! Middleware that reads request bodies, with a size limit that depends on the route and the caller.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::middleware::Next;
use axum::response::Response;
use regency_auth::{Access, Action, BodyRule};
use regency_wire::HasLayout as _;
use regency_wire::content::APPLICATION_RECORDIO;
use regency_wire::v1::{agent, executor};

use super::guard::Client;
use super::realms::RoutePolicy;
use crate::session::executors::AllowedInstances;

/// Size limit of a call of `/api/v1`.
const CALL_BYTES_MAX: usize = 4 * 1024 * 1024;
/// ACL actions of the calls that carry a command. An operator may send a large body only with one of them.
const LAUNCH_ACTIONS: &[Action] = &[
    Action::LaunchNestedContainersAsUser,
    Action::LaunchNestedContainerSessionsAsUser,
    Action::LaunchStandaloneContainers,
];

/// The settings of [`read`].
#[derive(Debug, Clone)]
pub(crate) struct BodyLimits {
    pub(crate) access: Access,
    pub(crate) executor_call_bytes_max: usize,
}

/// Reads the body within the memory budget for requests. Runs after `guard`, which has identified the caller.
pub(crate) async fn read(
    State(limits): State<BodyLimits>,
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    let client = head.extensions.get::<Client>().cloned();
    // The body's memory is charged to its sender. An executor is named by the container in its token, which is in
    // `Client` on the operator API, and in `AllowedInstances` on the executor API.
    let container = match (&client, head.extensions.get::<AllowedInstances>()) {
        (Some(Client::Executor(claims)), _) | (_, Some(AllowedInstances::Token(claims))) => {
            Some(claims.container.clone())
        }
        _ => None,
    };
    let operator = match &client {
        Some(Client::Operator(caller)) => Some(caller),
        Some(Client::Executor(_)) | None => None,
    };
    let content_type = head.headers.get(CONTENT_TYPE);
    let is_stream = content_type.is_some_and(|it| it == APPLICATION_RECORDIO);
    // `limited_by` names the source of the size limit in the error message. `layout` describes the fields of the
    // expected call, and is used to estimate how much memory the body will take once it is decoded.
    let (bytes_max, limited_by, layout) = match RoutePolicy::for_path(head.uri.path()) {
        // A stream is passed on unread; its records have limits of their own.
        RoutePolicy::AgentApi if is_stream => {
            return next.run(Request::from_parts(head, body)).await;
        }
        RoutePolicy::AgentApi => (CALL_BYTES_MAX, "the limit of calls", agent::Call::LAYOUT),
        RoutePolicy::ExecutorApi => (
            limits.executor_call_bytes_max,
            "twice --max-waiting-status-bytes",
            executor::Call::LAYOUT,
        ),
        // No other route has a body.
        _ => return next.run(Request::from_parts(head, Body::empty())).await,
    };
    let rule = BodyRule {
        bytes_max,
        limited_by,
        layout: Some(layout),
        sender: container.as_deref().or_else(|| operator?.principal()),
        rights: operator.map(|caller| (caller, LAUNCH_ACTIONS)),
    };
    limits
        .access
        .run_with_body(rule, head, body, |request| next.run(request))
        .await
}
