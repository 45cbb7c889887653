//! The requests with which a master has an agent search for sandboxes.
//!
//! Sandboxes stay on an agent after the masters have forgotten their tasks. To find them, the master browses the path
//! `/frameworks/FRAMEWORK/executors/EXECUTOR` on the agent, which responds with the matching sandboxes. The master
//! either passes that list on to its caller, or uses it to learn which users own the sandboxes.
//!
//! A sandbox matches if its framework and executor have those ids. An `EXECUTOR` that ends in `*` matches by prefix.

use std::collections::BTreeSet;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response, StatusCode};
use axum::response::IntoResponse as _;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_auth::Action;
use serde::{Deserialize, Serialize};

use super::{AgentFileClient, forward, refuse};

/// Room for the 10,000 sandboxes that an agent lists at most.
const LISTING_BYTES_MAX: usize = 8 << 20;

/// A sandbox in a response of `/files/browse`.
#[derive(Serialize, Deserialize)]
struct SandboxEntry {
    path: String,
    /// The name of its owner.
    uid: String,
    gid: String,
    mode: String,
    mtime: f64,
    nlink: Option<u64>,
    size: u64,
}

/// Whether agents answer this path with a list of sandboxes.
pub(super) fn is_sandbox_search(path: &str) -> bool {
    matches!(
        Vec::from_iter(path.split('/'))[..],
        ["", "frameworks", _, "executors", _]
    )
}

impl AgentFileClient<'_> {
    /// The matching sandboxes that the caller may read. The master filters the list itself, because an agent that runs
    /// without ACLs returns all of them.
    pub(super) async fn search_sandboxes(
        self,
        path: &str,
    ) -> Result<Response<Body>, Box<Response<Body>>> {
        self.caller
            .authorize_any(&[Action::AccessSandboxes])
            .map_err(|denied| denied.into_response())?;
        let mut sandboxes = self.list(path).await?;
        sandboxes.retain(|sandbox| self.caller.may(Action::AccessSandboxes, Some(&sandbox.uid)));
        Ok(Json(sandboxes).into_response())
    }

    /// The owners of an executor's sandboxes; none if the agent refuses the search.
    pub(super) async fn sandbox_owners(
        self,
        framework: &str,
        executor: &str,
    ) -> Result<BTreeSet<String>, Box<Response<Body>>> {
        match self
            .list(&format!("/frameworks/{framework}/executors/{executor}"))
            .await
        {
            Ok(sandboxes) => Ok(sandboxes.into_iter().map(|sandbox| sandbox.uid).collect()),
            Err(response) if response.status().is_client_error() => Ok(BTreeSet::new()),
            Err(response) => Err(response),
        }
    }

    async fn list(self, path: &str) -> Result<Vec<SandboxEntry>, Box<Response<Body>>> {
        let url = format!(
            "/files/browse?path={}",
            utf8_percent_encode(path, NON_ALPHANUMERIC)
        );
        // `forward` normally passes on a client's request. This request is the master's own, so it is a plain GET
        // without any of the client's headers.
        let (mut head, ()) = Request::new(()).into_parts();
        let response = forward(self, &url, &mut head).await?;
        if !response.status().is_success() {
            return Err(response.into());
        }
        let unreadable = |reason: String| {
            let message = format!(
                "cannot read the list of sandboxes of agent {}: {reason}",
                self.agent_id
            );
            refuse(StatusCode::BAD_GATEWAY, message)
        };
        let body = to_bytes(response.into_body(), LISTING_BYTES_MAX).await;
        let body = body.map_err(|error| unreadable(error.to_string()))?;
        serde_json::from_slice(&body).map_err(|error| unreadable(error.to_string()))
    }
}
