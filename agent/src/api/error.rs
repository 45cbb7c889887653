//! The error response of the agent's HTTP handlers: a status code and a plain-text message.

use axum::body::Body;
use axum::http::header::{ALLOW, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, Method, Response, StatusCode};
use axum::response::IntoResponse;
use regency_auth::AccessDenied;
use regency_wire::content::{ContentTypeError, NotAcceptable};

/// A failed or refused request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HttpError {
    pub(crate) code: StatusCode,
    pub(crate) message: String,
}

impl HttpError {
    pub(crate) fn new(code: StatusCode, message: impl ToString) -> Self {
        let message = message.to_string();
        Self { code, message }
    }

    pub(crate) fn bad_request(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub(crate) fn conflict(message: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub(crate) fn not_implemented(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, message)
    }

    /// Returns a 500 error, for an operation that failed on this host.
    pub(crate) fn internal(message: impl ToString) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// Returns a 503 error, as for a configured limit that is reached.
    pub(crate) fn unavailable(message: impl ToString) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Returns the 503 error for an agent that is shutting down, or whose disk is stalled.
    pub(crate) fn agent_unresponsive() -> Self {
        Self::unavailable("the agent does not answer; try again")
    }

    /// Returns the 405 error of a route that accepts only POST.
    pub(crate) fn not_post(method: &Method) -> Self {
        let message = format!(
            "405 Method Not Allowed. Expecting one of {{ 'POST' }}, but received '{method}'."
        );
        Self::new(StatusCode::METHOD_NOT_ALLOWED, message)
    }
}

impl From<ContentTypeError> for HttpError {
    fn from(error: ContentTypeError) -> Self {
        let code = match error {
            ContentTypeError::Missing => StatusCode::BAD_REQUEST,
            ContentTypeError::Unsupported => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        };
        Self::new(code, error)
    }
}

/// Only for a denial by the ACLs. A failed authentication needs headers, so that `AccessDenied` is sent as it is.
impl From<AccessDenied> for HttpError {
    fn from(denied: AccessDenied) -> Self {
        Self::new(StatusCode::FORBIDDEN, denied)
    }
}

impl From<NotAcceptable> for HttpError {
    fn from(error: NotAcceptable) -> Self {
        Self::new(StatusCode::NOT_ACCEPTABLE, error)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response<Body> {
        let mut response = (self.code, self.message).into_response();
        if self.code == StatusCode::METHOD_NOT_ALLOWED {
            let allowed_method = HeaderValue::from_static("POST");
            response.headers_mut().insert(ALLOW, allowed_method);
        }
        // Only an executor without a token gets its 401 from this type.
        if self.code == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Bearer realm=\"mesos-agent-executor\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        response
    }
}
