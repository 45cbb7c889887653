//! The HTTP server: the routes of Mesos-DNS, Traefik's configuration, health and metrics.

mod context;
mod health;
mod listings;
mod lookups;
mod traefik;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use regency_http::server::{ConnectionTimeouts, Listener};
use regency_runtime::net::TcpListener;
use regency_telemetry::Metrics;
use regency_tls::Acceptor;

use self::context::Context;
use crate::metrics::HTTP_CLOSED;
use crate::state::State;

const TIMEOUTS: ConnectionTimeouts = ConnectionTimeouts {
    request: Duration::from_secs(10),
    idle: Duration::from_secs(120),
    unread: Duration::from_secs(10),
    closed_counter_name: HTTP_CLOSED,
};
const NOT_FOUND: &str = "No such route. There are /health, /metrics, /traefik, /v1/hosts/NAME, /v1/services/NAME, \
    /v1/enumerate, /v1/axfr, /v1/config and /v1/version\n";

/// Never returns.
pub(crate) async fn serve(
    listener: TcpListener,
    state: Arc<State>,
    masters: Vec<String>,
    metrics: Metrics,
) {
    let listener = Listener::new(listener, Acceptor::default(), state.flags.http);
    let render = move || async move {
        (
            [(CONTENT_TYPE, "text/plain; version=0.0.4")],
            metrics.render(),
        )
    };
    let router = Router::new()
        .route("/health", get(health::report))
        .route("/metrics", get(render))
        .route("/traefik", get(traefik::document))
        .route("/v1/version", get(lookups::version))
        .route("/v1/config", get(lookups::config))
        .route("/v1/hosts/{name}", get(lookups::hosts))
        .route("/v1/hosts/{name}/ports", get(lookups::ports))
        .route("/v1/services/{name}", get(lookups::services))
        .route("/v1/enumerate", get(listings::enumerate))
        .route("/v1/axfr", get(listings::axfr))
        .fallback((StatusCode::NOT_FOUND, NOT_FOUND))
        .with_state(Arc::new(Context::new(state, masters)));
    regency_http::server::serve(listener, router, TIMEOUTS, pending, pending()).await;
}
