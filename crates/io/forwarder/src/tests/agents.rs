//! Tests of the link to agents: confirmations, gateways and standbys.

use regency_testkit::wait::eventually;

use super::*;
use crate::link::{Gateway, LinkError};

async fn until_refused(fixture: &Fixture, request: &Request, reason: &str) {
    eventually(async || {
        let response = link::query(&fixture.cluster, request).await.unwrap();
        assert!(response.refusal.unwrap().contains(reason));
    })
    .await;
}

#[tokio::test]
async fn only_bound_ports_of_a_current_list_are_confirmed() {
    let fixture = Fixture::new();
    let request = fixture.request();
    let occupant = TcpListener::bind(fixture.ports[1]).await.unwrap();
    let forwarder = fixture.start(&[]);
    forwarder.update(&fixture.cluster, BTreeMap::new());
    until_refused(&fixture, &request, "not in its list").await;
    forwarder.update(&fixture.cluster, fixture.targets(&[]));
    until_refused(&fixture, &request, "cannot bind").await;
    assert_eq!(forwarder.problems().len(), 1);
    drop(occupant);
    fixture.confirm(&request).await;
    assert!(forwarder.problems().is_empty());
    forwarder.set_staleness(Some("no master".to_owned()));
    until_refused(&fixture, &request, "stale: no master").await;
}

#[tokio::test]
async fn a_gateway_serves_only_its_network_and_outlives_a_restart() {
    let fixture = Fixture::new();
    let backends = [backend(1).await];
    let request = |host: Ipv4Addr| Request {
        gateway: Some(Gateway(host.into())),
        ..fixture.request()
    };
    let host = unique_address();
    let first = fixture
        .serve(&["--forward-max-gateways=1"], &backends)
        .await;
    fixture.confirm(&request(host)).await;
    until_refused(
        &fixture,
        &request(unique_address()),
        "--forward-max-gateways",
    )
    .await;
    first.shutdown().await;

    let _second = fixture.serve(&[], &backends).await;
    let address = SocketAddr::from((host, fixture.ports[0].port()));
    eventually(async || assert_eq!(greeting(address).await, Err(io::ErrorKind::ConnectionReset)))
        .await;
    let container = TcpSocket::new_v4().unwrap();
    container.bind((host, 0).into()).unwrap();
    assert_eq!(
        next_byte(&mut container.connect(address).await.unwrap()).await,
        Ok(1)
    );
}

#[tokio::test]
async fn a_standby_takes_over() {
    let fixture = Fixture::new();
    let first = fixture.serve(&[], &[backend(1).await]).await;
    let standby = fixture.serve(&[], &[backend(2).await]).await;
    assert_eq!(greeting(fixture.ports[0]).await, Ok(1));
    assert!(standby.problems().is_empty());
    first.shutdown().await;
    fixture.confirm(&fixture.request()).await;
    assert_eq!(greeting(fixture.ports[0]).await, Ok(2));
}

#[tokio::test]
async fn the_link_follows_the_id_of_a_restored_cluster() {
    let mut fixture = Fixture::new();
    let forwarder = fixture.serve(&[], &[]).await;
    let former = fixture.cluster.clone();
    fixture.cluster.push_str("-restored");
    forwarder.update(&fixture.cluster, fixture.targets(&[]));
    fixture.confirm(&fixture.request()).await;
    assert!(link::query(&former, &Request::default()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_frozen_discovery_is_noticed() {
    let fixture = Fixture::new();
    let _frozen = link::socket::claim(&fixture.cluster).await;
    let result = link::query(&fixture.cluster, &Request::default()).await;
    assert!(matches!(result, Err(LinkError::Unresponsive)), "{result:?}");
}
