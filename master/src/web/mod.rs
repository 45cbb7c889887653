//! Pages for people: what a cluster looks like in a browser.
//!
//! Any master renders them from the state that it has, also a follower, and also while nobody leads. The words
//! and the order of columns are those of Mesos' own pages.
//!
//! | path | page | file |
//! |---|---|---|
//! | `/` and `/ui` | overview | [`overview`] |
//! | `/ui/masters` | members of the cluster, changes of leader | [`masters`] |
//! | `/ui/agents`, `/ui/agents/ID` | agents | [`agents`] |
//! | `/ui/frameworks`, `/ui/frameworks/ID` | frameworks, and why one gets no offers | [`frameworks`] |
//! | `/ui/tasks`, `/ui/tasks/FRAMEWORK/TASK` | tasks, with their output | [`tasks`] |
//! | `/ui/roles`, `/ui/offers`, `/ui/maintenance` | | [`roles`], [`offers`], [`maintenance`] |
//! | `/ui/agents/ID/files?path=…` | files of an agent | [`files`] |
//! | `/ui/live?page=…` | news of a page | [`live`] |
//!
//! A page is a pure function of a [`Look`]. [`layout`] is what all pages have in common, [`table`] their tables,
//! [`parts`] the smaller pieces. Everything that a framework, an agent or a task says becomes text in it; `maud`
//! escapes it. No page has a style or a script of its own, so the browser is told to run none but [`assets`].

mod agents;
mod assets;
mod files;
mod frameworks;
mod layout;
mod listing;
mod live;
mod look;
mod maintenance;
mod masters;
mod offers;
mod overview;
mod page;
mod parts;
mod roles;
mod sandbox;
mod table;
mod tasks;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{Response, StatusCode, Uri};
use axum::routing::get;
use maud::html;

use self::live::Watched;
use self::page::Page;
use crate::api::{ApiCx, answer_at_leisure};

/// What the handlers share.
#[derive(Debug, Clone)]
pub(crate) struct Pages {
    cx: ApiCx,
    /// The operator API, which sends writes on to the leader.
    operator: Router,
    watched: Arc<Watched>,
}

impl Pages {
    pub(crate) fn new(cx: ApiCx, operator: Router) -> Self {
        Self {
            cx,
            operator,
            watched: Arc::default(),
        }
    }
}

/// All pages.
pub(crate) fn routes(pages: Pages) -> Router {
    Router::new()
        .route("/ui", get(any_page))
        .route("/ui/live", get(live::live))
        .route("/ui/assets/{name}", get(assets::asset))
        .route("/ui/agents/{agent}/files", get(files::files))
        .route("/ui/tasks/{framework}/{task}", get(tasks::with_output))
        .route("/ui/frameworks/{framework}", get(frameworks::with_reason))
        .route("/ui/{*page}", get(any_page))
        .with_state(pages)
}

/// The overview, at the address where people begin.
pub(crate) async fn home(cx: ApiCx) -> Response<Body> {
    respond(&cx, Page::Overview, None).await
}

async fn any_page(State(pages): State<Pages>, uri: Uri) -> Response<Body> {
    match Page::at(uri.path()) {
        Some(page) => respond(&pages.cx, page, uri.query()).await,
        None => missing(&pages.cx, "There is no such page."),
    }
}

/// Renders a page that needs nothing but the state.
async fn respond(cx: &ApiCx, page: Page, query: Option<&str>) -> Response<Body> {
    let look = look::Look::now(cx);
    let listing = listing::Listing::of(query);
    answer_at_leisure(move || match page.render(&look, &listing) {
        Some(main) => layout::whole(&look, &page, &main, &html! {}),
        None => layout::error(
            &look,
            StatusCode::NOT_FOUND,
            "It is not known here: it may have been removed, or this master has not heard of it yet.",
        ),
    })
    .await
}

fn missing(cx: &ApiCx, why: &str) -> Response<Body> {
    layout::error(&look::Look::now(cx), StatusCode::NOT_FOUND, why)
}
