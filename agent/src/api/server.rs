//! The agent's HTTP server: admission and path normalization around the operator and executor routes.
//!
//! As in Mesos, paths also work below `/slave(1)/`, and some with the suffix `.json`.

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn_with_state, map_request};
use regency_http::server::{ConnectionTimeouts, Listener, serve as serve_http};

use super::admission::body::{self, BodyLimits};
use super::admission::guard::{self, Guard};
use super::error::HttpError;
use super::url::normalize_path;

/// Serves for ever.
pub(crate) async fn serve(
    listener: Listener,
    limits: ConnectionTimeouts,
    guard: Guard,
    bodies: BodyLimits,
    routes: Router,
) {
    // A request passes the layers from the bottom up; `body::read` applies its own size limits. The outer router lets
    // the path be normalized before routing, so the access guard and `routes` read the same path.
    let routes = Router::new()
        .fallback_service(routes.fallback(not_found))
        .layer(DefaultBodyLimit::disable())
        .layer(from_fn_with_state(bodies, body::read))
        .layer(from_fn_with_state(Arc::new(guard), guard::check))
        .layer(map_request(normalize_path));
    let never_close = std::future::pending;
    let never_stop = std::future::pending();
    serve_http(listener, routes, limits, never_close, never_stop).await;
}

/// The 404 response, with the text of Mesos.
async fn not_found() -> HttpError {
    HttpError::not_found("404 Not Found.")
}
