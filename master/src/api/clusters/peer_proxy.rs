//! The proxy for `/clusters/NAME/…`, which forwards requests to a peer cluster, and the checks of requests from
//! peers.
//!
//! The prefix is taken off first, so a request is authenticated here like one for the same route of this cluster.
//!
//! A peer sends two kinds of requests: those of its *users*, which its proxy passes on, and those of its *masters*
//! themselves, which go to `/regency/peer/…`. The *home* is this cluster.

use std::ops::ControlFlow;
use std::sync::Arc;

use axum::BoxError;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use percent_encoding::percent_decode_str;
use regency_api::clusters::unknown_name_message;
use regency_api::routes;
use regency_auth::peer::CLUSTER_HEADER;
use regency_auth::{Action, Caller};

use crate::access::route::RouteAccess;
use crate::api::workload::WorkloadError;
use crate::clusters::PeerClusters;
use crate::metrics::clusters::count_request;

/// Marks the request of a user, as opposed to one of the masters themselves.
const USER_REQUEST_HEADER: HeaderName = HeaderName::from_static("regency-front");
/// The headers that are passed on. Credentials and cookies are not among them.
const REQUEST_HEADERS: [&str; 12] = [
    "accept",
    "accept-encoding",
    "content-encoding",
    "content-type",
    "idempotency-key",
    "if-none-match",
    "last-event-id",
    "message-accept",
    "message-content-type",
    "range",
    "regency-request-id",
    "user-agent",
];
/// The name prefixes of the response headers that are passed back.
const RESPONSE_HEADER_PREFIXES: [&str; 14] = [
    "accept-ranges",
    "allow",
    "content-disposition",
    "content-encoding",
    "content-length",
    "content-range",
    "content-type",
    "etag",
    "marathon-",
    "message-content-type",
    "regency-",
    "retry-after",
    "warning",
    "x-marathon-",
];
/// The path prefixes that are neither forwarded to a peer nor accepted from one.
const LOCAL_ROUTES: [&str; 14] = [
    routes::AGENT_CERTIFICATES,
    routes::AUDIT_LOG_LEVEL,
    routes::CLUSTERS,
    routes::LAST_BACKUP,
    routes::LOGIN,
    routes::REENCRYPT_SECRETS,
    routes::SECRETS,
    routes::SNAPSHOT,
    routes::TOKENS,
    "/api/v1/scheduler",
    "/clusters",
    "/logging",
    "/redirect",
    "/ui",
];

/// The reason why a request must not pass between clusters.
#[derive(Debug, thiserror::Error)]
enum CrossClusterDenial {
    #[error(
        "pages, the scheduler API, and routes of tokens, joins, secrets, snapshots, log levels and further clusters are not passed between clusters; ask that cluster's own masters"
    )]
    LocalRoute,
    #[error("a request is passed on to one cluster only")]
    SecondHop,
    #[error(
        "Not authorized: the callers of a peer need entries in the enforced --acls of the cluster that was called"
    )]
    NoAcls,
    #[error(
        "Not authorized: the cluster that was called must grant the principal '{0}' get_endpoints with the paths ANY"
    )]
    NoEndpointGrant(String),
}

/// Request extension: the cluster that the stripped prefix named.
#[derive(Debug, Clone)]
struct TargetCluster(String);

/// Moves the prefix `/clusters/NAME` from the path into a [`TargetCluster`]. Runs before routing.
pub(crate) fn strip_prefix(mut request: Request) -> Request {
    let target = request
        .uri()
        .path_and_query()
        .and_then(|target| target.as_str().strip_prefix("/clusters/"));
    let parts = target.map(|rest| rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len())));
    if let Some((name, rest)) = parts
        && let Ok(uri) = format!("/{}", rest.trim_start_matches('/')).parse()
    {
        let cluster = TargetCluster(name.to_owned());
        request.extensions_mut().insert(cluster);
        *request.uri_mut() = uri;
    }
    request
}

/// The response to a path that still begins with `/clusters/NAME` when it is routed.
pub(crate) async fn without_peers() -> Response {
    let message =
        "this master passes nothing on: it has no --peer-clusters, or the path names two clusters";
    WorkloadError::Status(StatusCode::NOT_FOUND, message.to_owned()).into_response()
}

/// Checks a request that comes from a peer, and forwards a request that names a peer. Runs after authentication.
/// Any other request goes on.
pub(crate) async fn check_and_forward(
    clusters: &Arc<PeerClusters>,
    caller: &Caller,
    request: Request,
) -> ControlFlow<Response, Request> {
    let is_from_peer = request.headers().contains_key(CLUSTER_HEADER);
    if is_from_peer && let Err(denial) = check_request_of_peer(caller, &request) {
        return ControlFlow::Break(
            WorkloadError::Status(StatusCode::FORBIDDEN, denial.to_string()).into_response(),
        );
    }
    match request.extensions().get().cloned() {
        Some(TargetCluster(name)) if clusters.home.as_ref() != Some(&name) => {
            let result = forward_to_peer(clusters, &name, caller.clone(), request).await;
            count_request(match &result {
                Ok(_) => "answered",
                Err((StatusCode::BAD_GATEWAY, _)) => "unreachable",
                Err(_) => "refused",
            });
            ControlFlow::Break(result.unwrap_or_else(|(status, message)| {
                WorkloadError::Status(status, message).into_response()
            }))
        }
        _ => ControlFlow::Continue(request),
    }
}

fn is_route_of_masters(request: &Request) -> bool {
    request.extensions().get() == Some(&RouteAccess::PeerCluster)
}

/// Checks that users may call this route across clusters. Both sides check it, since neither trusts the other.
fn check_route_of_user(request: &Request) -> Result<(), CrossClusterDenial> {
    // The path is normalized first, so that `/master//logging` counts as `/logging`.
    let decoded = percent_decode_str(request.uri().path()).decode_utf8_lossy();
    let segments = decoded
        .split('/')
        .filter(|segment| !segment.is_empty())
        .skip_while(|segment| *segment == "master");
    let path: String = segments.flat_map(|segment| ["/", segment]).collect();
    let is_local_route = path.is_empty()
        || is_route_of_masters(request)
        || LOCAL_ROUTES.iter().any(|prefix| path.starts_with(prefix));
    if is_local_route {
        return Err(CrossClusterDenial::LocalRoute);
    }
    Ok(())
}

/// Checks a request from a peer. Its caller lacks a principal only if this cluster has neither authentication nor ACLs.
fn check_request_of_peer(caller: &Caller, request: &Request) -> Result<(), CrossClusterDenial> {
    if request.extensions().get::<TargetCluster>().is_some() {
        return Err(CrossClusterDenial::SecondHop);
    }
    let is_from_masters =
        is_route_of_masters(request) && !request.headers().contains_key(USER_REQUEST_HEADER);
    if is_from_masters {
        check_request_of_peer_masters(caller, request)
    } else {
        check_request_of_peer_user(caller, request)
    }
}

/// A peer's masters may always read this cluster's summary. Their writes, which place runs here, need enforced ACLs.
fn check_request_of_peer_masters(
    caller: &Caller,
    request: &Request,
) -> Result<(), CrossClusterDenial> {
    let is_authenticated_write = caller.principal().is_some() && !request.method().is_safe();
    if is_authenticated_write && !caller.is_under_acls() {
        return Err(CrossClusterDenial::NoAcls);
    }
    Ok(())
}

/// A peer's users need `get_endpoints`, because some routes and parts of responses have no ACL of their own.
fn check_request_of_peer_user(
    caller: &Caller,
    request: &Request,
) -> Result<(), CrossClusterDenial> {
    check_route_of_user(request)?;
    let Some(principal) = caller.principal() else {
        return Ok(());
    };
    if !caller.is_under_acls() {
        return Err(CrossClusterDenial::NoAcls);
    }
    if !caller.is_allowed_for_all_objects(Action::GetEndpoints) {
        return Err(CrossClusterDenial::NoEndpointGrant(principal.to_owned()));
    }
    Ok(())
}

/// Sends a user's request to the peer `name`, and streams its response. The error has the status and message for the
/// client.
async fn forward_to_peer(
    clusters: &PeerClusters,
    name: &str,
    caller: Caller,
    request: Request,
) -> Result<Response, (StatusCode, String)> {
    let unreachable = |reason: anyhow::Error| {
        (
            StatusCode::BAD_GATEWAY,
            format!("cluster {name} is unreachable: {reason}"),
        )
    };
    let link = clusters.link(name).ok_or_else(|| {
        (
            StatusCode::NOT_FOUND,
            unknown_name_message(name, &clusters.names()),
        )
    })?;
    check_route_of_user(&request).map_err(|denial| (StatusCode::FORBIDDEN, denial.to_string()))?;
    let slot = link.slots.try_acquire(caller.principal()).ok_or_else(|| {
        (StatusCode::SERVICE_UNAVAILABLE, format!("as many requests to {name} as --peer-requests-max allows are in progress; try again"))
    })?;
    link.check_usable().await.map_err(unreachable)?;

    let (mut head, body) = request.into_parts();
    // An outer layer has already enforced the size limit.
    let body = to_bytes(body, usize::MAX)
        .await
        .map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
    head.headers = filter_headers(&head.headers, |header| REQUEST_HEADERS.contains(&header));
    head.headers
        .insert(USER_REQUEST_HEADER, HeaderValue::from_static("true"));
    caller.set_forwarded_principal(&mut head.headers);
    let (response, peer_silence) = link.forward(head, body).await.map_err(unreachable)?;

    let (mut head, body) = response.into_parts();
    let is_redirect = head.status.is_redirection() && head.status != StatusCode::NOT_MODIFIED;
    if head.status == StatusCode::UNAUTHORIZED || is_redirect {
        return Err(unreachable(anyhow::anyhow!(
            "it responds with {}, which is not passed on",
            head.status
        )));
    }
    head.headers = response_headers(&head.headers, name);
    let end = async move {
        // The request keeps its slot until the body ends.
        let _slot = slot;
        // Only a revoked or expired credential ends the caller's access. The callback that would check this
        // cluster's ACLs always allows, because the peer applies its own.
        tokio::select! {
            () = peer_silence => {}
            () = caller.access_revoked("peer cluster", |_| std::future::ready(true)) => {}
        }
    };
    Ok(Response::from_parts(head, stream_until(body, end)))
}

/// Streams a body, and fails it when `end` completes, so that the client does not mistake a part for the whole.
fn stream_until(body: Incoming, end: impl Future<Output = ()> + Send + 'static) -> Body {
    Body::from_stream(futures::stream::try_unfold(
        (body, Box::pin(end)),
        |(mut body, mut end)| async move {
            let frame = tokio::select! {
                biased;
                () = &mut end => return Err(BoxError::from("the peer is silent, or the caller's credential has ended")),
                frame = body.frame() => frame.transpose()?,
            };
            Ok(frame.map(|frame| (frame.into_data().unwrap_or_default(), (body, end))))
        },
    ))
}

fn filter_headers(headers: &HeaderMap, is_kept: impl Fn(&str) -> bool) -> HeaderMap {
    headers
        .iter()
        .filter(|(name, _)| is_kept(name.as_str()))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// The headers of a peer's response, as the client gets them. A browser must not run the peer's content in this
/// master's origin, so pages and scripts become plain text.
fn response_headers(peer_headers: &HeaderMap, cluster: &str) -> HeaderMap {
    let mut headers = filter_headers(peer_headers, |name| {
        RESPONSE_HEADER_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
    });
    let is_active_content = |value: &HeaderValue| {
        let media_type = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
        ["html", "script", "xml", "css"]
            .iter()
            .any(|word| media_type.contains(word))
    };
    if headers.get_all(CONTENT_TYPE).iter().any(is_active_content) {
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("text/plain; charset=utf-8"),
        );
    }
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    let location = peer_headers
        .get(LOCATION)
        .and_then(|value| Uri::try_from(value.as_bytes()).ok());
    if let Some(uri) = location
        && let Ok(value) = format!("/clusters/{cluster}{}", uri.path()).parse::<HeaderValue>()
    {
        headers.append(LOCATION, value);
    }
    headers
}
