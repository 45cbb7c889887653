//! The mapping of failed proposals and scheduler calls to HTTP, for all APIs.

use axum::body::Body;
use axum::http::{Response, StatusCode, Uri};
use regency_raft_store::ProposeError;

use super::responses::{no_leader, not_applied, redirect, text};
use crate::scheduler::CallError;

/// The consequence of a failed proposal for a client. Each API has its own status codes and bodies for these.
/// A *proposal* is a command that this master has asked Raft to commit.
#[derive(Debug)]
pub(super) enum ProposalFailure<'a> {
    /// Not committed; the leader has this `host:port`, if one is known.
    NotLeader(Option<&'a str>),
    /// It may have been committed.
    Unknown,
    /// Not committed, and never will be.
    TooLarge,
    /// The cluster takes no such write at present.
    Unavailable,
}

impl<'a> From<&'a ProposeError> for ProposalFailure<'a> {
    fn from(error: &'a ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { leader } => {
                Self::NotLeader(leader.as_ref().map(|leader| leader.http.as_str()))
            }
            ProposeError::Unknown => Self::Unknown,
            ProposeError::TooLarge { .. } => Self::TooLarge,
            ProposeError::Halted(_)
            | ProposeError::Busy
            | ProposeError::NoRoom(_)
            | ProposeError::StatesDiffer(_)
            | ProposeError::FeatureLevel { .. } => Self::Unavailable,
        }
    }
}

/// The response of the Mesos APIs and of `/regency/*` to a failed proposal.
pub(super) fn proposal_failed(error: &ProposeError, uri: &Uri) -> Response<Body> {
    match ProposalFailure::from(error) {
        ProposalFailure::NotLeader(Some(leader)) => redirect(leader, uri),
        ProposalFailure::NotLeader(None) => not_applied(no_leader()),
        ProposalFailure::TooLarge => text(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()),
        ProposalFailure::Unknown | ProposalFailure::Unavailable => {
            text(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
        }
    }
}

/// The response to a failed scheduler call.
pub(super) fn call_failed(error: &CallError, uri: &Uri) -> Response<Body> {
    let status = match error {
        CallError::Proposal(error) => return proposal_failed(error, uri),
        CallError::NoLeader => return no_leader(),
        CallError::Invalid(_) => StatusCode::BAD_REQUEST,
        CallError::Denied(_) => StatusCode::FORBIDDEN,
        CallError::NotImplemented(_) => StatusCode::NOT_IMPLEMENTED,
        CallError::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    text(status, error.to_string())
}
