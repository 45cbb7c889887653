//! Path prefixes and path normalization of the agent's HTTP port, compatible with Mesos.

use axum::extract::Request;
use regency_wire::path;

/// Prefixes that every path may have: none, or the libprocess id of a Mesos agent, plain or percent-encoded.
pub(crate) const PREFIXES: [&str; 3] = ["", "/slave(1)", "/slave%281%29"];

/// Normalizes the request's path as Mesos does.
pub(crate) async fn normalize_path(mut request: Request) -> Request {
    let target = request.uri().path_and_query();
    let plain = target.and_then(|target| path::normalize_target(target.as_str()));
    if let Some(uri) = plain.and_then(|plain| plain.parse().ok()) {
        *request.uri_mut() = uri;
    }
    request
}
