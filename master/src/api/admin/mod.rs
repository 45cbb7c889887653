//! Calls for those who run the cluster, below `/regency`, in JSON.
//!
//! | path | what | where |
//! |---|---|---|
//! | `/regency/members` and below | who belongs to the cluster, and changes of that | `members` |
//! | `/regency/snapshot` | the whole state as a file | `snapshot` |
//! | `/regency/audit` | what operators changed, and what was refused | `audit` |

mod audit;
mod members;
mod readiness;
mod snapshot;

use axum::Router;
use axum::routing::get;

pub(super) use self::members::transfer_leader;
use super::cx::ApiCx;

pub(super) fn routes() -> Router<ApiCx> {
    let router = members::routes(Router::new());
    router
        .route("/regency/snapshot", get(snapshot::get))
        .route("/regency/audit", get(audit::get))
}
