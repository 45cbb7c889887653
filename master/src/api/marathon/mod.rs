//! The Marathon API: `/v2` and `/ping`.
//!
//! Every master answers reads, after a read barrier: Marathon's clients expect to see their writes, whichever
//! server they ask next. Writes and the queue are forwarded to the leader, never redirected.

pub(super) mod events;
pub(super) mod ping;
pub(super) mod queue;
pub(super) mod read;
mod request;
pub(super) mod write;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use regency_services::Catalog;
use serde_json::json;

use super::admin::members::transfer_leader;
use super::workload::{RequestContext, WorkloadError, reply};

pub(super) async fn abdicate(request: RequestContext) -> Response {
    let to_any = Bytes::from_static(b"{}");
    let response = transfer_leader(State(request.cx), request.rights.0, request.head, to_any).await;
    if response.status().is_success() {
        reply::json(StatusCode::OK, json!({"message": "Leadership abdicated"}))
    } else {
        response
    }
}

impl RequestContext {
    fn catalog(&self) -> Catalog {
        self.cx.services.catalog(&self.cx.consensus)
    }
}
