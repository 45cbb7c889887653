//! The paths at which clients of DC/OS look for Marathon, Metronome and Mesos, behind its Admin Router.

use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;

const PREFIXES: [&str; 3] = ["/service/marathon", "/service/metronome", "/mesos"];

/// Removes the prefix from a normalized path. Runs before authentication, so that a route has the same rules with it.
pub(crate) fn strip_prefix(mut request: Request) -> Request {
    let target = request.uri().path_and_query();
    let stripped = target.and_then(|it| without_prefixes(it.as_str()));
    if let Some(uri) = stripped.and_then(|it| it.parse().ok()) {
        *request.uri_mut() = uri;
    }
    request
}

/// `None` if there is none. All go at once, or the master that a request is forwarded to would see another route.
fn without_prefixes(target: &str) -> Option<String> {
    fn after_prefix(target: &str) -> Option<&str> {
        let mut rests = PREFIXES.iter().filter_map(|it| target.strip_prefix(it));
        rests.find(|rest| rest.is_empty() || rest.starts_with(['/', '?']))
    }
    let rest = std::iter::successors(after_prefix(target), |it| after_prefix(it)).last()?;
    Some(format!("/{}", rest.trim_start_matches('/')))
}

/// `dcos job` asks this first, and checks the type of the response (`cosmos.py` and `metronome.py` of `dcos` 0.6.1).
pub(super) async fn capabilities() -> impl IntoResponse {
    (
        [(
            CONTENT_TYPE,
            "application/vnd.dcos.capabilities+json;charset=utf-8;version=v1",
        )],
        r#"{"capabilities":[{"name":"METRONOME"}]}"#,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_segments_at_the_start_are_removed() {
        for (target, expected) in [
            (
                "/service/marathon/v2/apps?id=/mesos",
                Some("/v2/apps?id=/mesos"),
            ),
            ("/mesos/service/metronome/v1/jobs", Some("/v1/jobs")),
            ("/mesos", Some("/")),
            ("/mesos?a=b", Some("/?a=b")),
            ("/service/marathon-lb/v2/apps", None),
            ("/v2/apps/mesos/web", None),
        ] {
            assert_eq!(without_prefixes(target).as_deref(), expected, "{target}");
        }
    }
}
