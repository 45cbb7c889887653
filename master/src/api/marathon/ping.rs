//! `/ping`, which Marathon and Metronome answer differently (docs/adr/0074).

use axum::http::header::{ACCEPT, CONTENT_TYPE, USER_AGENT};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use serde_json::json;

use super::reply;

pub(in crate::api) async fn handle(headers: HeaderMap) -> Response {
    if prefers_json(&headers) && !is_metronome_client(&headers) {
        reply::json(StatusCode::OK, json!("pong"))
    } else {
        "pong".into_response()
    }
}

/// Marathon answers such a request with a JSON string (`ping` in its `SystemResource`).
fn prefers_json(headers: &HeaderMap) -> bool {
    let accept = headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    let first_type = accept.and_then(|types| types.split([',', ';']).next());
    first_type.is_some_and(|media_type| media_type.trim().eq_ignore_ascii_case("application/json"))
}

/// Of the Python clients `dcos-metronome` and `marathon`, only the second sends a content type without a body
/// (`_do_request` in `client.py` of each).
fn is_metronome_client(headers: &HeaderMap) -> bool {
    let user_agent = headers.get(USER_AGENT);
    user_agent.is_some_and(|value| value.as_bytes().starts_with(b"python-requests/"))
        && !headers.contains_key(CONTENT_TYPE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_client_gets_the_answer_of_its_own_server() {
        const JSON: &str = "application/json";
        const PYTHON: &str = "python-requests/2.32.3";
        for (values, expected) in [
            (&[JSON][..], "\"pong\""),
            (&["application/json; charset=utf-8, */*"], "\"pong\""),
            (&["text/plain, application/json"], "pong"),
            (&["*/*"], "pong"),
            (&[], "pong"),
            (&[JSON, PYTHON], "pong"),
            (&[JSON, PYTHON, JSON], "\"pong\""),
        ] {
            let names = [ACCEPT, USER_AGENT, CONTENT_TYPE].into_iter();
            let headers = names
                .zip(values.iter().map(|it| it.parse().unwrap()))
                .collect();
            let body = axum::body::to_bytes(handle(headers).await.into_body(), 100).await;
            assert_eq!(body.unwrap(), expected, "{values:?}");
        }
    }
}
