//! Tests of the choice among masters that refuse, lag or freeze.

use axum::http::StatusCode;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use regency_api::endpoints::{EndpointList, HostKind};
use regency_testkit::wait::eventually;
use tempfile::tempdir;
use tokio::net::TcpListener;

use super::fixtures::{endpoint, heartbeat, host, list};
use super::harness::{MockMaster, TestDiscovery, query};

#[tokio::test]
async fn without_a_list_queries_fail_and_health_has_the_reason() {
    let mut large = list(1);
    large.endpoints.push(endpoint(&"x".repeat(1024), 1));
    for (response, reason) in [
        (Err(StatusCode::NOT_FOUND), "check that --masters"),
        (Err(StatusCode::UNAUTHORIZED), "401"),
        (Err(StatusCode::FORBIDDEN), "view_endpoints"),
        (Ok(heartbeat(1)), "without a complete list"),
        (Ok(large), "--list-bytes-max 1024"),
    ] {
        let dir = tempdir().unwrap();
        let master = MockMaster::start(response).await;
        let discovery =
            TestDiscovery::start(dir.path(), &[&master.address], "--list-bytes-max=1024").await;
        discovery.wait_for_problem(reason).await;
        let response = discovery.udp(&query("leader.mesos.", RecordType::A)).await;
        assert_eq!(response.response_code, ResponseCode::ServFail);
        for path in [
            "/health",
            "/traefik",
            "/v1/hosts/x",
            "/v1/services/x",
            "/v1/enumerate",
            "/v1/axfr",
        ] {
            assert_eq!(discovery.get(path).await.status, 503, "{path}");
        }
    }
}

#[tokio::test]
async fn a_silent_master_makes_the_list_stale_and_is_left_for_another() {
    let dir = tempdir().unwrap();
    let hanging = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hanging_address = hanging.local_addr().unwrap().to_string();
    let silent = MockMaster::start(Ok(list(1))).await;
    let other = MockMaster::start(Err(StatusCode::SERVICE_UNAVAILABLE)).await;
    let discovery = TestDiscovery::start(
        dir.path(),
        &[&hanging_address, &silent.address, &other.address],
        "--stale-after=1100ms",
    )
    .await;
    eventually(async || assert_eq!(discovery.json("/health").await["status"], "stale")).await;
    other.set_list(list(2));
    discovery.wait_for_index(2).await;
    eventually(async || assert_eq!(discovery.get("/health").await.status, 200)).await;
}

#[tokio::test]
async fn another_cluster_is_followed_only_after_a_restore_or_with_the_local_agent() {
    let own = list(1).cluster;
    let local_agent = host(HostKind::Agent, "b-S0", "here", "127.0.0.1");
    let remote_agent = host(HostKind::Agent, "b-S1", "there", "192.0.2.1");
    for (ancestors, agent) in [
        (Some(vec![own.clone()]), remote_agent.clone()),
        (Some(Vec::new()), local_agent),
    ] {
        let dir = tempdir().unwrap();
        let (discovery, master) =
            TestDiscovery::with_list(dir.path(), list(1), "--stale-after=1100ms").await;
        let foreign = EndpointList {
            cluster: format!("{own}-other"),
            ancestors: Some(Vec::new()),
            hosts: vec![remote_agent.clone()],
            ..list(2)
        };
        master.set_list(foreign.clone());
        master.send(foreign.clone());
        discovery
            .wait_for_problem("not restored from this one")
            .await;
        assert_eq!(discovery.json("/health").await["cluster"], own);

        let successor = EndpointList {
            ancestors,
            hosts: vec![agent],
            ..foreign
        };
        master.set_list(successor);
        discovery.wait_for_index(2).await;
    }
}
