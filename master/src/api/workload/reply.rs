//! JSON responses and errors of the APIs of services and jobs. Errors have a `message`, which clients print.

use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use regency_workload::Error;
use serde_json::json;
use tokio::task::JoinError;

use crate::api::forward::Idempotent;
use crate::api::responses;

/// The reason why this master does not carry out a request.
#[derive(Debug)]
pub(in crate::api) enum WorkloadError {
    Request(Error),
    Status(StatusCode, String),
    /// The request must go to the leader at this address.
    NotLeader(String, Box<Uri>),
    /// This master stopped leading before it did anything.
    LeadershipLost,
}

impl WorkloadError {
    pub(super) fn internal() -> Self {
        Self::Status(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal error; see the log of the master".to_owned(),
        )
    }

    pub(in crate::api) fn unavailable(reason: impl ToString) -> Self {
        Self::Status(StatusCode::SERVICE_UNAVAILABLE, reason.to_string())
    }
}

impl From<Error> for WorkloadError {
    fn from(error: Error) -> Self {
        Self::Request(error)
    }
}

impl From<regency_auth::AccessDenied> for WorkloadError {
    fn from(denied: regency_auth::AccessDenied) -> Self {
        Error::Forbidden(denied.to_string()).into()
    }
}

impl From<JoinError> for WorkloadError {
    fn from(error: JoinError) -> Self {
        tracing::error!(%error, "request for services or jobs failed");
        Self::internal()
    }
}

impl IntoResponse for WorkloadError {
    fn into_response(self) -> Response {
        match self {
            Self::Request(error) => json(
                StatusCode::from_u16(error.status()).expect("all are codes"),
                error.body(),
            ),
            Self::Status(code, message) => json(code, json!({"message": message})),
            Self::LeadershipLost => {
                responses::not_applied(Self::unavailable("No leader elected").into_response())
            }
            Self::NotLeader(leader, uri) => {
                let mut response = responses::redirect(&leader, &uri);
                // The leader detects a repeated request, so a master that forwards this one may send it again.
                response.extensions_mut().insert(Idempotent);
                response
            }
        }
    }
}

pub(in crate::api) fn json(code: StatusCode, body: impl ToString) -> Response {
    (code, [(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}
