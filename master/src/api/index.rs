//! The handler of `/`: the overview page for browsers, and a list of the main routes for other clients.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, Response, StatusCode, Uri};
use regency_api::routes;

use super::responses::text;
use crate::context::{CurrentLeader, MasterContext};

/// The listed routes, with their descriptions.
const PATHS: [(&str, &str); 14] = [
    (
        super::openapi::PATH,
        "the description of /regency, /v2 and /v1/jobs",
    ),
    (routes::STATUS, "this master's view of the cluster"),
    (
        routes::MEMBERS_HEALTH,
        "who is healthy, and what may still fail",
    ),
    (routes::PROBLEMS, "what is wrong, with runbooks"),
    (
        routes::EXPLAIN,
        "why a framework gets no offers (?framework=NAME)",
    ),
    (
        "/state",
        "agents, frameworks and tasks, as Mesos shows them",
    ),
    (routes::JOBS, "jobs, with their schedules and runs"),
    (routes::POOLS, "pools, with their use, claims and prices"),
    ("/metrics", "for Prometheus"),
    ("/metrics/workloads", "the same for each app and job"),
    (routes::TARGETS, "what Prometheus is to scrape"),
    (
        "/readyz",
        "whether this master answers from an up-to-date state",
    ),
    ("/api/v1", "calls of operators (POST)"),
    ("/api/v1/scheduler", "calls of frameworks (POST)"),
];

/// Serves the overview page to a browser that requests `/`, without a redirect.
pub(crate) fn overview_for_browsers(mut request: Request) -> Request {
    if request.uri().path() == "/" && is_browser(request.headers()) {
        *request.uri_mut() = Uri::from_static("/ui");
    }
    request
}

pub(super) async fn index(State(cx): State<MasterContext>) -> Response<Body> {
    let leader = match cx.leader() {
        CurrentLeader::Here(_) => "this master leads".to_owned(),
        CurrentLeader::There(leader) => format!("the leader is at {}", leader.http),
        CurrentLeader::Nowhere => "nobody leads".to_owned(),
    };
    let node = cx.consensus.node().0;
    let mut page = format!(
        "Regency {}, master {node}; {leader}\n\n",
        cx.identity.version
    );
    for (path, description) in PATHS {
        page.push_str(&format!("{path:<26}{description}\n"));
    }
    text(StatusCode::OK, page)
}

/// Whether the request explicitly accepts HTML, as browsers do.
pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    let accepts = headers.get_all(ACCEPT).into_iter();
    accepts
        .filter_map(|value| value.to_str().ok())
        .any(|value| value.contains("text/html"))
}
