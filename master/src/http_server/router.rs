//! The router of all HTTP routes, APIs and web pages, with the steps that they share.
//!
//! The steps before routing are plain functions, because each layer of axum clones all those inside it for every
//! request (`Route` in its `src/routing/route.rs`). For the same reason scheduler calls skip the routing.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use regency_auth::Caller;
use regency_wire::path;
use tower::ServiceExt as _;

use super::doubt::{HeldRequests, hold_in_doubt};
use crate::access::route::RouteAccess;
use crate::access::{body, realm};
use crate::api::clusters::peer_proxy;
use crate::api::operator::{self, EventHub};
use crate::api::{self, ApiRoutes, scheduler};
use crate::context::MasterContext;
use crate::flags::UiMode;
use crate::web;

/// Everything this master answers over HTTP.
pub(crate) fn router(cx: MasterContext, events: Arc<EventHub>) -> Router {
    let held_requests = HeldRequests::new(cx.gate.clone());
    let dispatcher = Arc::new(Dispatcher {
        routes: inner_router(cx.clone(), events, Arc::clone(&held_requests)),
        held_requests,
        has_peers: cx.clusters.flags.peer_clusters.is_some(),
        cx,
    });
    Router::new().fallback_service(tower::service_fn(move |request| {
        let dispatcher = Arc::clone(&dispatcher);
        Box::pin(async move { Ok::<_, Infallible>(dispatcher.respond(request).await) })
    }))
}

struct Dispatcher {
    cx: MasterContext,
    routes: Router,
    held_requests: Arc<HeldRequests>,
    has_peers: bool,
}

impl Dispatcher {
    /// Authenticates a request, reads its body, and passes it on.
    async fn respond(&self, mut request: Request) -> Response {
        if self.has_peers {
            // A request for another cluster is authenticated like a local one.
            request = peer_proxy::strip_prefix(request);
        }
        let request = normalize_path(drop_agent_stream(request));
        let request = attach_route_access(api::dcos::strip_prefix(request));
        let access = &self.cx.access;
        let login_prompt = web::LoginPrompt::for_request(&self.cx, &request);
        let (caller, request) = match (realm::authenticate(access, request).await, login_prompt) {
            (Ok(admitted), _) => admitted,
            (Err(denial), Some(prompt)) => return prompt.instead_of(denial),
            (Err(denial), None) => return denial.into_response(),
        };
        let bytes_max = self.cx.max_request_bytes;
        body::read(access, bytes_max, &caller, request, |request| {
            self.route(&caller, request)
        })
        .await
    }

    async fn route(&self, caller: &Caller, mut request: Request) -> Response {
        if self.has_peers {
            request = match Box::pin(peer_proxy::check_and_forward(
                &self.cx.clusters,
                caller,
                request,
            ))
            .await
            {
                ControlFlow::Continue(request) => request,
                ControlFlow::Break(response) => return response,
            };
        }
        if is_plain_scheduler_call(&request) {
            return self.call_scheduler(caller, request).await;
        }
        if self.cx.ui.ui != UiMode::Off {
            request = api::overview_for_browsers(request);
        }
        let Ok(response) = self.routes.clone().oneshot(request).await;
        response
    }

    /// With those layers of [`inner_router`] that act on a call without a query.
    async fn call_scheduler(&self, caller: &Caller, request: Request) -> Response {
        let (head, body) = request.into_parts();
        // It is in memory, and within its limit.
        let body = match axum::body::to_bytes(body, usize::MAX).await {
            Ok(body) => body,
            Err(error) => return api::text(StatusCode::BAD_REQUEST, error.to_string()),
        };
        let call = || scheduler::call(State(self.cx.clone()), caller.clone(), head, body);
        api::with_latency(Some(scheduler::PATH), || self.held_requests.hold(call)).await
    }
}

fn is_plain_scheduler_call(request: &Request) -> bool {
    let uri = request.uri();
    let path = uri.path().strip_prefix("/master").unwrap_or(uri.path());
    request.method() == Method::POST && path == scheduler::PATH && uri.query().is_none()
}

/// The routes, with the layers that run after routing.
fn inner_router(
    cx: MasterContext,
    events: Arc<EventHub>,
    held_requests: Arc<HeldRequests>,
) -> Router {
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
        // `body::read` enforces the size limit of each route instead.
        .layer(DefaultBodyLimit::disable())
        .layer(from_fn_with_state(cx, api::record_log_level))
        .layer(from_fn(api::routes::check_query))
        // Calls wait while no quorum has recently confirmed this leader.
        .layer(from_fn_with_state(held_requests, hold_in_doubt))
        .layer(from_fn(api::record_latency))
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

/// Attaches the class of a request's route, for access control.
fn attach_route_access(mut request: Request) -> Request {
    if is_plain_scheduler_call(&request) {
        request.extensions_mut().insert(RouteAccess::default());
        return request;
    }
    let path = request.uri().path();
    let access = match api::routes::find(request.method(), path) {
        Ok(route_match) => route_match.route.access,
        // The actions of web pages are not in the table of API routes. They start and stop tasks, so they are protected
        // like the API routes that do so.
        Err(_) if path.starts_with("/ui/actions/") => RouteAccess::Workload,
        Err(_) if web::is_login_step(path) => RouteAccess::Login,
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
