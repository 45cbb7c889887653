//! The master's HTTP APIs and their routes.
//!
//! | path | content | module |
//! |---|---|---|
//! | `/api/v1/scheduler` | the Mesos v1 scheduler API | `scheduler` |
//! | `/regency`, `/v2`, `/v1/jobs` and below | our API, and those of Marathon and Metronome | the table in `routes` |
//! | `/clusters/NAME/…` | the same APIs of a peer cluster | `clusters` |
//! | `/service/marathon/…`, `/service/metronome/…`, `/mesos/…` | the same routes, for clients of DC/OS | `dcos` |
//! | `/openapi.json` | the description of these APIs, without those of Mesos | `openapi` |
//! | `/` | a list of routes; in a browser, the overview page | `index` |
//! | `/master/mesos.…` | messages of the native driver, which are refused | `native_driver` |
//! | everything else | operator API, legacy endpoints, health, metrics | [`operator`] |

mod admin;
mod agent_certificates;
mod agent_files;
#[cfg(test)]
mod client_tests;
pub(crate) mod clusters;
pub(crate) mod dcos;
#[cfg(test)]
mod document_tests;
#[cfg(test)]
mod endpoint_tests;
mod endpoints;
mod error;
mod exec;
mod explain;
mod forward;
#[cfg(test)]
mod golden;
mod index;
mod jobs;
mod latency;
mod leader_history;
mod login;
#[cfg(test)]
mod malformed;
mod marathon;
mod native_driver;
pub(crate) mod openapi;
pub mod operator;
mod problems;
pub(crate) mod read_pool;
mod responses;
mod restore;
pub(crate) mod routes;
mod scaling;
pub(crate) mod scheduler;
mod secrets;
mod status;
mod stores;
mod streamed_body;
#[cfg(test)]
mod team_tests;
mod term_watch;
#[cfg(test)]
pub(crate) mod testing;
mod tokens;
mod usage;
mod versions;
mod volumes;
mod workload;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{any, get};

use self::forward::Forwarder;
use self::operator::EventHub;
use crate::context::MasterContext;
pub(crate) use admin::record_log_level;
pub(crate) use agent_files::agent_file;
pub(crate) use index::{is_browser, overview_for_browsers};
pub(crate) use latency::{record_latency, with_latency};
pub(crate) use read_pool::{respond_on_read_pool, spawn_on_read_pool};
pub(crate) use responses::text;

/// The routes of the APIs, without the middleware that all routes share.
pub(crate) struct ApiRoutes {
    /// Answered or redirected by this master.
    pub(crate) local: Router,
    /// Forwarded to the leader where they need it.
    pub(crate) forwarded: Router,
}

/// Builds the routes, and spawns the background tasks that their handlers rely on.
pub(crate) fn routers(cx: &MasterContext, events: Arc<EventHub>) -> ApiRoutes {
    let local = Router::new()
        .route(scheduler::PATH, any(scheduler::call))
        .route("/master/api/v1/scheduler", any(scheduler::call))
        .route("/", get(index::index))
        .route(openapi::PATH, get(openapi::get))
        // Middleware forwards the requests for a peer. This route answers those that are left with 404.
        .route(
            "/clusters/{*path}",
            any(clusters::peer_proxy::without_peers),
        )
        .route("/capabilities", get(dcos::capabilities))
        .route("/ping", get(marathon::ping::handle))
        .merge(native_driver::routes())
        .method_not_allowed_fallback(responses::no_such_method)
        .with_state(cx.clone());
    let forwarder = Forwarder::new(
        cx.http.clone(),
        cx.consensus.node().0,
        Arc::clone(&cx.ids),
        cx.consensus.leadership(),
        Arc::clone(&cx.unanswered_forward),
    );
    let operator_context = operator::LiveContext::new(cx.clone(), events);
    regency_runtime::spawn(operator_context.clone().watch_catch_up());
    regency_runtime::spawn(jobs::collect_stderr(cx.clone()));
    regency_runtime::spawn(endpoints::publish(cx.clone()));
    let forwarded = routes::router()
        .with_state(cx.clone())
        .merge(operator::routes().with_state(operator_context))
        .layer(from_fn_with_state(forwarder, forward::to_leader));
    ApiRoutes { local, forwarded }
}
