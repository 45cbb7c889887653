//! Common HTTP responses in Mesos' format: plain text, 202, 405, and redirects to the leader.

use axum::body::Body;
use axum::http::header::{ALLOW, CONTENT_TYPE, LOCATION};
use axum::http::{HeaderName, HeaderValue, Method, Response, StatusCode, Uri};

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

/// A plain text answer.
pub(crate) fn text(code: StatusCode, message: impl Into<String>) -> Response<Body> {
    let mut response = Response::new(Body::from(message.into()));
    *response.status_mut() = code;
    response.headers_mut().insert(CONTENT_TYPE, TEXT);
    response
}

/// 202 with an empty body.
pub(crate) fn accepted() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::ACCEPTED;
    response
}

/// 405 for a path that takes POST only.
pub(crate) fn only_post(method: &Method) -> Response<Body> {
    let message =
        format!("405 Method Not Allowed. Expecting one of {{ 'POST' }}, but received '{method}'.");
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, message);
    response
        .headers_mut()
        .insert(ALLOW, HeaderValue::from_static("POST"));
    response
}

/// 405 for a path that does not take this method.
pub(crate) async fn no_such_method(method: Method, uri: Uri) -> Response<Body> {
    let message = format!(
        "405 Method Not Allowed. '{method}' is no method of '{}'.",
        uri.path()
    );
    text(StatusCode::METHOD_NOT_ALLOWED, message)
}

/// Extension of a response that redirects to the leader: the leader's `host:port`.
#[derive(Debug, Clone)]
pub(crate) struct LeaderRedirect(pub(crate) String);

/// 307 to another master, protocol-relative as Mesos sends it.
pub(crate) fn redirect(http: &str, uri: &Uri) -> Response<Body> {
    let path = uri.path_and_query().map_or("/", |p| p.as_str());
    let Ok(location) = HeaderValue::from_str(&format!("//{http}{path}")) else {
        return no_leader();
    };
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    response.headers_mut().insert(LOCATION, location);
    response
        .extensions_mut()
        .insert(LeaderRedirect(http.to_owned()));
    response
}

/// Returns the 503 response for when there is no leader.
pub(crate) fn no_leader() -> Response<Body> {
    text(StatusCode::SERVICE_UNAVAILABLE, "No leader elected")
}

/// Header of a response to a request that needs a leader, found none, and was certainly not carried out.
pub(crate) const NOT_APPLIED: HeaderName = HeaderName::from_static("regency-not-applied");

/// Marks a response with [`NOT_APPLIED`], so that the first master to receive the request tries it again.
pub(crate) fn not_applied(mut response: Response<Body>) -> Response<Body> {
    response
        .headers_mut()
        .insert(NOT_APPLIED, HeaderValue::from_static("true"));
    response
}
