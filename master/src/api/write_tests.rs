//! Tests that visit every write route of the OpenAPI description.

use regency_testkit::malformed::Request;
use serde_json::Value;

use super::openapi::DOCUMENT;
use super::testing::TestMaster;

/// A request for each route, with its example as the body, and the description of the route.
fn write_requests(query: &str) -> Vec<(Request, &'static Value)> {
    let mut requests = Vec::new();
    for (template, methods) in DOCUMENT["paths"].as_object().expect("paths") {
        let path = template
            .replace("{app}", "site/blog")
            .replace("{job}", "backup")
            .replace(['{', '}'], "");
        let operations = methods.as_object().expect("methods").iter();
        for (method, operation) in operations.filter(|(method, _)| *method != "get") {
            let example = operation.pointer("/requestBody/content/application~1json/example");
            let request = Request {
                method: method.to_uppercase(),
                path: format!("{path}?{query}"),
                headers: vec![("content-type".into(), "application/json".into())],
                body: example
                    .map(Value::to_string)
                    .unwrap_or_default()
                    .into_bytes(),
            };
            requests.push((request, operation));
        }
    }
    assert!(requests.len() > 50);
    requests
}

#[tokio::test]
async fn a_dry_run_is_a_preview_or_is_refused() {
    let mut master = TestMaster::start().await;
    let mut previews = Vec::new();
    for (request, operation) in write_requests("dryRun=true") {
        let route = format!("{} {}", request.method, request.path);
        let (status, text) = master.send(&request).await;
        assert_eq!(master.is_unchanged(), Ok(()), "{route}");
        let mut parameters = operation["parameters"].as_array().expect("a list").iter();
        let has_preview = parameters.any(|it| it["name"] == "dryRun");
        let is_refused = status == 400 && text.contains("'dryRun' is only for");
        assert_ne!(has_preview, is_refused, "{route}: {status} {text}");
        previews.extend((status == 200).then_some(route));
    }
    for route in ["POST /v2/apps?dryRun=true", "PUT /regency/jobs?dryRun=true"] {
        assert!(previews.iter().any(|it| it == route), "{previews:?}");
    }
}

#[tokio::test]
async fn an_unclear_request_for_a_dry_run_is_refused() {
    let mut master = TestMaster::start().await;
    for (query, message) in [
        ("dry_run=true", "unknown parameter 'dry_run'"),
        ("force=true&dryrun=true", "unknown parameter 'dryrun'"),
        ("Dry%2DRun", "unknown parameter 'Dry-Run'"),
        ("dryRun", "has no value"),
        ("dryRun=All", "'dryRun' is 'All'"),
        ("dryRun=false&dryRun=true", "both false and true"),
    ] {
        for (request, _) in write_requests(query) {
            let (status, text) = master.send(&request).await;
            assert!(
                status == 400 && text.contains(message),
                "{request:?}: {status} {text}"
            );
        }
        assert_eq!(master.is_unchanged(), Ok(()), "{query}");
    }
}
