//! The HTTP server, which drains all connections when this master loses leadership.
//!
//! A client that kept a connection to a deposed leader would continue to use the wrong master, so idle connections are
//! closed at once, and the others after their response. The streams of frameworks end with their term. Event streams,
//! downloads and `exec` sessions need no leader, and go on. A response can exempt its connection with a `DrainExemption`.

mod doubt;
mod router;

use axum::Router;
use regency_http::server::{ConnectionTimeouts, Listener, serve as serve_http};
use tokio::sync::watch;

pub(crate) use self::router::router;
use crate::leader::LeaderWatch;

/// Serves until `stop` is true.
pub(crate) async fn serve(
    listener: Listener,
    router: Router,
    limits: ConnectionTimeouts,
    leader: LeaderWatch,
    stop: watch::Receiver<bool>,
) {
    let drain_signal = || deposed(leader.clone());
    serve_http(listener, router, limits, drain_signal, stopped(stop)).await;
}

/// Completes when the server is to stop, or the sender of that signal is dropped.
async fn stopped(mut stop: watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Completes when a term that this master led ends.
async fn deposed(mut leader: LeaderWatch) {
    let has_led = leader.wait_for(Option::is_some).await.is_ok();
    let is_deposed = has_led && leader.wait_for(Option::is_none).await.is_ok();
    if !is_deposed {
        // The sender was dropped, so no further change of leadership is reported.
        std::future::pending().await
    }
}
