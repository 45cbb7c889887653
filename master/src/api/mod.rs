//! The edge that speaks HTTP with clients. Routes, as a table of contents:
//!
//! | path | what | where |
//! |---|---|---|
//! | `/api/v1/scheduler` | the Mesos v1 scheduler API | `scheduler` |
//! | `/v2` and below, `/ping` | services, with the API of Marathon | `marathon` |
//! | `/` | what there is, for people; in a browser the first page | `index` |
//! | `/ui` and below | pages | `crate::web` |
//! | `/regency/status` | this master's view of the cluster, for tools | `status` |
//! | `/regency/members` and below | the members, for those who run the cluster | `admin` |
//! | `/regency/problems` | what is wrong with masters, agents and workloads | `problems` |
//! | `/regency/explain` | why somebody gets no offers, and where a task is | `explain` |
//! | `/regency/agents/…/files` | files of an agent, through any master | `agent_files` |
//! | `/master/mesos.…` | messages of the native driver, which are refused | `native_driver` |
//! | everything else | operator API, legacy endpoints, health, metrics | [`operator`] |

mod admin;
mod agent_files;
mod answer;
#[cfg(test)]
mod clients;
mod cx;
mod explain;
mod forward;
#[cfg(test)]
mod golden;
mod index;
mod leader_history;
#[cfg(test)]
mod malformed;
mod marathon;
mod native_driver;
pub mod operator;
mod problems;
mod resource_operation;
mod scheduler;
mod status;
#[cfg(test)]
pub(crate) mod testing;
mod timed;

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::middleware::{from_fn, from_fn_with_state, map_request, map_request_with_state};
use axum::routing::{any, get};
use regency_raft_store::ServingGate;
use regency_wire::path;

use self::forward::Forwarder;
use self::operator::EventHub;
use crate::access::{body, realm};
use crate::flags::Ui;
use crate::web;
pub(crate) use agent_files::{AgentFiles, agent_file};
pub(crate) use answer::text;
pub(crate) use cx::{ApiCx, Where};
pub(crate) use operator::leisure::{answer_at_leisure, at_leisure};
pub(crate) use scheduler::{Session, SessionError};

/// Everything this master answers over HTTP.
pub(crate) fn router(cx: ApiCx, events: Arc<EventHub>) -> Router {
    let (body_max, access, gate) = (cx.max_request_bytes, cx.access.clone(), cx.gate.clone());
    let recorder = cx.clone();
    let own = Router::new()
        .route("/api/v1/scheduler", any(scheduler::call))
        .route("/master/api/v1/scheduler", any(scheduler::call))
        .route("/", get(index::index))
        .route("/regency/status", get(status::status))
        .merge(agent_files::routes())
        .merge(native_driver::routes())
        .method_not_allowed_fallback(answer::no_such_method)
        .with_state(cx.clone());
    let admin = admin::routes()
        .route("/regency/explain", get(explain::explain))
        .route("/regency/problems", get(problems::list))
        .merge(marathon::routes())
        .method_not_allowed_fallback(answer::no_such_method)
        .with_state(cx.clone());
    let forwarder = Forwarder {
        http: cx.http.clone(),
        node: cx.consensus.node().0,
        ids: Arc::clone(&cx.ids),
    };
    let here = operator::Here::new(cx.clone(), events);
    tokio::spawn(here.clone().catch_up());
    let of_any_master = admin
        .merge(operator::routes().with_state(here))
        .layer(from_fn_with_state(forwarder, forward::to_leader));
    let has_pages = cx.ui.ui != Ui::Off;
    let pages = match has_pages {
        true => web::routes(web::Pages::new(cx, of_any_master.clone())),
        false => Router::new(),
    };
    let routes = own
        .merge(of_any_master)
        .merge(pages)
        .fallback(operator::not_found)
        .layer(DefaultBodyLimit::disable())
        .layer(from_fn_with_state(recorder, admin::record_log_level))
        .layer(map_request_with_state(gate, hold_in_doubt))
        .layer(from_fn(timed::timed));
    // Around all routes, so that it comes before one is chosen.
    let mut all = Router::new().fallback_service(routes);
    if has_pages {
        all = all.layer(map_request(index::overview_for_browsers));
    }
    all.layer(from_fn_with_state((access.clone(), body_max), body::read))
        .layer(from_fn_with_state(access, realm::admit))
        .layer(map_request(plain_path))
}

/// A leader in doubt holds calls until it serves again or steps down. Status, health and metrics are answered.
async fn hold_in_doubt(State(gate): State<ServingGate>, request: Request) -> Request {
    if !request.method().is_safe() {
        gate.confirmed().await;
    }
    request
}

/// Reads the path as Mesos does.
async fn plain_path(mut request: Request) -> Request {
    let target = request.uri().path_and_query();
    let plain = target.and_then(|target| path::plain(target.as_str()));
    if let Some(uri) = plain.and_then(|plain| plain.parse().ok()) {
        *request.uri_mut() = uri;
    }
    request
}
