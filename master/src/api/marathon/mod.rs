//! The Marathon API: `/v2` and `/ping`.
//!
//! Every master answers reads, after a read barrier: Marathon's clients expect to see their writes, whichever
//! server they ask next. Writes and the queue are forwarded to the leader, never redirected.

mod events;
mod ping;
mod queue;
mod read;
mod route;
mod write;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::{any, get};
use regency_auth::Caller;
use regency_services::Catalog;
use serde_json::json;

use self::route::Route;
use super::admin;
use super::workload::{Parameters, RequestContext, WorkloadError, reply};
use crate::context::MasterContext;
use crate::workload::WorkloadRights;

/// Ids contain slashes, so [`route`] does the path matching.
pub(super) fn routes() -> Router<MasterContext> {
    Router::new()
        .route("/ping", get(ping::handle))
        .route("/v2/{*path}", any(handle))
}

async fn handle(
    State(cx): State<MasterContext>,
    caller: Caller,
    head: Parts,
    body: Bytes,
) -> Result<Response, WorkloadError> {
    let parameters = Parameters::from_uri(&head.uri)?;
    let route = route::find(&head, &parameters, &body)?;
    let asked = RequestContext {
        cx,
        rights: WorkloadRights(caller),
        head,
        parameters,
    };
    match route {
        Route::Read(what) => read::answer(asked, what).await,
        Route::Write(request) => write::answer(asked, request).await,
        Route::Events => events::stream(asked).await,
        Route::Queue => queue::list(asked).await,
        Route::ResetDelay(app) => queue::reset_delay(&asked, &app).await,
        Route::Abdicate => {
            let to_any = Bytes::from_static(b"{}");
            let response =
                admin::transfer_leader(State(asked.cx), asked.rights.0, asked.head.uri, to_any)
                    .await;
            Ok(match response.status().is_success() {
                true => reply::json(StatusCode::OK, json!({"message": "Leadership abdicated"})),
                false => response,
            })
        }
    }
}

impl RequestContext {
    fn catalog(&self) -> Catalog {
        self.cx.services.catalog(&self.cx.consensus)
    }
}
