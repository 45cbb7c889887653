//! The router of all HTTP routes, APIs and web pages, with the middleware that they share.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request};
use axum::middleware::{from_fn, from_fn_with_state, map_request};
use regency_wire::path;

use super::doubt::{HeldRequests, hold_in_doubt};
use crate::access::route::RouteAccess;
use crate::access::{body, realm};
use crate::api::clusters::peer_proxy;
use crate::api::operator::{self, EventHub};
use crate::api::{self, ApiRoutes};
use crate::context::MasterContext;
use crate::flags::UiMode;
use crate::web;

/// Everything this master answers over HTTP.
pub(crate) fn router(cx: MasterContext, events: Arc<EventHub>) -> Router {
    let body_max = cx.max_request_bytes;
    let access = cx.access.clone();
    let peer_clusters = cx
        .clusters
        .flags
        .peer_clusters
        .is_some()
        .then(|| Arc::clone(&cx.clusters));
    let has_pages = cx.ui.ui != UiMode::Off;
    // The following layers belong to an outer router, so that they run before routing. The last layer added runs first.
    // A request is thus stripped of its cluster prefix, prepared for access control and authenticated. Then its body is
    // read, it is forwarded if it is for a peer cluster, and a browser is given the overview page for `/`.
    let mut outer_router = Router::new().fallback_service(inner_router(cx, events));
    if has_pages {
        outer_router = outer_router.layer(map_request(api::overview_for_browsers));
    }
    if let Some(peers) = peer_clusters.clone() {
        outer_router = outer_router.layer(from_fn_with_state(peers, peer_proxy::check_and_forward));
    }
    outer_router = outer_router
        .layer(from_fn_with_state((access.clone(), body_max), body::read))
        .layer(from_fn_with_state(access, realm::authenticate))
        .layer(map_request(prepare_for_access_control));
    if peer_clusters.is_some() {
        // A request for another cluster loses its `/clusters/NAME` first, so that it is authenticated like a local one.
        outer_router = outer_router.layer(map_request(peer_proxy::strip_prefix));
    }
    outer_router
}

/// The routes, with the layers that run after routing.
fn inner_router(cx: MasterContext, events: Arc<EventHub>) -> Router {
    let gate = cx.gate.clone();
    // This master answers or redirects the `local` routes. It may pass the `forwarded` ones on to the leader.
    let ApiRoutes { local, forwarded } = api::routers(&cx, events);
    let pages = if cx.ui.ui != UiMode::Off {
        web::routes(web::WebState::new(cx.clone(), forwarded.clone()))
    } else {
        Router::new()
    };
    local
        .merge(forwarded)
        .merge(pages)
        .fallback(operator::not_found)
        // `body::read`, in the outer router, enforces the size limit of each route instead.
        .layer(DefaultBodyLimit::disable())
        .layer(from_fn_with_state(cx, api::record_log_level))
        .layer(from_fn(api::routes::check_query))
        // Calls wait while no quorum has recently confirmed this leader.
        .layer(from_fn_with_state(HeldRequests::new(gate), hold_in_doubt))
        .layer(from_fn(api::record_latency))
}

/// Prepares a request for access control. The three steps share one layer, because each layer clones all those inside
/// it for every request (`Route` in axum's `src/routing/route.rs`).
async fn prepare_for_access_control(request: Request) -> Request {
    attach_route_access(normalize_path(drop_agent_stream(request)))
}

/// Drops the endless body of an agent that connected to the wrong port, so that it gets the 404 by which it
/// recognizes the mistake.
fn drop_agent_stream(request: Request) -> Request {
    if request.uri().path().starts_with("/regency.agent.") {
        request.map(|_| Body::empty())
    } else {
        request
    }
}

/// Attaches the class of a request's route, for the layers of access control.
fn attach_route_access(mut request: Request) -> Request {
    let path = request.uri().path();
    let access = match api::routes::find(request.method(), path) {
        Ok(route_match) => route_match.route.access,
        // The actions of web pages are not in the table of API routes. They start and stop tasks, so they are protected
        // like the API routes that do so.
        Err(_) if path.starts_with("/ui/actions/") => RouteAccess::Workload,
        Err(_) => RouteAccess::default(),
    };
    request.extensions_mut().insert(access);
    request
}

/// Reads the path as Mesos does.
fn normalize_path(mut request: Request) -> Request {
    let target = request.uri().path_and_query();
    let normalized = target.and_then(|target| path::normalize_target(target.as_str()));
    if let Some(uri) = normalized.and_then(|normalized| normalized.parse().ok()) {
        *request.uri_mut() = uri;
    }
    request
}
