//! Tests of the client against masters that freeze, are replaced, or belong to another cluster.

use std::future::{pending, ready};
use std::time::Duration;

use axum::Router;
use http::Uri;
use regency_api::routes;
use regency_http::Http;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::client::RETRY_TIMEOUT;
use crate::{MembersError, OperatorClient, RequestKind};

/// A master that holds no request for its status, as at its `--term-watches-max`.
struct MockMaster {
    address: String,
    /// `null` while it is frozen.
    status: watch::Sender<Value>,
    /// The targets of all requests.
    requests: watch::Sender<Vec<String>>,
    /// The delay of each response.
    latency: watch::Sender<Duration>,
}

impl MockMaster {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let master = Self {
            address: listener.local_addr().unwrap().to_string(),
            status: watch::Sender::new(Value::Null),
            requests: watch::Sender::new(Vec::new()),
            latency: watch::Sender::new(Duration::ZERO),
        };
        let status = master.status.clone();
        let requests = master.requests.clone();
        let latency = master.latency.clone();
        let handler = move |uri: Uri, _body: String| async move {
            requests.send_modify(|all| all.push(uri.to_string()));
            let latency = *latency.borrow();
            sleep(latency).await;
            let status = status.borrow().clone();
            if status.is_null() {
                pending::<()>().await;
            }
            status.to_string()
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(handler)).into_future());
        master
    }

    fn freeze(&self) {
        self.status.send_replace(Value::Null);
    }

    fn has_write(&self) -> bool {
        self.has_request("/api/v1")
    }

    fn has_request(&self, target: &str) -> bool {
        self.requests.borrow().iter().any(|it| it == target)
    }
}

async fn cluster(id: &str, term: u64) -> [MockMaster; 2] {
    let masters = [MockMaster::start().await, MockMaster::start().await];
    elect(&masters, id, term, 0);
    masters
}

fn elect(masters: &[MockMaster; 2], cluster: &str, term: u64, leader: usize) {
    let members = [0, 1].map(|id: usize| json!({"id": id, "http": masters[id].address}));
    for (id, master) in masters.iter().enumerate() {
        let role = if id == leader { "leader" } else { "follower" };
        master.status.send_replace(
            json!({"node_id": id, "cluster_id": cluster, "term": term, "role": role,
            "serving": id == leader, "leader": members[leader], "members": members}),
        );
    }
}

fn client(masters: &[&MockMaster]) -> OperatorClient {
    let addresses = masters.iter().map(|it| it.address.clone());
    OperatorClient::new(addresses.collect(), Http::default())
}

/// The master that answers a request which `first` never does.
async fn second_master(client: &OperatorClient, first: &MockMaster, kind: RequestKind) -> String {
    let send = |master: String| async move {
        if master == first.address {
            pending::<()>().await;
        }
    };
    let hedged = client.hedge(&first.address, kind, send, |()| true);
    timeout(RETRY_TIMEOUT, hedged).await.unwrap().master
}

#[tokio::test]
async fn a_write_goes_neither_to_a_frozen_master_nor_to_another_cluster() {
    for has_responded in [false, true] {
        let own = cluster("a", 1).await;
        let foreign = cluster("b", 9).await;
        let client = client(&[&own[1], &foreign[0], &own[0]]);
        if has_responded {
            client.status().await.unwrap();
        }
        own[1].freeze();
        client.write_call(&json!({})).await.unwrap();
        assert!(own[0].has_write() && !own[1].has_write() && !foreign[0].has_write());
    }
}

#[tokio::test]
async fn a_read_does_not_move_to_a_master_that_waits_to_be_added() {
    let own = cluster("a", 1).await;
    let waiting = MockMaster::start().await;
    let status = json!({"node_id": 9, "term": 0, "role": "learner", "members": []});
    waiting.status.send_replace(status);
    let client = client(&[&own[0], &waiting, &own[1]]);
    client.status().await.unwrap();
    own[0].freeze();
    assert_eq!(
        second_master(&client, &own[0], RequestKind::Read).await,
        own[1].address
    );
}

#[tokio::test]
async fn a_read_and_a_stream_leave_a_frozen_follower_that_was_the_only_address() {
    let own = cluster("a", 1).await;
    let client = client(&[&own[1]]);
    client.status().await.unwrap();
    own[1].freeze();
    assert_eq!(
        second_master(&client, &own[1], RequestKind::Read).await,
        own[0].address
    );
    let stream = client.cancel_if_master_silent(&own[1].address, pending::<()>());
    timeout(RETRY_TIMEOUT, stream).await.unwrap().unwrap_err();
}

#[tokio::test]
async fn a_stream_leaves_a_frozen_master_for_one_that_joined_after_it_began() {
    for role in ["leader", "follower"] {
        let own = cluster("a", 1).await;
        let (first, joined) = match role {
            "leader" => (&own[0], &own[1]),
            _ => (&own[1], &own[0]),
        };
        first
            .status
            .send_modify(|status| status["members"] = json!([{"id": 0, "http": first.address}]));
        let client = client(&[first]);
        client.status().await.unwrap();
        elect(&own, "a", 1, 0);
        let fault = async {
            while !client.cluster.addresses().contains(&joined.address) {
                sleep(Duration::from_millis(10)).await;
            }
            first.freeze();
            pending::<()>().await;
        };
        let stream = client.cancel_if_master_silent(&first.address, fault);
        timeout(RETRY_TIMEOUT, stream)
            .await
            .expect(role)
            .unwrap_err();
    }
}

#[tokio::test]
async fn a_watch_finds_a_newer_leader_that_joined_after_it_began() {
    let own = cluster("a", 1).await;
    own[0]
        .status
        .send_modify(|status| status["members"] = json!([{"id": 0, "http": own[0].address}]));
    let client = client(&[&own[0]]);
    client.status().await.unwrap();
    let current = client.cluster.leader();
    elect(&own, "a", 2, 1);
    let newer = timeout(RETRY_TIMEOUT, client.cluster.newer_leader(&current)).await;
    assert_eq!(newer.unwrap().address, own[1].address);
}

#[tokio::test]
async fn a_client_that_polls_learns_of_new_members() {
    let own = cluster("a", 1).await;
    own[0]
        .status
        .send_modify(|status| status["members"] = json!([{"id": 0, "http": own[0].address}]));
    let client = client(&[&own[0]]);
    client.status().await.unwrap();
    elect(&own, "a", 1, 0);
    let polls = async {
        while !client.cluster.addresses().contains(&own[1].address) {
            let send = |_master| ready(());
            client
                .hedge(&own[0].address, RequestKind::Read, send, |()| true)
                .await;
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(RETRY_TIMEOUT, polls).await.unwrap();
}

#[tokio::test]
async fn a_distant_master_is_not_silent_within_the_election_timeout() {
    let own = cluster("a", 1).await;
    for master in &own {
        master
            .status
            .send_modify(|status| status["timing"] = json!({"election_timeout_min_ms": 60_000}));
    }
    own[1].latency.send_replace(Duration::from_secs(1));
    let client = client(&[&own[0]]);
    client.status().await.unwrap();
    let distant = &own[1].address;
    let answered = client.cancel_if_master_silent(distant, client.cluster.ping(distant));
    assert!(answered.await.unwrap());
}

#[tokio::test]
async fn a_distant_client_finds_the_leader() {
    let own = cluster("a", 1).await;
    own[0].latency.send_replace(Duration::from_millis(1100));
    // The mock's response is no health report, so only the search can succeed.
    let result = client(&[&own[0]]).health().await;
    assert!(!matches!(result, Err(MembersError::NoLeader { .. })));
    assert!(own[0].has_request(routes::MEMBERS_HEALTH));
}

#[tokio::test]
async fn a_waiting_write_goes_to_the_newer_leader_of_its_own_cluster() {
    let own = cluster("a", 1).await;
    let foreign = cluster("b", 9).await;
    let client = client(&[&own[0], &foreign[0]]);
    client.status().await.unwrap();
    let election = async {
        let poll = format!("{}?after_term=1", routes::STATUS);
        let mut requests = own[1].requests.subscribe();
        let polled = requests.wait_for(|all| all.contains(&poll));
        drop(timeout(RETRY_TIMEOUT, polled).await.unwrap().unwrap());
        elect(&own, "a", 2, 1);
    };
    let (second, ()) = tokio::join!(
        second_master(&client, &own[0], RequestKind::Write),
        election
    );
    assert_eq!(second, own[1].address);
}

#[tokio::test]
async fn a_waiting_write_is_repeated_through_a_load_balancer_if_no_master_can_be_reached() {
    let own = cluster("a", 1).await;
    let balancer = MockMaster::start().await;
    balancer.status.send_replace(own[0].status.borrow().clone());
    let client = client(&[&balancer]);
    client.status().await.unwrap();
    elect(&own, "a", 2, 1);
    balancer.status.send_replace(own[0].status.borrow().clone());
    own.iter().for_each(MockMaster::freeze);
    let is_first = &std::cell::Cell::new(true);
    let send = |_master| async move {
        if is_first.replace(false) {
            pending::<()>().await;
        }
    };
    let hedged = client.hedge(&balancer.address, RequestKind::Write, send, |()| true);
    assert_eq!(
        timeout(RETRY_TIMEOUT, hedged).await.unwrap().master,
        balancer.address
    );
}

#[tokio::test]
async fn the_refusal_of_a_repetition_does_not_hide_the_success_of_the_original() {
    let own = cluster("a", 1).await;
    let client = client(&[&own[0]]);
    client.status().await.unwrap();
    elect(&own, "a", 2, 1);
    let first = &own[0].address;
    let refused = &tokio::sync::Notify::new();
    let send = |master: String| async move {
        if master == *first {
            refused.notified().await
        } else {
            refused.notify_one()
        }
        master == *first
    };
    let hedged = client.hedge(first, RequestKind::Write, send, |it| *it);
    assert!(timeout(RETRY_TIMEOUT, hedged).await.unwrap().result);
}

#[tokio::test]
async fn an_action_without_a_response_ends_after_a_change_of_leader() {
    let own = cluster("a", 1).await;
    let client = client(&[&own[0]]);
    client.status().await.unwrap();
    elect(&own, "a", 2, 1);
    client.cancel_if_leader_replaced(ready(())).await.unwrap();
    let action = client.cancel_if_leader_replaced(pending::<()>());
    let error = timeout(RETRY_TIMEOUT, action).await.unwrap().unwrap_err();
    assert!(error.to_string().contains(&own[1].address), "{error}");
}

#[tokio::test]
async fn a_cluster_that_was_restored_at_the_same_addresses_is_followed() {
    let own = cluster("a", 7).await;
    let client = client(&[&own[0]]);
    client.status().await.unwrap();
    elect(&own, "restored", 1, 1);
    client.status().await.unwrap();
    assert_eq!(client.cluster.leader().term, 1);
}

#[tokio::test]
async fn a_command_that_polls_does_not_take_a_stall_for_wrong_addresses() {
    let masters = cluster("c", 1).await;
    let client = client(&[&masters[0]]);
    let without_response = crate::attempt_history::AttemptHistory::default();
    assert!(client.retry_timeout(&without_response) < RETRY_TIMEOUT);
    client.get("/v2/deployments").await.unwrap();
    assert_eq!(client.retry_timeout(&without_response), RETRY_TIMEOUT);
}
