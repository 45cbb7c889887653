//! Tests of the list on disk.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use axum::http::StatusCode;
use regency_api::endpoints::{EndpointList, StablePort};
use regency_testkit::wait::{eventually, until_true};
use serde_json::json;
use tempfile::tempdir;

use super::fixtures::{TASK, endpoint, heartbeat, list, table};
use super::harness::{MockMaster, TestDiscovery};
use crate::store::ListFile;

#[test]
fn the_file_is_private_locked_and_whole() {
    let dir = tempdir().unwrap();
    let file = ListFile::open(dir.path()).unwrap();
    assert!(ListFile::open(dir.path()).is_err());
    assert!(file.load().unwrap().is_none());
    let list = EndpointList {
        stable_ports: vec![StablePort::default()],
        ..list(3)
    };
    file.save(&table(&list)).unwrap();
    assert_eq!(
        fs::metadata(file.path()).unwrap().permissions().mode() & 0o077,
        0
    );
    assert_eq!(json!(file.load().unwrap()), json!(list));
}

#[test]
fn version_1_is_read_unless_it_is_damaged() {
    let dir = tempdir().unwrap();
    let file = ListFile::open(dir.path()).unwrap();
    let load = |text: &str| {
        fs::write(file.path(), text).unwrap();
        file.load().map_err(|error| error.to_string())
    };
    let text =
        r#"{"version":1,"list":{"cluster":"c","index":3,"complete":true},"crc32":4012721647}"#;
    assert_eq!(load(text).unwrap().unwrap().index, 3);
    for damaged in ["", &text[..40], &text.replace(":3,", ":4,")] {
        assert!(load(damaged).unwrap_err().contains("damaged"));
    }
    assert!(load(r#"{"version":2}"#).unwrap_err().contains("version 2"));
}

#[tokio::test]
async fn the_last_change_is_served_after_a_restart_and_no_older_list_replaces_it() {
    let dir = tempdir().unwrap();
    let (discovery, master) =
        TestDiscovery::with_list(dir.path(), list(1), "--save-interval=1h").await;
    until_true("the first save", || {
        dir.path().join("endpoints.json").exists()
    })
    .await;
    discovery
        .apply(
            &master,
            EndpointList {
                endpoints: vec![endpoint(TASK, 31001)],
                ..heartbeat(2)
            },
        )
        .await;
    discovery.stop().await;

    let discovery = TestDiscovery::start(dir.path(), &[&master.address], "").await;
    discovery.wait_for_problem("older").await;
    assert_eq!(discovery.json("/health").await["status"], "stale");
    assert_eq!(
        discovery
            .json("/v1/services/_db-shop._tcp.marathon.mesos")
            .await[0]["port"],
        "31001"
    );
}

#[tokio::test]
async fn failures_of_the_file_are_reported_until_a_save_succeeds() {
    let dir = tempdir().unwrap();
    fs::write(dir.path().join("endpoints.json"), "").unwrap();
    let obstacle = dir.path().join("endpoints.json.tmp");
    fs::create_dir(&obstacle).unwrap();
    let master = MockMaster::start(Err(StatusCode::SERVICE_UNAVAILABLE)).await;
    let discovery =
        TestDiscovery::start(dir.path(), &[&master.address], "--save-interval=10ms").await;
    discovery.wait_for_problem("damaged").await;
    assert_eq!(discovery.json("/health").await["status"], "no_list");
    master.set_list(list(1));
    discovery.wait_for_problem("cannot save").await;
    fs::remove_dir(obstacle).unwrap();
    eventually(async || assert_eq!(discovery.json("/health").await["problems"], json!([]))).await;
}
