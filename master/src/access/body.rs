//! The reading of request bodies, with each route's size limit and required permissions.
//!
//! A large body takes memory before its handler can authorize it. So it is read only if the caller may perform at least
//! one of the ACL actions that its route serves.

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use regency_auth::{Access, Action, BodyRule, Caller};
use regency_wire::HasLayout as _;
use regency_wire::v1::{master, scheduler};

use super::route::RouteAccess;

/// Small, because a signing request is read before its sender is authenticated.
const SIGNING_REQUEST_BYTES_MAX: usize = 8 << 10;
/// An ID token may list hundreds of groups.
const LOGIN_BYTES_MAX: usize = 32 << 10;
/// Scheduler calls, apps and jobs require the right to register in some role.
const FRAMEWORK_ACTIONS: &[Action] = &[Action::RegisterFrameworks];
/// The actions of operator calls that contain lists.
const OPERATOR_ACTIONS: &[Action] = &[
    Action::UpdateQuotas,
    Action::UpdateWeights,
    Action::ReserveResources,
    Action::UnreserveResources,
    Action::CreateVolumes,
    Action::DestroyVolumes,
    Action::ResizeVolumes,
    Action::UpdateMaintenanceSchedules,
    Action::StartMaintenances,
    Action::StopMaintenances,
    Action::AdministerCluster,
];

/// Around all routes, after authentication: reads the body within `bytes_max` and the memory for requests.
pub(crate) async fn read<F: Future<Output = Response>>(
    access: &Access,
    bytes_max: usize,
    caller: &Caller,
    request: Request<Body>,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let (head, body) = request.into_parts();
    let route: RouteAccess = head.extensions.get().copied().unwrap_or_default();
    let path = head.uri.path();
    // The layout lists the fields of a Mesos call, from which the memory of the decoded call is estimated.
    let (layout, actions) = match path.strip_prefix("/master").unwrap_or(path) {
        // An unauthenticated framework names its principal in the body, so its rights cannot be checked yet.
        "/api/v1/scheduler" => (
            Some(scheduler::Call::LAYOUT),
            caller.principal().map(|_| FRAMEWORK_ACTIONS),
        ),
        "/api/v1" | "/api/v1/" | "/api/v1/operator" => {
            (Some(master::Call::LAYOUT), Some(OPERATOR_ACTIONS))
        }
        // Other bodies are not Mesos calls, so they have no message layout.
        _ => (None, actions_for_large_body(route, path, caller)),
    };
    let (bytes_max, limited_by) = match route {
        RouteAccess::AgentJoin => (SIGNING_REQUEST_BYTES_MAX, "the limit of signing requests"),
        RouteAccess::Login => (LOGIN_BYTES_MAX, "the limit of logins"),
        _ => (bytes_max, "--max-request-bytes"),
    };
    let rule = BodyRule {
        bytes_max,
        limited_by,
        layout,
        sender: caller.principal(),
        rights: actions.map(|actions| (caller, actions)),
    };
    access.run_with_body(rule, head, body, next).await
}

/// The actions of which the caller needs one to send a large body; `None` if it needs no permission.
fn actions_for_large_body(
    route: RouteAccess,
    path: &str,
    caller: &Caller,
) -> Option<&'static [Action]> {
    match route {
        RouteAccess::PeerCluster if caller.peer_cluster().is_some() => None,
        RouteAccess::Login => None,
        RouteAccess::Secrets => Some(&[Action::ManageSecrets]),
        RouteAccess::Workload => Some(FRAMEWORK_ACTIONS),
        // The web UI's editor of apps posts to these paths.
        _ if path.starts_with("/ui/actions/") => Some(FRAMEWORK_ACTIONS),
        _ => Some(OPERATOR_ACTIONS),
    }
}
