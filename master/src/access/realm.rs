//! Authentication of requests, and the realm of each route; for Mesos' routes as in `Master::initialize`
//! (`src/master/master.cpp`).
//!
//! A *realm* is a group of routes for which one flag turns authentication on, such as `--authenticate-http-readonly`.

use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::http::request::Parts;
use regency_auth::{Access, AccessDenied, Caller, Realm};
use regency_tls::{Identity, Transport};

use super::cookies;
use super::route::RouteAccess;

/// Authenticates a request of any route before its body is read, and attaches its `Caller`.
pub(crate) async fn authenticate(
    access: &Access,
    request: Request,
) -> Result<(Caller, Request), AccessDenied> {
    let (mut head, body) = request.into_parts();
    let route: RouteAccess = head.extensions.get().copied().unwrap_or_default();
    let realm = realm_of_request(
        |realm| access.requires_authentication(realm),
        route,
        &head.method,
        head.uri.path(),
    );
    // To read the endpoints of tasks, an agent needs no credentials beyond its TLS certificate.
    let is_agent = route == RouteAccess::Endpoints && agent_name(&head).is_some();
    let realm = if is_agent { Realm::Open } else { realm };
    if route == RouteAccess::Login {
        access.admit_login(&head).await?;
    }
    cookies::use_token(access, &mut head.headers);
    let caller = access.admit(&head, realm).await?;
    head.extensions.insert(caller.clone());
    // Unauthenticated clients reach the open routes, which need no body. It is dropped, since forwarding would buffer
    // it.
    let body = match realm {
        // The credential is in the body, whose size the module `body` limits.
        Realm::Open if matches!(route, RouteAccess::AgentJoin | RouteAccess::Login) => body,
        Realm::Open | Realm::Metrics => Body::empty(),
        Realm::ReadOnly | Realm::ReadWrite | Realm::Scheduler => body,
    };
    Ok((caller, Request::from_parts(head, body)))
}

/// The name in the certificate of a request, if that is an agent's.
pub(crate) fn agent_name(head: &Parts) -> Option<&str> {
    match head.extensions.get()? {
        Transport::Tls(Some(Identity::Agent(name))) => Some(name),
        _ => None,
    }
}

/// The realm of a request. `authenticates` tells whether a realm requires authentication.
fn realm_of_request(
    authenticates: impl Fn(Realm) -> bool,
    route: RouteAccess,
    method: &Method,
    path: &str,
) -> Realm {
    // A realm that requires authentication if either the read-only or the read-write realm does.
    let strictest = if authenticates(Realm::ReadWrite) {
        Realm::ReadWrite
    } else {
        Realm::ReadOnly
    };
    let path = path
        .strip_prefix("/master/")
        .unwrap_or(path)
        .trim_start_matches('/');
    let parts: Vec<&str> = path.splitn(4, '/').collect();
    let affects_tasks = matches!(route, RouteAccess::Workload | RouteAccess::Secrets);
    let authenticates_only_frameworks =
        || !authenticates(strictest) && authenticates(Realm::Scheduler);
    // The first arm that matches decides. Some routes are recognized by their path, and others by the `RouteAccess`
    // that they are marked with.
    match parts[..] {
        // These routes have a fixed realm, whatever the method.
        ["health" | "livez" | "readyz" | "redirect" | "version" | "version.json" | "ping"] => {
            Realm::Open
        }
        _ if matches!(route, RouteAccess::AgentJoin | RouteAccess::Login) => Realm::Open,
        ["metrics"] => Realm::Metrics,
        ["api", "v1", "scheduler"] => Realm::Scheduler,
        ["api" | "quota" | "machine", ..]
        | [
            "teardown" | "reserve" | "unreserve" | "create-volumes" | "destroy-volumes" | "weights",
        ]
        | ["maintenance", "schedule"] => Realm::ReadWrite,
        // On these routes, even reads are authenticated like writes.
        ["logging", ..] => strictest,
        _ if route == RouteAccess::Confidential => strictest,
        // On all other routes, the realm depends on whether the method reads or writes.
        _ if method.is_safe() => Realm::ReadOnly,
        // These writes decide what runs, so they must not be open while frameworks have to authenticate.
        _ if affects_tasks && authenticates_only_frameworks() => Realm::Scheduler,
        _ => strictest,
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    #[test]
    fn writes_to_apps_and_jobs_need_authentication_if_any_way_to_start_tasks_does() {
        for closed in [Realm::Scheduler, Realm::ReadOnly, Realm::ReadWrite] {
            let of = |method| {
                realm_of_request(
                    |realm| realm == closed,
                    RouteAccess::Workload,
                    &method,
                    "/v2/apps",
                )
            };
            assert_eq!(
                [Method::POST, Method::PUT, Method::DELETE].map(of),
                [closed; 3]
            );
            assert_eq!(of(Method::GET), Realm::ReadOnly);
        }
    }

    #[tokio::test]
    async fn a_route_without_authentication_gets_no_body() {
        let access = Access::default();
        for (path, expected) in [("/health", ""), ("/metrics", ""), ("/api/v1", "text")] {
            let request = axum::http::Request::post(path).body(Body::from("text"));
            let Ok((_, request)) = authenticate(&access, request.expect("a request")).await else {
                panic!("{path} is refused");
            };
            let body = to_bytes(request.into_body(), usize::MAX).await;
            assert_eq!(body.expect("a body"), expected.as_bytes(), "{path}");
        }
    }
}
