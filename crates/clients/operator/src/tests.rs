//! Tests of the client against scripted masters on loopback: redirects, retries, unknown outcomes, error messages.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, Method, StatusCode, Uri};
use regency_api::explain::ExplainQuery;
use regency_api::members::{MemberChange, MemberIds};
use regency_api::routes;
use regency_http::Http;
use serde_json::json;
use tokio::net::TcpListener;

use crate::{CallError, MembersError, OperatorClient, WriteOutcome, write_once};

const LEADER: &str = r#"{"node_id": 1, "term": 2, "role": "leader", "serving": true}"#;
const MEMBERS: &str = r#"{"node_id": 1, "leader": 1, "joint": false, "feature_level": 25, "members": [], "newer": 7}"#;
const OUTCOME_UNKNOWN: &str = r#"{"error": "outcome_unknown", "message": "leadership was lost"}"#;
const UNKNOWN_MEMBER: &str = r#"{"error": "unknown_member", "message": "node 3 is no member"}"#;
const IN_PROGRESS: &str = r#"{"error": "in_progress", "message": "another change"}"#;
/// Timeout of requests that are expected to get a response.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A scripted response.
#[derive(Debug, Clone)]
enum Reply {
    Status(u16, &'static str),
    /// A 307 with this location.
    Redirect(String),
    Never,
}

/// A master that responds to requests for its status or health with a fixed text, and to all others with the next reply of a
/// script. The last reply is repeated.
struct MockMaster {
    address: String,
    /// Path and idempotency key of each of these other requests.
    requests: Arc<Mutex<Vec<(String, String)>>>,
}

impl MockMaster {
    async fn leader(script: &[Reply]) -> Self {
        Self::start(LEADER.to_owned(), script).await
    }

    async fn start(status: String, script: &[Reply]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let script = Arc::new(Mutex::new(VecDeque::from(script.to_vec())));
        let requests: Arc<Mutex<Vec<_>>> = Arc::default();
        let received = Arc::clone(&requests);
        // The body is read so that the connection can be kept.
        let handler = move |uri: Uri, headers: HeaderMap, _body: String| async move {
            if [routes::STATUS, "/health"].contains(&uri.path()) {
                return status.into_response();
            }
            let key = headers
                .get("idempotency-key")
                .map_or("", |key| key.to_str().unwrap());
            received
                .lock()
                .unwrap()
                .push((uri.to_string(), key.to_owned()));
            respond(next_reply(&script)).await
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(handler)).into_future());
        Self { address, requests }
    }

    fn redirect(&self) -> Reply {
        Reply::Redirect(format!("//{}/api/v1", self.address))
    }

    fn requests(&self) -> Vec<(String, String)> {
        self.requests.lock().unwrap().clone()
    }

    fn client(&self) -> OperatorClient {
        OperatorClient::new(vec![self.address.clone()], Http::default())
    }
}

fn next_reply(script: &Mutex<VecDeque<Reply>>) -> Reply {
    let mut script = script.lock().unwrap();
    match script.len() {
        1 => script[0].clone(),
        _ => script.pop_front().unwrap(),
    }
}

async fn respond(reply: Reply) -> Response {
    match reply {
        Reply::Status(code, body) => (StatusCode::from_u16(code).unwrap(), body).into_response(),
        Reply::Redirect(location) => {
            (StatusCode::TEMPORARY_REDIRECT, [("location", location)]).into_response()
        }
        Reply::Never => std::future::pending().await,
    }
}

fn removal() -> MemberChange {
    MemberChange::Remove(MemberIds {
        ids: [3].into(),
        force: [].into(),
    })
}

async fn write_to(master: &MockMaster, timeout: Duration) -> WriteOutcome {
    write_once(
        &Http::default(),
        &master.address,
        &json!({}),
        timeout,
        |_| true,
    )
    .await
}

#[tokio::test]
async fn a_redirect_is_followed_with_and_without_a_scheme() {
    let leader = MockMaster::leader(&[Reply::Status(200, "7")]).await;
    for redirect in [
        leader.redirect(),
        Reply::Redirect(format!("http://{}", leader.address)),
    ] {
        let follower = MockMaster::leader(&[redirect]).await;
        assert_eq!(follower.client().get("/roles").await.unwrap(), 7);
    }
}

#[tokio::test]
async fn a_request_is_retried_with_the_same_key_until_there_is_a_leader() {
    let no_target = Reply::Redirect("/regency/members".to_owned());
    let master = MockMaster::leader(&[
        no_target,
        Reply::Status(503, "No leader elected"),
        Reply::Status(201, "{}"),
    ])
    .await;
    let body = json!({"id": "a"});
    master
        .client()
        .request(&Method::PUT, "/v2/apps/a", Some(&body))
        .await
        .unwrap();
    let requests = master.requests();
    assert_eq!(requests, vec![requests[0].clone(); 3]);
    assert_eq!(requests[0].1.len(), 32);
}

#[tokio::test]
async fn each_request_has_a_key_of_its_own() {
    let master = MockMaster::leader(&[Reply::Status(200, "")]).await;
    let client = master.client();
    for _ in 0..2 {
        client.write_call(&json!({})).await.unwrap();
    }
    let requests = master.requests();
    assert_ne!(requests[0].1, requests[1].1);
}

#[tokio::test]
async fn a_refusal_is_not_retried_and_reports_an_earlier_unknown_outcome() {
    let master = MockMaster::leader(&[
        Reply::Status(503, "timed out"),
        Reply::Status(400, "not deactivated"),
    ])
    .await;
    for (expected, n_requests) in [(true, 2), (false, 3)] {
        let error = master.client().write_call(&json!({})).await.unwrap_err();
        assert_eq!(error.to_string(), "not deactivated");
        assert_eq!(error.caveat().contains("may still take effect"), expected);
        assert!(matches!(error, CallError::Refused { may_be_done, .. } if may_be_done == expected));
        assert_eq!(master.requests().len(), n_requests);
    }
}

#[tokio::test]
async fn a_denial_is_not_retried_and_names_the_flags() {
    let master = MockMaster::leader(&[Reply::Status(401, "")]).await;
    let error = master.client().get("/roles").await.unwrap_err();
    assert!(error.to_string().contains("--token-file"), "{error}");
    assert_eq!(master.requests().len(), 1);
}

#[tokio::test]
async fn a_missing_route_differs_from_a_missing_app() {
    let master =
        MockMaster::leader(&[Reply::Status(404, "Not Found"), Reply::Status(404, "{}")]).await;
    let client = master.client();
    assert!(matches!(
        client.problems().await,
        Err(CallError::UnexpectedResponse(_))
    ));
    assert!(matches!(
        client.get("/v2/apps/a").await,
        Err(CallError::Refused { .. })
    ));
}

#[tokio::test]
async fn names_in_a_query_are_percent_encoded() {
    let master = MockMaster::leader(&[Reply::Status(200, "{}")]).await;
    let query = ExplainQuery::Task {
        id: "a b&c".to_owned(),
        framework: Some("ä".to_owned()),
    };
    master.client().explain(&query).await.unwrap();
    assert_eq!(
        master.requests()[0].0,
        "/regency/explain?task=a%20b%26c&framework=%C3%A4"
    );
}

#[tokio::test]
async fn a_change_goes_to_the_leader_that_a_follower_names_and_keeps_unknown_fields() {
    let leader = MockMaster::leader(&[Reply::Status(200, MEMBERS)]).await;
    let status = json!({"node_id": 2, "term": 2, "role": "follower", "leader": {"id": 1, "http": leader.address}});
    let follower = MockMaster::start(status.to_string(), &[Reply::Status(500, "")]).await;
    let members = follower.client().change_members(&removal()).await.unwrap();
    assert_eq!(
        (members.body.leader, &members.json["newer"]),
        (Some(1), &json!(7))
    );
    assert!(follower.requests().is_empty());
    assert_eq!(leader.requests()[0].0, "/regency/members/remove");
}

#[tokio::test]
async fn a_refused_change_has_the_message_of_the_leader() {
    let behind = r#"{"error": "behind", "message": "node 2 is 7 entries behind"}"#;
    let master = MockMaster::leader(&[Reply::Status(409, behind)]).await;
    let error = master
        .client()
        .change_members(&removal())
        .await
        .unwrap_err();
    assert_eq!(error.to_string(), "node 2 is 7 entries behind");
    assert!(error.is_temporary() && !error.has_code("even"));
}

#[tokio::test]
async fn a_server_that_is_no_master_is_named() {
    let master = MockMaster::leader(&[Reply::Status(404, "404 Not Found.")]).await;
    let error = master.client().members().await.unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains(&master.address) && text.contains("status 404"),
        "{text}"
    );
    assert!(!error.is_temporary());
}

#[tokio::test]
async fn refusals_that_an_earlier_copy_explains_are_passed_over_only_after_an_unknown_outcome() {
    for refusal in [UNKNOWN_MEMBER, IN_PROGRESS] {
        let script = [
            Reply::Status(503, OUTCOME_UNKNOWN),
            Reply::Status(409, refusal),
            Reply::Status(200, MEMBERS),
        ];
        let master = MockMaster::leader(&script).await;
        master.client().change_members(&removal()).await.unwrap();
        let master = MockMaster::leader(&script[1..]).await;
        let result = master.client().change_members(&removal()).await;
        assert!(matches!(result, Err(MembersError::Refused(_))));
    }
}

#[tokio::test]
async fn a_change_without_confirmation_ends_with_an_unknown_outcome() {
    let master = MockMaster::leader(&[Reply::Status(503, "cannot forward")]).await;
    let client = master.client().with_leader_timeout(Duration::from_secs(2));
    let result = client.change_members(&removal()).await;
    assert!(matches!(result, Err(MembersError::OutcomeUnknown(_))));
    // A read changes nothing.
    assert!(matches!(
        client.health().await,
        Err(MembersError::NoLeader { .. })
    ));
}

#[tokio::test]
async fn a_single_attempt_is_never_repeated() {
    for (code, outcome) in [
        (202, WriteOutcome::Committed),
        (400, WriteOutcome::NotApplied),
        (429, WriteOutcome::NotApplied),
        (503, WriteOutcome::Unknown),
    ] {
        let leader = MockMaster::leader(&[Reply::Status(code, "")]).await;
        let follower = MockMaster::leader(&[leader.redirect()]).await;
        assert_eq!(write_to(&follower, TIMEOUT).await, outcome);
        assert_eq!(leader.requests().len(), 1);
    }
}

#[tokio::test]
async fn a_single_attempt_that_times_out_has_an_unknown_outcome() {
    let master = MockMaster::leader(&[Reply::Never]).await;
    assert_eq!(
        write_to(&master, Duration::from_millis(50)).await,
        WriteOutcome::Unknown
    );
}

#[tokio::test]
async fn a_single_attempt_follows_three_redirects_and_only_accepted_ones() {
    let mut chain = vec![MockMaster::leader(&[Reply::Status(200, "")]).await];
    for next in 0..4 {
        chain.push(MockMaster::leader(&[chain[next].redirect()]).await);
    }
    assert_eq!(write_to(&chain[4], TIMEOUT).await, WriteOutcome::NotApplied);
    let outcome = write_once(
        &Http::default(),
        &chain[1].address,
        &json!({}),
        TIMEOUT,
        |_| false,
    )
    .await;
    assert_eq!(outcome, WriteOutcome::NotApplied);
    assert!(chain[0].requests().is_empty());
    assert_eq!(write_to(&chain[3], TIMEOUT).await, WriteOutcome::Committed);
}

#[tokio::test]
async fn the_response_of_a_survivor_is_reported_although_a_dead_master_is_tried_last() {
    // Bound without listening, so that connections are refused.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let dead = socket.local_addr().unwrap().to_string();
    for (reply, expected) in [
        (
            Reply::Status(503, r#"{"message": "No leader elected"}"#),
            "request: No leader elected;",
        ),
        (
            Reply::Redirect(format!("//{dead}/roles")),
            "its leader does not respond",
        ),
    ] {
        let survivor = MockMaster::leader(&[reply]).await;
        let client = OperatorClient::new(
            vec![survivor.address.clone(), dead.clone()],
            Http::default(),
        )
        .with_leader_timeout(Duration::ZERO);
        let text = client.get("/roles").await.unwrap_err().to_string();
        assert!(
            text.contains(expected) && !text.contains("--masters"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn a_removal_that_lacks_a_majority_is_worth_waiting_for() {
    let master = MockMaster::leader(&[Reply::Status(
        409,
        r#"{"error": "would_lose_quorum", "message": ""}"#,
    )])
    .await;
    assert!(
        master
            .client()
            .change_members(&removal())
            .await
            .unwrap_err()
            .is_temporary()
    );
}
