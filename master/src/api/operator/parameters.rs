//! The parameters of an operator request, from its query or from a form in its body.

use std::collections::BTreeMap;

use axum::body::{Body, Bytes};
use axum::extract::{Form, FromRequest, Query, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method};

use super::error::OperatorError;

/// The parameters in a request's query.
pub(super) type Parameters = BTreeMap<String, String>;

/// Reads the query of a request; of a parameter given twice, the last counts.
pub(super) fn parse_query(parts: &Parts) -> Result<Parameters, OperatorError> {
    match Query::<Parameters>::try_from_uri(&parts.uri) {
        Ok(Query(parameters)) => Ok(parameters),
        Err(error) => Err(OperatorError::Malformed(error.body_text())),
    }
}

/// Parses the fields of a form. The request's content type is ignored, as in Mesos.
pub(super) async fn parse_form(bytes: Bytes) -> Result<BTreeMap<String, String>, OperatorError> {
    let mut request = Request::new(Body::from(bytes));
    *request.method_mut() = Method::POST;
    request.headers_mut().insert(
        CONTENT_TYPE,
        HeaderValue::from_static("application/x-www-form-urlencoded"),
    );
    match Form::from_request(request, &()).await {
        Ok(Form(fields)) => Ok(fields),
        Err(error) => Err(OperatorError::Malformed(error.body_text())),
    }
}
