//! `/`: what there is at this port. Browsers get the first page, everything else a list.

use axum::body::Body;
use axum::extract::State;
use axum::http::header::ACCEPT;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Response, StatusCode};

use super::answer::text;
use super::cx::{ApiCx, Where};
use crate::flags::Ui;
use crate::web;

/// Paths that a person may want first.
const PATHS: [(&str, &str); 10] = [
    ("/regency/status", "this master's view of the cluster"),
    (
        "/regency/members/health",
        "who is healthy, and what may still fail",
    ),
    ("/regency/problems", "what is wrong, with runbooks"),
    (
        "/regency/explain",
        "why a framework gets no offers (?framework=NAME)",
    ),
    (
        "/state",
        "agents, frameworks and tasks, as Mesos shows them",
    ),
    ("/metrics", "for Prometheus"),
    ("/regency/targets", "what Prometheus is to scrape"),
    (
        "/readyz",
        "whether this master answers from an up-to-date state",
    ),
    ("/api/v1", "calls of operators (POST)"),
    ("/api/v1/scheduler", "calls of frameworks (POST)"),
];

pub(super) async fn index(State(cx): State<ApiCx>, head: Parts) -> Response<Body> {
    if cx.ui.ui != Ui::Off && is_browser(&head.headers) {
        return web::first_page(cx, head).await;
    }
    let leader = match cx.leader() {
        Where::Here(_) => "this master leads".to_owned(),
        Where::There(leader) => format!("the leader is at {}", leader.http),
        Where::Nowhere => "nobody leads".to_owned(),
    };
    let node = cx.consensus.node().0;
    let mut page = format!(
        "Regency {}, master {node}; {leader}\n\n",
        cx.identity.version
    );
    for (path, what) in PATHS {
        page.push_str(&format!("{path:<26}{what}\n"));
    }
    text(StatusCode::OK, page)
}

/// Browsers say that they want HTML; other programs take anything.
fn is_browser(headers: &HeaderMap) -> bool {
    let accepts = headers.get_all(ACCEPT).into_iter();
    accepts
        .filter_map(|value| value.to_str().ok())
        .any(|value| value.contains("text/html"))
}
