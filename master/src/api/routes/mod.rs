//! The one table of the routes below `/regency`, and of Marathon and Metronome. The router, access control, the check of
//! parameters, `/openapi.json` and `docs/reference/routes.md` follow from it.
//!
//! Paths are matched here, because an app id contains slashes and can be in the middle of a path, which axum cannot
//! express.

mod cluster;
mod jobs;
mod peers;
mod query_check;
mod services;
pub(crate) mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::header::ALLOW;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use percent_encoding::percent_decode_str;
use regency_auth::Caller;

pub(crate) use self::query_check::check_query;
use self::table::{Route, RouteTable};
use super::workload::{Parameters, RequestContext, WorkloadError};
use crate::context::MasterContext;
use crate::workload::WorkloadRights;

pub(crate) static TABLE: LazyLock<RouteTable> = LazyLock::new(|| {
    let mut table = RouteTable::default();
    services::add_routes(&mut table);
    jobs::add_routes(&mut table);
    cluster::add_routes(&mut table);
    peers::add_routes(&mut table);
    table
});

/// A route, with the values of the parameters in its path.
pub(crate) struct RouteMatch {
    pub(crate) route: &'static Route,
    values: Vec<(&'static str, String)>,
}

/// The route of a request, or else the methods that its path has.
///
/// The route with the most segments wins, then the one with the most literal segments: `/v2/apps/shop/tasks` means
/// the tasks of `/shop`, not the app `/shop/tasks`.
pub(crate) fn find(method: &Method, path: &str) -> Result<RouteMatch, Vec<&'static str>> {
    let method = if method == Method::HEAD {
        &Method::GET
    } else {
        method
    };
    let path = percent_decode_str(path).decode_utf8_lossy();
    let segments: Vec<_> = path
        .split('/')
        .filter(|segment| !segment.is_empty())
        .collect();
    let mut matches: Vec<_> = TABLE
        .routes()
        .filter_map(|route| match_path(route, &segments))
        .collect();
    let specificity = |candidate: &RouteMatch| {
        let n_segments = candidate.route.segments.len();
        let n_literal_segments = n_segments - candidate.values.len();
        (n_segments, n_literal_segments)
    };
    let best_specificity = matches.iter().map(specificity).max();
    // Some less specific routes stay too. `/v2/groups/shop/versions` lists the versions of `/shop`, but that route has
    // no DELETE, so with this method the path means the group `/shop/versions`.
    matches.retain(|candidate| {
        Some(specificity(candidate)) == best_specificity || candidate.route.matches_ambiguous_ids
    });
    let allowed_methods = matches
        .iter()
        .flat_map(|candidate| &candidate.route.methods)
        .map(Method::as_str)
        .collect();
    let candidates = matches
        .into_iter()
        .filter(|candidate| candidate.route.methods.contains(method));
    candidates.max_by_key(specificity).ok_or(allowed_methods)
}

/// Matches a path against one route. A `{*name}` also takes the segments by which the path is longer than the route:
/// for `/v2/apps/{*app}/tasks`, the path `/v2/apps/shop/web/tasks` has the app `shop/web`.
fn match_path(route: &'static Route, mut segments: &[&str]) -> Option<RouteMatch> {
    let n_surplus = segments.len().checked_sub(route.segments.len())?;
    let mut values = Vec::new();
    for pattern in &route.segments {
        let length = if pattern.starts_with("{*") {
            1 + n_surplus
        } else {
            1
        };
        let matched = segments.split_off(..length)?;
        match pattern.strip_suffix('}') {
            Some(name) => values.push((name.trim_start_matches(['{', '*']), matched.join("/"))),
            None if matched[0] == pattern => {}
            None => return None,
        }
    }
    segments.is_empty().then_some(RouteMatch { route, values })
}

/// Sends the paths of the table to [`dispatch`].
pub(super) fn router() -> Router<MasterContext> {
    let handled_routes = TABLE.routes().filter(|route| route.handler.is_some());
    let patterns: BTreeSet<String> = handled_routes.map(axum_pattern).collect();
    let mut router = Router::new();
    for pattern in &patterns {
        router = router.route(pattern, any(dispatch));
    }
    router
}

/// The path of a route, with a wildcard from its first parameter on. All of `/v2` has one wildcard. The pattern also
/// labels the latency metric.
fn axum_pattern(route: &Route) -> String {
    let path = route.path();
    if path.starts_with("/v2/") {
        return "/v2/{*path}".to_owned();
    }
    match path.split_once('{') {
        Some((prefix, _)) => format!("{prefix}{{*path}}"),
        None => path,
    }
}

async fn dispatch(
    State(cx): State<MasterContext>,
    caller: Caller,
    head: Parts,
    body: Bytes,
) -> Result<Response, WorkloadError> {
    let route_match = match find(&head.method, head.uri.path()) {
        Ok(route_match) => route_match,
        Err(methods) => return Ok(no_route(&head, &methods.join(", "))),
    };
    let handler = route_match
        .route
        .handler
        .as_ref()
        .expect("only such routes are sent here");
    let request = RequestContext {
        cx,
        rights: WorkloadRights(caller),
        parameters: Parameters::from_uri(&head.uri)?,
        path_values: route_match.values,
        head,
        body,
    };
    Ok(handler(request).await)
}

fn no_route(head: &Parts, methods: &str) -> Response {
    let path = head.uri.path();
    if !methods.is_empty() {
        let message = format!("{path} takes {methods}, not {}", head.method);
        return (
            [(ALLOW, methods)],
            WorkloadError::Status(StatusCode::METHOD_NOT_ALLOWED, message),
        )
            .into_response();
    }
    // Unsupported features are 404 too: that is how the DC/OS CLI detects that there are no pods.
    let message = match path
        .strip_prefix("/v2/")
        .and_then(|rest| rest.split('/').next())
    {
        Some(feature @ ("pods" | "plugins" | "artifacts")) => {
            format!("{feature} are not supported")
        }
        Some("eventSubscriptions") => "callbacks are not supported; read /v2/events".to_owned(),
        _ => format!("{path} does not exist"),
    };
    WorkloadError::Status(StatusCode::NOT_FOUND, message).into_response()
}
