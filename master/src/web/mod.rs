//! The web UI. The manual is `docs/operating/web.md`.
//!
//! Any master renders the pages from its own state, also a follower, and also without a leader. The words
//! and the order of columns are those of Mesos' own pages (`src/webui/app` in its source).
//!
//! | path | page | file |
//! |---|---|---|
//! | `/` and `/ui` | overview | [`overview`] |
//! | `/ui/masters` | members of the cluster, changes of leader | [`masters`], [`failovers`] |
//! | `/ui/clusters` | this cluster and its peers | [`clusters`] |
//! | `/ui/agents`, `/ui/agents/ID` | agents | [`agents`] |
//! | `/ui/frameworks`, `/ui/frameworks/ID` | frameworks, and why one gets no offers | [`frameworks`], [`leader_query`] |
//! | `/ui/tasks`, `/ui/tasks/FRAMEWORK/TASK` | tasks, with their output | [`tasks`], [`task`], [`logs`] |
//! | `/ui/services`, `/ui/services/APP` | apps, groups and deployments | [`services`], [`service`], [`timeline`], [`instance_usage`] |
//! | `/ui/volumes`, `/ui/agent-groups` | persistent volumes; agent groups | [`volumes`], [`agent_groups`] |
//! | `/ui/jobs`, `/ui/jobs/ID`, `/ui/jobs/ID/RUN` | jobs and their runs | [`jobs`], [`runs`], [`workflow`] |
//! | `/ui/pools`, `/ui/pools/NAME` | pools, prices and budgets; the work in one | [`pools`], [`pool`] |
//! | `/ui/roles`, `/ui/offers`, `/ui/maintenance` | | [`roles`], [`offers`], [`maintenance`] |
//! | `/ui/agents/ID/files?path=…` | files of an agent | [`files`] |
//! | `…/kill`, `…/teardown`, `…/drain`, `…/reactivate` | what will happen (GET), and the call (POST) | [`action`] |
//! | `/ui/actions/…` | the same for apps and jobs; a shell in a task | [`workload_action`], [`editor`], [`terminal`] |
//! | `/ui/runbooks/NAME` | what to do about a problem | [`runbooks`] |
//! | `/ui/login`, `/ui/logout` | the login at an OpenID provider | [`login`], [`login_pages`] |
//! | `/ui/live?page=…` | updates of pages | [`live`], [`live_pages`] |
//!
//! A page is a function of a [`page_context::PageContext`]. [`handlers`] create one, and query the leader and agents on
//! behalf of the [`visitor`]. [`layout`] is the frame of all pages, [`table`] their tables, [`fragments`] and [`bars`]
//! the smaller pieces. All input from frameworks, agents and tasks is rendered as text; `maud` escapes it. No page has
//! inline styles or scripts, so the browser is allowed to run only the [`assets`].

mod action;
mod agent_groups;
mod agents;
mod api_reference;
mod application;
mod assets;
mod autoscale;
mod bars;
mod checks;
mod clusters;
mod column;
mod editor;
mod endpoints;
mod failovers;
mod files;
mod fragments;
mod frameworks;
mod handlers;
mod instance_usage;
mod jobs;
mod layout;
mod leader_query;
mod live;
mod live_pages;
mod login;
mod login_pages;
mod logs;
mod maintenance;
mod masters;
mod offers;
mod overview;
mod page;
mod page_context;
mod pool;
mod pools;
mod roles;
mod runbooks;
mod runs;
mod sandbox;
mod service;
mod service_parts;
mod services;
mod table;
mod table_query;
mod task;
mod tasks;
mod terminal;
mod terminal_screen;
mod timeline;
mod visitor;
mod volumes;
mod workflow;
mod workload_action;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};

use self::live_pages::LivePages;
pub(crate) use self::login::{LoginPrompt, is_login_step};
use crate::context::MasterContext;
use crate::slots::SlotLimit;

/// The state that the handlers share.
#[derive(Debug, Clone)]
pub(crate) struct WebState {
    cx: MasterContext,
    /// The operator API, which sends writes on to the leader.
    operator_api: Router,
    live_pages: Arc<LivePages>,
    /// A permit for each stream of updates.
    streams: SlotLimit,
}

impl WebState {
    pub(crate) fn new(cx: MasterContext, operator_api: Router) -> Self {
        Self {
            streams: SlotLimit::new(cx.ui.ui_streams_max.into()),
            cx,
            operator_api,
            live_pages: Arc::default(),
        }
    }
}

/// All pages.
pub(crate) fn routes(web_state: WebState) -> Router {
    Router::new()
        .route("/ui", get(handlers::show))
        .route("/ui/api", get(api_reference::show))
        .route(terminal::ROUTE, get(terminal::page).post(terminal::start))
        .route(login::PATH, get(login::show))
        .route(login::START, get(login::start))
        .route(login::CALLBACK, get(login::finish))
        .route(login::STYLE, get(assets::style))
        .route(login::LOGOUT, post(login::log_out))
        .route("/ui/runbooks/{name}", get(runbooks::show))
        .route("/ui/live", get(live::live))
        .route("/ui/assets/{name}", get(assets::asset))
        .route("/ui/agents/{agent}/files", get(files::files))
        .route(
            "/ui/{*page}",
            get(handlers::show).post(handlers::perform_action),
        )
        .with_state(web_state)
}
