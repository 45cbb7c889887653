//! The state and the errors that HTTP handlers share.

use std::sync::Arc;

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use tokio::sync::{Mutex, Semaphore};

use crate::state::State;
use crate::table::Table;

/// Responses that list all DNS records and are rendered at a time; further requests wait. Each takes a thread.
const CONCURRENT_LISTINGS: usize = 2;

pub(super) const JSON: [(HeaderName, &str); 1] = [(CONTENT_TYPE, "application/json")];

pub(super) type SharedContext = axum::extract::State<Arc<Context>>;

pub(super) struct Context {
    pub(super) state: Arc<State>,
    pub(super) masters: Vec<String>,
    /// The last document that was rendered for Traefik, with the revision of the table that it was rendered from.
    pub(super) traefik_cache: Arc<Mutex<Option<(u64, Bytes)>>>,
    /// Has one permit for each listing that may be written at a time.
    pub(super) listing_permits: Arc<Semaphore>,
}

impl Context {
    pub(super) fn new(state: Arc<State>, masters: Vec<String>) -> Self {
        Self {
            state,
            masters,
            traefik_cache: Arc::default(),
            listing_permits: Arc::new(Semaphore::new(CONCURRENT_LISTINGS)),
        }
    }

    /// The endpoints of the newest list from the masters.
    pub(super) fn table(&self) -> Result<Arc<Table>, Unavailable> {
        self.state.table().ok_or(Unavailable::NoList)
    }
}

/// The reason for status 503. An empty answer instead would make clients forget what they know.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unavailable {
    #[error("No list from a master yet; see /health")]
    NoList,
    #[error("The host name behind this name cannot be resolved")]
    Unresolved,
    #[error("Cannot render the response: {0}")]
    Failed(#[from] tokio::task::JoinError),
}

impl IntoResponse for Unavailable {
    fn into_response(self) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, format!("{self}\n")).into_response()
    }
}
