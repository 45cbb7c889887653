//! Tests of the operator API beyond the Mesos captures: read consistency, readiness, redirects, compression, JSONP and
//! encodings.

use axum::body::Body;
use axum::http::{Request, Response, StatusCode};
use regency_master::api::operator::{LeaderLocation, Unavailable};

use crate::world::{FakeMaster, body_text, busy, idle, many_machines};

async fn get(fake: &FakeMaster, path: &str, headers: &[(&str, &str)]) -> Response<Body> {
    let mut request = Request::builder().uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    fake.send(request.body(Body::empty()).expect("a request"))
        .await
}

async fn post(fake: &FakeMaster, path: &str, content_type: &str, body: &str) -> Response<Body> {
    let request = Request::post(path)
        .header("content-type", content_type)
        .body(Body::from(body.to_owned()))
        .expect("a request");
    fake.send(request).await
}

fn header<'a>(response: &'a Response<Body>, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

#[tokio::test]
async fn reads_return_their_index_and_wait_for_the_requested_one() {
    let fake = FakeMaster::leading(&idle());
    for path in [
        "/state",
        "/master/slaves",
        "/tasks.json",
        "/master/roles.json",
    ] {
        let response = get(&fake, path, &[]).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        assert_eq!(header(&response, "x-regency-index"), Some("17"), "{path}");
        assert_eq!(header(&response, "x-regency-age-ms"), Some("42"), "{path}");
    }
    let at = |index| [("x-regency-min-index", index)];
    assert_eq!(
        get(&fake, "/state", &at("17")).await.status(),
        StatusCode::OK
    );
    let response = get(&fake, "/state", &at("18")).await;
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(body_text(response).await, "entry 18 is not applied here");
    let response = get(&fake, "/state", &at("soon")).await;
    assert_eq!(response.status(), StatusCode::BAD_REQUEST);
    assert!(body_text(response).await.contains("'soon'"));
}

#[tokio::test]
async fn a_consistent_read_waits_for_the_barrier() {
    let mut fake = FakeMaster::leading(&idle());
    fake.barrier = Err(Unavailable("no leader confirmed the read".into()));
    for (path, headers, code) in [
        ("/state", &[][..], StatusCode::OK),
        ("/state?consistent=false", &[], StatusCode::OK),
        (
            "/state?consistent=true",
            &[],
            StatusCode::SERVICE_UNAVAILABLE,
        ),
        (
            "/state",
            &[("x-regency-consistent", "true")],
            StatusCode::SERVICE_UNAVAILABLE,
        ),
        ("/state?consistent=maybe", &[], StatusCode::BAD_REQUEST),
        ("/version?consistent=true", &[], StatusCode::OK),
    ] {
        let response = get(&fake, path, headers).await;
        assert_eq!(response.status(), code, "{path} {headers:?}");
    }
    let call = r#"{"type":"GET_AGENTS"}"#;
    let response = post(&fake, "/api/v1?consistent=true", "application/json", call).await;
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    fake.barrier = Ok(17);
    let response = post(&fake, "/api/v1?consistent=true", "application/json", call).await;
    assert_eq!(response.status(), StatusCode::OK);
    assert_eq!(header(&response, "x-regency-index"), Some("17"));
    assert_eq!(header(&response, "x-regency-age-ms"), Some("42"));
}

#[tokio::test]
async fn a_master_that_is_not_ready_fails_readiness_but_not_liveness() {
    let mut fake = FakeMaster::leading(&idle());
    fake.ready = Err(Unavailable("no leader was heard since the start".into()));
    for (path, code) in [
        ("/state", StatusCode::SERVICE_UNAVAILABLE),
        ("/readyz", StatusCode::SERVICE_UNAVAILABLE),
        ("/livez", StatusCode::OK),
        ("/health", StatusCode::OK),
        ("/master/health", StatusCode::OK),
        ("/version", StatusCode::OK),
        ("/flags", StatusCode::OK),
        ("/metrics", StatusCode::OK),
        ("/metrics/snapshot", StatusCode::OK),
    ] {
        assert_eq!(get(&fake, path, &[]).await.status(), code, "{path}");
    }
}

#[tokio::test]
async fn writes_go_to_the_leader_and_reads_do_not() {
    let mut fake = FakeMaster::leading(&busy());
    fake.view.local.is_leader = false;
    fake.leader = LeaderLocation::There("m2.example:5050".into());
    let teardown = r#"{"type":"TEARDOWN","teardown":{"framework_id":{"value":"x"}}}"#;
    let form = "application/x-www-form-urlencoded";
    for (response, location) in [
        (
            post(&fake, "/master/teardown?a=b", form, "frameworkId=x").await,
            "//m2.example:5050/master/teardown?a=b",
        ),
        (
            post(&fake, "/api/v1", "application/json", teardown).await,
            "//m2.example:5050/api/v1",
        ),
        (get(&fake, "/redirect", &[]).await, "//m2.example:5050"),
        (
            get(&fake, "/master/redirect", &[]).await,
            "//m2.example:5050",
        ),
    ] {
        assert_eq!(response.status(), StatusCode::TEMPORARY_REDIRECT);
        assert_eq!(header(&response, "location"), Some(location));
        assert_eq!(body_text(response).await, "");
    }
    let response = get(&fake, "/state", &[]).await;
    assert_eq!(response.status(), StatusCode::OK);
    let state: serde_json::Value =
        serde_json::from_str(&body_text(response).await).expect("it is JSON");
    assert_eq!(
        state["activated_slaves"], 2.0,
        "registered counts as active"
    );
    assert_eq!(state["elected_time"], serde_json::Value::Null);
    assert_eq!(state["leader"], "master@10.0.0.9:5050");

    // At the leader itself, too, and by its name.
    fake.leader = LeaderLocation::Here(());
    let response = get(&fake, "/redirect", &[]).await;
    assert_eq!(header(&response, "location"), Some("//m1.example:5050"));

    fake.leader = LeaderLocation::Nowhere;
    for response in [
        post(&fake, "/teardown", form, "frameworkId=x").await,
        post(&fake, "/api/v1", "application/json", teardown).await,
        get(&fake, "/redirect", &[]).await,
    ] {
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(body_text(response).await, "No leader elected");
    }
}

#[tokio::test]
async fn a_lagging_master_does_not_report_an_agent_as_unknown() {
    let mut fake = FakeMaster::leading(&idle());
    let call = r#"{"type":"MARK_AGENT_GONE","mark_agent_gone":{"agent_id":{"value":"x"}}}"#;
    let code = async |fake: &FakeMaster| {
        let response = post(fake, "/api/v1", "application/json", call).await;
        response.status()
    };
    assert_eq!(code(&fake).await, StatusCode::NOT_FOUND);
    fake.barrier = Err(Unavailable("no leader confirmed the read".into()));
    assert_eq!(code(&fake).await, StatusCode::SERVICE_UNAVAILABLE);
    fake.leader = LeaderLocation::There("m2.example:5050".into());
    assert_eq!(code(&fake).await, StatusCode::TEMPORARY_REDIRECT);
}

#[tokio::test]
async fn a_framework_is_ended_by_form_and_by_call() {
    let cluster = busy();
    let fake = FakeMaster::leading(&cluster);
    let id = cluster
        .state
        .frameworks()
        .next()
        .expect("there is one")
        .id
        .clone();
    // The content type of a form is ignored.
    let response = post(
        &fake,
        "/teardown",
        "text/plain",
        &format!("frameworkId={id}"),
    )
    .await;
    assert_eq!(response.status(), StatusCode::OK);
    let call = format!(r#"{{"type":"TEARDOWN","teardown":{{"framework_id":{{"value":"{id}"}}}}}}"#);
    let response = post(&fake, "/api/v1", "application/json", &call).await;
    assert_eq!(response.status(), StatusCode::OK);
    assert_eq!(body_text(response).await, "");
}

#[tokio::test]
async fn large_answers_are_compressed_for_those_who_want_it() {
    let fake = FakeMaster::leading(&busy());
    let gzip = [("accept-encoding", "gzip")];
    let encoding =
        |response: &Response<Body>| header(response, "content-encoding").map(str::to_owned);
    let large = get(&fake, "/state", &gzip).await;
    assert_eq!(encoding(&large).as_deref(), Some("gzip"));
    let small = get(&fake, "/version", &gzip).await;
    assert_eq!(encoding(&small), None);
    let refused = get(&fake, "/state", &[("accept-encoding", "gzip;q=0")]).await;
    assert_eq!(encoding(&refused), None);
    assert_eq!(encoding(&get(&fake, "/state", &[]).await), None);
}

#[tokio::test]
async fn a_jsonp_callback_must_be_a_name() {
    let fake = FakeMaster::leading(&idle());
    let response = get(&fake, "/roles?jsonp=angular.callbacks._0", &[]).await;
    assert_eq!(header(&response, "content-type"), Some("text/javascript"));
    assert_eq!(
        body_text(response).await,
        r#"angular.callbacks._0({"roles":[]})"#
    );
    let response = get(&fake, "/roles?jsonp=alert(1)%2F%2F", &[]).await;
    assert_eq!(response.status(), StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn maintenance_is_read_like_everything_else() {
    let fake = FakeMaster::leading(&many_machines());
    for path in [
        "/maintenance/schedule",
        "/master/maintenance/schedule",
        "/maintenance/status",
        "/master/maintenance/status",
    ] {
        let called = get(&fake, &format!("{path}?jsonp=show"), &[]).await;
        assert_eq!(header(&called, "content-type"), Some("text/javascript"));
        assert_eq!(header(&called, "x-regency-index"), Some("17"), "{path}");
        let text = body_text(called).await;
        assert!(text.starts_with("show({") && text.ends_with("})"), "{text}");
        let packed = get(&fake, path, &[("accept-encoding", "gzip")]).await;
        assert_eq!(header(&packed, "content-encoding"), Some("gzip"), "{path}");
        let wrong = get(&fake, &format!("{path}?jsonp=alert(1)"), &[]).await;
        assert_eq!(wrong.status(), StatusCode::BAD_REQUEST, "{path}");
    }
}

#[tokio::test]
async fn invalid_paging_parameters_of_tasks_are_ignored() {
    let fake = FakeMaster::leading(&busy());
    let ids = async |query: &str| {
        let response = get(&fake, &format!("/tasks{query}"), &[]).await;
        assert_eq!(response.status(), StatusCode::OK, "{query}");
        let json: serde_json::Value =
            serde_json::from_str(&body_text(response).await).expect("JSON");
        let tasks = json["tasks"].as_array().expect("a list").iter();
        let ids: Vec<String> = tasks.map(|task| task["id"].to_string()).collect();
        ids
    };
    let newest_first = ids("").await;
    assert_eq!(newest_first.len(), 3);
    for query in [
        "?limit=many",
        "?limit=1.5",
        "?limit=99999999999999999999",
        "?limit=-2",
        "?offset=x",
        "?order=up",
        "?order=ASC",
    ] {
        assert_eq!(ids(query).await, newest_first, "{query}");
    }
    let oldest_first: Vec<String> = newest_first.iter().rev().cloned().collect();
    assert_eq!(ids("?order=asc").await, oldest_first);
    assert_eq!(ids("?offset=-1").await, [""; 0]);
}

#[tokio::test]
async fn json_and_protobuf_have_the_same_content() {
    use prost::Message;
    use regency_wire::v1::master::{Call, Response as Answer, call::Type};
    let fake = FakeMaster::leading(&busy());
    let call = Call {
        r#type: Some(Type::GetState as i32),
        ..Call::default()
    };
    let request = |accept: &str| {
        Request::post("/api/v1/operator")
            .header("content-type", "application/x-protobuf")
            .header("accept", accept)
            .body(Body::from(call.encode_to_vec()))
            .expect("a request")
    };
    let binary = fake.send(request("application/x-protobuf")).await;
    assert_eq!(
        header(&binary, "content-type"),
        Some("application/x-protobuf")
    );
    let binary = http_body_util::BodyExt::collect(binary.into_body())
        .await
        .expect("the body ends well")
        .to_bytes();
    let json = body_text(fake.send(request("application/json")).await).await;
    let json: Answer = serde_json::from_str(&json).expect("it is the message");
    assert_eq!(Answer::decode(binary).expect("it is the message"), json);
    assert!(json.get_state.is_some());
}

#[tokio::test]
async fn unimplemented_calls_are_refused() {
    let fake = FakeMaster::leading(&idle());
    let call = r#"{"type":"UNKNOWN"}"#;
    let response = post(&fake, "/api/v1", "application/json", call).await;
    assert_eq!(response.status(), StatusCode::NOT_IMPLEMENTED);
    let metrics = get(&fake, "/metrics", &[]).await;
    assert_eq!(body_text(metrics).await, "regency_test 1\n");
}

#[tokio::test]
async fn requests_of_the_mesos_cli_are_answered() {
    let fake = FakeMaster::leading(&busy());
    // The CLI requests all tasks with a limit of -1, and frameworks with a trailing slash.
    let all = get(&fake, "/tasks?order=asc&limit=-1", &[]).await;
    assert_eq!(all.status(), StatusCode::OK);
    let all: serde_json::Value =
        serde_json::from_str(&body_text(all).await).expect("JSON of tasks");
    assert_eq!(all["tasks"].as_array().map(Vec::len), Some(3), "{all}");
    for path in ["/master/frameworks/", "/slaves/"] {
        assert_eq!(
            get(&fake, path, &[]).await.status(),
            StatusCode::OK,
            "{path}"
        );
    }
}
