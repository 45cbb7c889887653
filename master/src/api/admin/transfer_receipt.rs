//! The receipt of a request to transfer leadership, so that a late copy deposes no later leader.
//!
//! A leader commits nothing after its transfer, so the receipt comes first and cannot hold the result. It names the term
//! in which the request arrived, and copies act only in that term. Other changes of the membership need no receipt:
//! a node id goes from learner to voter to removed, and never back.

use axum::http::request::Parts;
use regency_auth::Caller;
use regency_state::{DocumentWrite, State};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::documents::receipts::{RecordedResult, RequestIdentity, idempotency_key};

/// A leader and its term. Stored in receipts.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct LeaderTerm {
    pub(super) leader: u64,
    pub(super) term: u64,
}

pub(super) struct TransferReceipt(RequestIdentity);

impl TransferReceipt {
    /// `None` for a request without an idempotency key.
    pub(super) fn for_request(caller: &Caller, head: &Parts, body: &[u8]) -> Option<Self> {
        let key = idempotency_key(&head.headers)?;
        let identity = RequestIdentity::from_request(caller.principal(), key, head, body);
        Some(Self(identity))
    }

    /// The leader that got an earlier copy of the request.
    pub(super) fn first_recipient(&self, state: &State) -> Option<LeaderTerm> {
        match self.0.earlier_result(state, state.now())? {
            RecordedResult::Whole(value) => serde_json::from_value(value).ok(),
            RecordedResult::TooLarge => None,
        }
    }

    pub(super) fn writes(&self, state: &State, recipient: LeaderTerm) -> Vec<DocumentWrite> {
        self.0.record(state, state.now(), Some(json!(recipient)))
    }
}
