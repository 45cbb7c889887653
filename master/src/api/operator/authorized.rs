//! The context of an operator request, which authorizes and audits every write for its caller.

use std::ops::Deref;

use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Response, Uri};
use axum::response::IntoResponse as _;
use regency_auth::{AccessDenied, Caller};
use regency_raft_store::ProposeError;
use regency_state::{Command, Outcome, Refusal, Verdict};

use super::{OperatorContext, receipts};
use crate::access::{audit, permissions};
use crate::api::error::proposal_failed;
use crate::documents::receipts::RequestIdentity;

/// A receipt can conflict with that of another copy of the request, or with the eviction of an old one.
const ATTEMPTS_MAX: usize = 8;

/// The master's context together with the caller of one request.
#[derive(Debug)]
pub(super) struct Operator<C> {
    cx: C,
    pub(super) caller: Caller,
    /// Only if the request has an idempotency key.
    identity: Option<RequestIdentity>,
}

/// Failure of a write before its verdict: denied by the ACLs, or failed as a proposal.
#[derive(Debug, thiserror::Error)]
pub(super) enum WriteError {
    #[error(transparent)]
    Denied(#[from] AccessDenied),
    #[error(transparent)]
    Failed(#[from] ProposeError),
}

impl WriteError {
    pub(super) fn into_response_for(self, uri: &Uri) -> Response<Body> {
        match self {
            Self::Denied(denied) => denied.into_response(),
            Self::Failed(error) => proposal_failed(&error, uri),
        }
    }
}

impl<C: OperatorContext> Operator<C> {
    /// Authorizes a command, proposes it with its audit record, and waits for the commit. The verdict says whether the
    /// state machine accepted the command. A copy of a request that was accepted is accepted without a proposal.
    pub(super) async fn propose(&self, command: Command) -> Result<Verdict, WriteError> {
        for _ in 0..ATTEMPTS_MAX {
            let state = self.cx.state();
            let identity = self.identity.as_ref();
            if identity.is_some_and(|it| it.earlier_result(&state, state.now()).is_some()) {
                return Ok(Ok(Outcome::Done));
            }
            permissions::authorize_command(&self.caller, &state, &command)?;
            let audited = audit::with_audit_record(self.caller.principal(), command.clone());
            let entry = match identity.filter(|_| !receipts::has_no_object(&state, &command)) {
                Some(identity) => receipts::with_receipt(&state, identity, audited),
                None => audited,
            };
            drop(state);
            match self.cx.propose_authorized(entry).await? {
                Err(Refusal::DocumentChanged(_)) => {}
                verdict => return Ok(verdict),
            }
        }
        Err(ProposeError::Busy.into())
    }
}

impl<C> Deref for Operator<C> {
    type Target = C;

    fn deref(&self) -> &C {
        &self.cx
    }
}

impl<C: OperatorContext> FromRequestParts<C> for Operator<C> {
    type Rejection = <Caller as FromRequestParts<C>>::Rejection;

    async fn from_request_parts(head: &mut Parts, cx: &C) -> Result<Self, Self::Rejection> {
        let caller = Caller::from_request_parts(head, cx).await?;
        Ok(Self {
            cx: cx.clone(),
            caller,
            identity: head.extensions.get().cloned(),
        })
    }
}
