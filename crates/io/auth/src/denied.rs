//! Errors of authentication, authorization and rate limiting, and their HTTP responses (401, 403, 429).

use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use regency_acl::Action;

/// The refusal of a request by access control. The request was not carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessDenied {
    /// 401. It does not say which part of a credential was wrong.
    #[error(
        "Authentication required: send a valid client certificate, bearer token, or principal and secret"
    )]
    Unauthenticated {
        /// For `WWW-Authenticate`.
        realm: String,
    },
    /// 401 for an issued token. Only its holder learns the reason.
    #[error("the token {0}")]
    TokenRejected(String),
    /// 403.
    #[error("Not authorized: the ACL {action} does not allow {}{}", describe_principal(.principal.as_deref()), describe_object(*.action, .object.as_deref()))]
    Unauthorized {
        /// The caller's principal.
        principal: Option<String>,
        /// The ACL that refused it.
        action: Action,
        /// The object of the action.
        object: Option<String>,
    },
    /// 403.
    #[error("Cross-site request refused: the browser sent it for a page of another site")]
    CrossSite,
    /// 403.
    #[error("Request of a peer cluster refused: {0}")]
    Peer(String),
    /// 429.
    #[error("More requests than --request-rate-max allows; try again in {retry_after_secs} s")]
    TooManyRequests {
        /// Seconds until the next request is accepted.
        retry_after_secs: u64,
    },
    /// 429.
    #[error("Too many logins from this address; try again in 1 s")]
    TooManyLogins,
}

fn describe_principal(principal: Option<&str>) -> String {
    principal.map_or_else(
        || "callers without a principal".to_owned(),
        |name| format!("principal '{name}'"),
    )
}

fn describe_object(action: Action, object: Option<&str>) -> String {
    let kind = action.object_key().trim_end_matches('s').replace('_', " ");
    object
        .map(|object| format!(" the {kind} '{object}'"))
        .unwrap_or_default()
}

impl IntoResponse for AccessDenied {
    fn into_response(self) -> Response {
        let text = self.to_string();
        match self {
            Self::Unauthenticated { realm } => {
                let challenge = [(WWW_AUTHENTICATE, format!("Basic realm=\"{realm}\""))];
                (StatusCode::UNAUTHORIZED, challenge, text).into_response()
            }
            Self::TokenRejected(_) => {
                // RFC 6750, 3.1.
                let headers = [
                    (WWW_AUTHENTICATE, "Bearer error=\"invalid_token\""),
                    (CONTENT_TYPE, "application/json"),
                ];
                (
                    StatusCode::UNAUTHORIZED,
                    headers,
                    serde_json::json!({"message": text}).to_string(),
                )
                    .into_response()
            }
            Self::Unauthorized { .. } | Self::CrossSite | Self::Peer(_) => {
                (StatusCode::FORBIDDEN, text).into_response()
            }
            Self::TooManyLogins => {
                (StatusCode::TOO_MANY_REQUESTS, [(RETRY_AFTER, 1)], text).into_response()
            }
            Self::TooManyRequests { retry_after_secs } => (
                StatusCode::TOO_MANY_REQUESTS,
                [(RETRY_AFTER, retry_after_secs)],
                text,
            )
                .into_response(),
        }
    }
}
