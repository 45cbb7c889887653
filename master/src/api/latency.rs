//! Middleware that records the latency of HTTP requests, by API and call.

use std::time::Instant;

use axum::extract::{MatchedPath, Request};
use axum::middleware::Next;
use axum::response::Response;

use crate::metrics;
use crate::metrics::mesos::REQUESTS;

/// Response extension with the name of the call, for routes that serve several calls.
#[derive(Debug, Clone)]
pub(super) struct CallName(String);

impl CallName {
    /// Attaches the Mesos name of a call to its response.
    pub(super) fn attach(response: &mut Response, name: &str) {
        let call_name = Self(name.to_ascii_lowercase());
        response.extensions_mut().insert(call_name);
    }

    /// Copies the name from one response to another.
    pub(super) fn copy(from: &Response, to: &mut Response) {
        if let Some(call_name) = from.extensions().get::<Self>() {
            to.extensions_mut().insert(call_name.clone());
        }
    }
}

/// Middleware of the router that applies [`with_latency`].
pub(crate) async fn record_latency(request: Request, next: Next) -> Response {
    if super::term_watch::is_long_poll(request.uri()) {
        return next.run(request).await;
    }
    let path = request.extensions().get::<MatchedPath>().cloned();
    with_latency(path.as_ref().map(MatchedPath::as_str), || next.run(request)).await
}

/// Counts a request of this route as in flight until its response begins, and records that time.
pub(crate) async fn with_latency<F: Future<Output = Response>>(
    route: Option<&str>,
    respond: impl FnOnce() -> F,
) -> Response {
    let _in_flight = REQUESTS.enter();
    let start = Instant::now();
    let response = respond().await;
    let (api, call) = metric_labels(route, response.extensions().get());
    ::metrics::histogram!(metrics::API_SECONDS, metrics::API => api, metrics::CALL => call)
        .record(start.elapsed());
    response
}

/// The labels `api` and `call` of a response.
fn metric_labels(route: Option<&str>, call_name: Option<&CallName>) -> (&'static str, String) {
    const OTHER: &str = "other";
    // The aliases of a route (`/master/state`, `/state.json`, `/state/`) share one label.
    let base_route = route.map(|route| {
        let route = route.strip_prefix("/master").unwrap_or(route);
        let route = route.strip_suffix(".json").unwrap_or(route);
        route.trim_matches('/')
    });
    let api = match base_route {
        Some("api/v1/scheduler") => "scheduler",
        Some("api/v1" | "api/v1/operator") => "operator",
        Some("") => return ("http", "index".to_owned()),
        route => return ("http", route.unwrap_or(OTHER).to_owned()),
    };
    let call = call_name.map_or(OTHER, |call_name| call_name.0.as_str());
    (api, call.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_named_by_their_call_or_route() {
        let subscribe = CallName("subscribe".to_owned());
        for (route, called, expected) in [
            (
                Some("/api/v1/scheduler"),
                Some(&subscribe),
                ("scheduler", "subscribe"),
            ),
            (
                Some("/master/api/v1/"),
                Some(&subscribe),
                ("operator", "subscribe"),
            ),
            (Some("/api/v1"), None, ("operator", "other")),
            (Some("/master/state.json"), None, ("http", "state")),
            (Some("/files/read/"), None, ("http", "files/read")),
            (Some("/"), None, ("http", "index")),
            (None, None, ("http", "other")),
        ] {
            let (api, call) = metric_labels(route, called);
            assert_eq!((api, call.as_str()), expected, "{route:?}");
        }
    }
}
