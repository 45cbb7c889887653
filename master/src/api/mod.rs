//! The master's HTTP APIs and their routes.
//!
//! | path | content | module |
//! |---|---|---|
//! | `/api/v1/scheduler` | the Mesos v1 scheduler API | `scheduler` |
//! | `/v2` and below, `/ping` | services, with the API of Marathon | `marathon` |
//! | `/regency/jobs`, `/v1/jobs` and below | jobs, with our API and that of Metronome | `jobs` |
//! | `/regency/pools`, `/regency/budgets` | pools and budgets | `jobs` |
//! | `/regency/autoscale`, `/regency/agent-groups`, `/regency/drains` | scaling and gentle drains | `scaling` |
//! | `/regency/exec`, `/regency/usage` | commands inside tasks; the real use of resources | `exec`, `usage` |
//! | `/regency/versions` | the history of an app | `versions` |
//! | `/regency/secrets`, `/regency/tokens` | secrets; tokens that expire | `secrets`, `tokens` |
//! | `/regency/agent-certificates` | joins and renewals of agents | `agent_certificates` |
//! | `/openapi.json` | the description of these APIs, without those of Mesos | `openapi` |
//! | `/` | a list of routes; in a browser, the overview page | `index` |
//! | `/regency/status` | this master's view of the cluster, for tools | `status` |
//! | `/regency/members` and below | membership and other administration of masters | `admin` |
//! | `/regency/problems` | what is wrong with masters, agents and workloads | `problems` |
//! | `/regency/explain` | why a role or framework gets no offers, and where a task is | `explain` |
//! | `/regency/agents/…/files` | files of an agent, through any master | `agent_files` |
//! | `/master/mesos.…` | messages of the native driver, which are refused | `native_driver` |
//! | everything else | operator API, legacy endpoints, health, metrics | [`operator`] |

mod admin;
mod agent_certificates;
mod agent_files;
#[cfg(test)]
mod client_tests;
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
#[cfg(test)]
mod malformed;
mod marathon;
mod native_driver;
pub(crate) mod openapi;
pub mod operator;
mod problems;
pub(crate) mod read_pool;
mod responses;
mod scaling;
mod scheduler;
mod secrets;
mod status;
mod streamed_body;
#[cfg(test)]
pub(crate) mod testing;
mod tokens;
mod usage;
mod versions;
mod workload;
#[cfg(test)]
mod write_tests;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{any, get, post};
use regency_api::routes;

use self::forward::Forwarder;
use self::operator::EventHub;
use crate::context::MasterContext;
pub(crate) use admin::record_log_level;
pub(crate) use agent_files::agent_file;
pub(crate) use index::overview_for_browsers;
pub(crate) use latency::record_latency;
pub(crate) use read_pool::{respond_on_read_pool, spawn_on_read_pool};
pub(crate) use responses::text;
pub(crate) use workload::guard_dry_run;

/// The routes of the APIs, without the middleware that all routes share.
pub(crate) struct ApiRoutes {
    /// Answered or redirected by this master.
    pub(crate) local: Router,
    /// Forwarded to the leader where they need it.
    pub(crate) forwarded: Router,
}

pub(crate) fn routes(cx: &MasterContext, events: Arc<EventHub>) -> ApiRoutes {
    let local = Router::new()
        .route("/api/v1/scheduler", any(scheduler::call))
        .route("/master/api/v1/scheduler", any(scheduler::call))
        .route("/", get(index::index))
        .route(openapi::PATH, get(openapi::get))
        .route(routes::STATUS, get(status::status))
        .merge(agent_files::routes())
        .merge(native_driver::routes())
        .method_not_allowed_fallback(responses::no_such_method)
        .with_state(cx.clone());
    let admin = admin::routes()
        .route(routes::EXPLAIN, get(explain::explain))
        .route(routes::PROBLEMS, get(problems::list))
        .merge(marathon::routes())
        .merge(jobs::routes())
        .merge(exec::routes())
        .merge(secrets::routes())
        .merge(tokens::routes())
        .route(routes::AGENT_CERTIFICATES, post(agent_certificates::issue))
        .route(routes::USAGE, get(usage::measure))
        .route(
            &format!("{}/{{*app}}", routes::VERSIONS),
            get(versions::list),
        )
        .merge(scaling::routes())
        .method_not_allowed_fallback(responses::no_such_method)
        .with_state(cx.clone());
    let forwarder = Forwarder {
        http: cx.http.clone(),
        node: cx.consensus.node().0,
        ids: Arc::clone(&cx.ids),
    };
    let here = operator::LiveContext::new(cx.clone(), events);
    regency_runtime::spawn(here.clone().watch_catch_up());
    regency_runtime::spawn(jobs::collect_stderr(cx.clone()));
    let forwarded = admin
        .merge(operator::routes().with_state(here))
        .layer(from_fn_with_state(forwarder, forward::to_leader));
    ApiRoutes { local, forwarded }
}
