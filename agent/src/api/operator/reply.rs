//! Builders of response bodies: JSON, JSONP, and v1 messages in the accepted content type.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Response};
use regency_wire::content::APPLICATION_JSON;
use regency_wire::{ContentType, WireMessage, encode};
use serde_json::Value as Json;

use crate::api::error::HttpError;

/// The query string of a request.
pub(super) type Parameters = BTreeMap<String, String>;

/// A JSON response; JSONP if the parameter `jsonp` names a function.
pub(super) fn json_response(
    parameters: &Parameters,
    json: &Json,
) -> Result<Response<Body>, HttpError> {
    let text = json.to_string();
    Ok(match parameters.get("jsonp") {
        None => response_with_body(APPLICATION_JSON, text),
        // Only names: anything else would let a link run a script of its author's choice in the
        // origin of this agent.
        Some(name) if is_function_name(name) => {
            response_with_body("text/javascript", format!("{name}({text})"))
        }
        Some(name) => {
            let message = format!("'jsonp' is the name of a function, not '{name}'");
            return Err(HttpError::bad_request(message));
        }
    })
}

fn is_function_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_$.[]".contains(c);
    !name.is_empty() && name.chars().all(plain)
}

/// A message in the form that the client accepts.
pub(super) fn v1_response<M: WireMessage>(accepted: ContentType, message: &M) -> Response<Body> {
    response_with_body(accepted.media_type(), encode(accepted, message))
}

fn response_with_body(media_type: &'static str, bytes: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(bytes.into());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_names_are_called() {
        let answer = |name: &str| {
            let parameters = [("jsonp".to_owned(), name.to_owned())].into();
            json_response(&parameters, &json!({"a": 1}))
        };
        let response = answer("cb").expect("a name");
        assert_eq!(response.headers()[CONTENT_TYPE], "text/javascript");
        for bad in ["", "alert(1)//", "a;b"] {
            assert_eq!(answer(bad).expect_err(bad).code.as_u16(), 400);
        }
    }
}
