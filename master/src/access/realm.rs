//! Which flag closes which route. For the routes of Mesos as in `Master::initialize` (`src/master/master.cpp`).

use axum::extract::{Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use regency_access::{Access, Denied, Realm};

/// Around all routes: authenticates a request before its body is read, and gives it its `Caller`.
pub(crate) async fn admit(
    State(access): State<Access>,
    request: Request,
    next: Next,
) -> Result<Response, Denied> {
    let (mut head, body) = request.into_parts();
    let caller = access
        .admit(&head, realm(&access, &head.method, head.uri.path()))
        .await?;
    head.extensions.insert(caller);
    Ok(next.run(Request::from_parts(head, body)).await)
}

fn realm(access: &Access, method: &Method, path: &str) -> Realm {
    // Closed by either flag. So is a new route that writes, until it is listed here.
    let strictest = if access.authenticates(Realm::ReadWrite) {
        Realm::ReadWrite
    } else {
        Realm::ReadOnly
    };
    let path = path
        .strip_prefix("/master/")
        .unwrap_or(path)
        .trim_start_matches('/');
    let parts: Vec<&str> = path.splitn(4, '/').collect();
    match parts[..] {
        ["health" | "livez" | "readyz" | "redirect" | "version" | "version.json" | "ping"] => {
            Realm::Open
        }
        ["metrics"] => Realm::Metrics,
        ["api", "v1", "scheduler"] => Realm::Scheduler,
        ["api" | "quota" | "machine", ..]
        | [
            "teardown" | "reserve" | "unreserve" | "create-volumes" | "destroy-volumes" | "weights",
        ]
        | ["maintenance", "schedule"] => Realm::ReadWrite,
        ["regency", "snapshot" | "audit"] | ["logging", ..] => strictest,
        _ if method.is_safe() => Realm::ReadOnly,
        _ => strictest,
    }
}
