//! Tests of a store that is full, or nearly so.

use std::ops::Range;

use super::*;

/// Writes documents of 250 kB and of an unknown kind, which need no parsing.
fn fill_store(cluster: &mut Fixture, numbers: Range<usize>) {
    let value = Some(bytes::Bytes::from(vec![0; 250_000]));
    for number in numbers {
        let write = DocumentWrite {
            key: format!("services/other/{number}"),
            expected_version: None,
            value: value.clone(),
            principal: None,
        };
        cluster.commit(Command::WriteDocuments(WriteDocuments {
            writes: vec![write],
        }));
    }
}

/// In the order of the apps' ids.
fn version_counts(cluster: &Fixture) -> Vec<usize> {
    let apps = cluster.catalog.apps(&Unrestricted);
    apps.map(|(service, _)| service.versions().count())
        .collect()
}

#[test]
fn a_full_store_refuses_apps_and_can_be_emptied() {
    let mut cluster = Fixture::new(&[]);
    fill_store(&mut cluster, 0..251);
    let large = |name| Request::CreateApp(app(json!({"id": name, "cmd": "x".repeat(100_000)})));
    cluster.submit(&large("first"), false).unwrap();
    assert!(
        cluster
            .submit(&large("second"), false)
            .unwrap_err()
            .to_string()
            .contains("store is full")
    );
    cluster
        .submit(&Request::DeleteApp(id("first")), true)
        .unwrap();
    cluster.run();
    cluster.submit(&large("second"), false).unwrap();
}

#[test]
fn versions_are_taken_from_the_apps_that_keep_most() {
    let mut cluster = Fixture::new(&[]);
    for (name, bytes) in [
        ("quiet", 1),
        ("large-a", 200_000),
        ("large-b", 200_000),
        ("large-c", 200_000),
    ] {
        for release in 0..5 {
            let cmd = release.to_string().repeat(bytes);
            cluster.put(name, app(json!({"instances": 0, "cmd": cmd})));
            cluster.settle();
        }
    }
    assert_eq!(version_counts(&cluster), [5; 4]);
    fill_store(&mut cluster, 0..191);
    cluster.settle();
    let counts = version_counts(&cluster);
    assert!(matches!(counts[..], [1..=2, 1..=2, 1..=2, 5]), "{counts:?}");
}

#[test]
fn a_full_store_keeps_the_stable_version_and_the_previous_one() {
    let mut cluster = Fixture::new(&["a"]);
    for cmd in ["spare", "previous", "stable"] {
        cluster.put("web", app(json!({"cmd": cmd})));
        cluster.settle();
    }
    let upgrade = Request::UpdateApp(id("web"), json!({"cpus": 1000}), UpdateMode::Merge);
    let deployment = cluster.submit(&upgrade, false).unwrap();
    cluster
        .submit(&Request::Cancel(deployment.id), true)
        .unwrap();
    fill_store(&mut cluster, 0..210);
    cluster.settle();
    let versions = cluster.catalog.service(&id("web")).unwrap().versions();
    let commands = Vec::from_iter(versions.map(|it| it.app.cmd.clone().unwrap()));
    assert_eq!(commands, ["stable", "stable", "previous"]);
}
