//! Tests of the HTTP routes.

use regency_api::endpoints::{EndpointList, RouteBackend, RouteObject};
use serde_json::json;
use tempfile::tempdir;

use super::fixtures::{TASK, endpoint, heartbeat, list};
use super::harness::TestDiscovery;

#[tokio::test]
async fn the_routes_of_mesos_dns_have_its_fields() {
    let dir = tempdir().unwrap();
    let (discovery, _) = TestDiscovery::with_list(dir.path(), list(1), "").await;
    let service = "_db-shop._tcp.marathon.mesos.";
    let host = "db-shop-eyzep-s0.marathon.mesos.";
    let target = format!("{host}:31000");
    assert_eq!(
        discovery.json("/v1/hosts/Leader.mesos").await,
        json!([{"host": "leader.mesos.", "ip": "127.0.0.10"}])
    );
    assert_eq!(
        discovery
            .json("/v1/hosts/%C3%A4-%C3%A4-.marathon.mesos")
            .await,
        json!([{"host": "", "ip": ""}])
    );
    assert_eq!(
        discovery.json(&format!("/v1/services/{service}")).await,
        json!([{"service": service, "host": host, "ip": "127.0.1.1", "port": "31000"}])
    );
    assert_eq!(
        discovery.json("/v1/axfr").await["Records"]["SRVs"][service],
        json!([target])
    );
    let enumerated = discovery.json("/v1/enumerate").await;
    let records = enumerated["frameworks"][0]["tasks"][0]["records"]
        .as_array()
        .unwrap();
    assert_eq!(records.len(), 16);
    assert!(records.contains(&json!({"name": service, "host": target, "rtype": "SRV"})));
    let metrics = discovery.get("/metrics").await.text();
    for metric in crate::metrics::CATALOGUE[0] {
        assert!(metrics.contains(metric.name), "{}", metric.name);
    }
}

#[tokio::test]
async fn the_document_for_traefik_follows_changes() {
    let dir = tempdir().unwrap();
    let mut list = list(1);
    list.apps[0].routes.push(RouteObject {
        section: "http.services".into(),
        name: "db".into(),
        settings: json!({"loadBalancer": {}}),
        backend: Some(RouteBackend {
            configs: Default::default(),
            port_name: "pg".into(),
            port_index: 0,
            scheme: Some("http".into()),
        }),
    });
    let (discovery, master) = TestDiscovery::with_list(dir.path(), list, "").await;
    assert!(
        discovery
            .get("/traefik")
            .await
            .text()
            .contains("http://127.0.1.1:31000")
    );
    discovery
        .apply(
            &master,
            EndpointList {
                endpoints: vec![endpoint(TASK, 31001)],
                ..heartbeat(2)
            },
        )
        .await;
    assert!(
        discovery
            .get("/traefik")
            .await
            .text()
            .contains("http://127.0.1.1:31001")
    );
}
