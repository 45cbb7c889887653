//! Tests of forwarding to a leader that freezes or changes.

use axum::Router;
use axum::http::{Method, Uri};
use axum::middleware::from_fn_with_state;
use axum::routing::any;
use futures::FutureExt as _;
use http_body_util::BodyExt as _;
use regency_raft_store::{MasterAddress, Role};
use regency_runtime::RandomIds;
use regency_testkit::wait::PATIENCE;
use regency_types::NodeId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tower::ServiceExt as _;

use super::*;
use crate::api::responses::{no_leader, not_applied, redirect};

fn following(term: u64, leader: Option<&str>) -> Leadership {
    Leadership {
        term: Term(term),
        role: Role::Follower,
        leader: leader.map(|http| MasterAddress {
            node: NodeId(2),
            hostname: String::new(),
            http: http.to_owned(),
            agent: String::new(),
        }),
        session: 0,
        takeover: None,
    }
}

/// Forwards a request to a leader that is replaced, writes `last_bytes` and keeps its connection open. The successor
/// answers 201.
async fn forward_to_replaced(
    method: Method,
    path: &str,
    last_bytes: &[u8],
) -> (Response<Body>, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (publish, leadership) = watch::channel(following(1, Some(&address)));
    let forwarder = Forwarder::new(
        Http::default(),
        1,
        Arc::new(RandomIds),
        leadership.clone(),
        Arc::default(),
    );
    let handler = move |uri: Uri| {
        let mut response = match leadership.borrow().term {
            Term(1) => redirect(&address, &uri),
            _ => text(StatusCode::CREATED, ""),
        };
        if uri.path() == "/idempotent" {
            response.extensions_mut().insert(Idempotent);
        }
        std::future::ready(response)
    };
    let router: Router = Router::new()
        .route(path, any(handler))
        .layer(from_fn_with_state(forwarder, to_leader));
    let request = Request::builder()
        .method(method)
        .uri(path)
        .body(Body::empty());
    let leader = async {
        let (mut connection, _) = listener.accept().await.unwrap();
        connection.read_u8().await.unwrap();
        publish.send_replace(following(2, Some("successor")));
        connection.write_all(last_bytes).await.unwrap();
        connection
    };
    let (response, connection) = tokio::join!(router.oneshot(request.unwrap()), leader);
    (response.unwrap(), connection)
}

#[tokio::test]
async fn repeatable_requests_go_to_the_successor() {
    for (method, path) in [(Method::GET, "/"), (Method::POST, "/idempotent")] {
        let (response, _) = forward_to_replaced(method, path, b"").await;
        assert_eq!(response.status(), StatusCode::CREATED);
    }
}

#[tokio::test]
async fn other_requests_have_an_unknown_outcome() {
    let (response, _) = forward_to_replaced(Method::POST, "/", b"").await;
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    let body = response.into_body().collect().await.unwrap().to_bytes();
    let message = String::from_utf8_lossy(&body);
    assert!(
        message.contains("may have been carried out: another master leads"),
        "{message}"
    );
}

#[tokio::test]
async fn a_late_answer_is_passed_on_until_it_stalls() {
    let half = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nx";
    let (response, _open) = forward_to_replaced(Method::POST, "/", half).await;
    let mut body = response.into_body();
    assert_eq!(
        body.frame().await.unwrap().unwrap().into_data().unwrap(),
        "x"
    );
    let end = tokio::time::timeout(PATIENCE, body.frame()).await.unwrap();
    assert!(
        end.unwrap()
            .unwrap_err()
            .to_string()
            .contains("was replaced")
    );
}

#[tokio::test]
async fn neither_a_campaign_nor_a_reelection_replaces_a_leader() {
    let (publish, leadership) = watch::channel(following(1, Some("a")));
    let mut successor = SuccessorWatch::new(&leadership);
    for (term, leader, is_replaced) in [
        (2, None, false),
        (2, Some("a"), false),
        (3, Some("b"), true),
    ] {
        publish.send_replace(following(term, leader));
        assert_eq!(
            successor.wait_until_replaced("a").now_or_never().is_some(),
            is_replaced
        );
    }
}

#[tokio::test]
async fn a_write_keeps_a_valid_request_id_of_its_client() {
    let (_publish, leadership) = watch::channel(following(1, None));
    let forwarder = Forwarder::new(
        Http::default(),
        1,
        Arc::new(RandomIds),
        leadership,
        Arc::default(),
    );
    let echo = |headers: axum::http::HeaderMap| std::future::ready(headers);
    let router: Router = Router::new()
        .route("/", any(echo))
        .layer(from_fn_with_state(forwarder, to_leader));
    for (id, is_kept) in [("a".repeat(32), true), ("a".repeat(33), false)] {
        let request = Request::post("/")
            .header(REQUEST_ID, &id)
            .body(Body::empty());
        let response = router.clone().oneshot(request.unwrap()).await.unwrap();
        assert_eq!(response.headers()[REQUEST_ID] == id, is_kept);
    }
}

#[tokio::test]
async fn a_write_that_was_not_applied_waits_for_a_leader_here_and_there() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let n_calls = Arc::new(Mutex::new(0));
    let (_publish, leadership) = watch::channel(following(1, Some(&address)));
    let unanswered = Arc::new(Notify::new());
    let forwarder = Forwarder::new(
        Http::default(),
        1,
        Arc::new(RandomIds),
        leadership,
        Arc::clone(&unanswered),
    );
    // One router plays both masters. Each has no leader at first.
    let handler = move |uri: Uri, headers: axum::http::HeaderMap| {
        let mut n_calls = n_calls.lock().unwrap();
        *n_calls += 1;
        std::future::ready(match (*n_calls, headers.contains_key(FORWARDED_BY)) {
            (1, false) | (3, true) => not_applied(no_leader()),
            (_, false) => redirect(&address, &uri),
            (n_calls, true) => text(StatusCode::OK, n_calls.to_string()),
        })
    };
    let router: Router = Router::new()
        .route("/", any(handler))
        .layer(from_fn_with_state(forwarder, to_leader));
    tokio::spawn(axum::serve(listener, router.clone()).into_future());
    let request = Request::put("/").body(Body::empty()).unwrap();
    let response = router.oneshot(request).await.unwrap();
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "5"
    );
    assert!(unanswered.notified().now_or_never().is_none());
}
