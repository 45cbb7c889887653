//! HTTP response helpers that only the operator API uses.

use axum::body::Body;
use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::http::{HeaderValue, Method, Response, StatusCode, Uri};

use super::authorized::Operator;
use super::consistency::{AGE_HEADER, INDEX_HEADER};
use super::{LeaderLocation, OperatorContext, OwnedView};
use crate::api::responses::{no_leader, not_applied, redirect, text};

/// 200 with a body of this type.
pub(super) fn ok_with_body(media_type: &'static str, bytes: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(bytes.into());
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

/// 200 with an empty body.
pub(super) fn empty_ok() -> Response<Body> {
    Response::new(Body::empty())
}

/// 405 with the allowed methods.
pub(super) fn not_allowed(method: &Method, allowed: &'static [&'static str]) -> Response<Body> {
    let quoted: Vec<String> = allowed.iter().map(|name| format!("'{name}'")).collect();
    let message = format!(
        "405 Method Not Allowed. Expecting one of {{ {} }}, but received '{method}'.",
        quoted.join(", ")
    );
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, message);
    if let Ok(allow) = HeaderValue::from_str(&allowed.join(", ")) {
        response.headers_mut().insert(ALLOW, allow);
    }
    response
}

/// 400 with a message.
pub(super) fn bad_request(message: impl Into<String>) -> Response<Body> {
    text(StatusCode::BAD_REQUEST, message)
}

/// The response to a write if this master does not lead; `None` on the leader.
pub(super) fn redirect_unless_leader<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
) -> Option<Response<Body>> {
    match cx.leader() {
        LeaderLocation::Here(()) => None,
        LeaderLocation::There(http) => Some(redirect(&http, uri)),
        LeaderLocation::Nowhere => Some(not_applied(no_leader())),
    }
}

/// Adds a header with the index of the last log entry that the response reflects.
pub(super) fn with_index(mut response: Response<Body>, index: u64) -> Response<Body> {
    response
        .headers_mut()
        .insert(INDEX_HEADER, HeaderValue::from(index));
    response
}

/// Adds headers with the log index that the response reflects and its maximum age.
pub(super) fn with_index_and_age(response: Response<Body>, view: &OwnedView) -> Response<Body> {
    let mut response = with_index(response, view.index);
    if let Some(age) = view.age {
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        response
            .headers_mut()
            .insert(AGE_HEADER, HeaderValue::from(age_ms));
    }
    response
}
