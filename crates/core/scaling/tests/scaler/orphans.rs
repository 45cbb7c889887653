//! Machines that are kept because they may have data: orphans, those of a backup, and those in an outage.

use regency_state::model::RestoreKind;
use regency_state::{ChangeCluster, MarkAgentGone};
use regency_types::ClusterId;
use regency_workload::restore::{self, DrainRelease};

use super::*;

fn agents(cloud: &Cloud) -> Vec<AgentId> {
    cloud
        .pools
        .state()
        .agents()
        .map(|it| it.id.clone())
        .collect()
}

fn destroy_first_orphan(cloud: &mut Cloud) {
    let order =
        request::destroy_orphan(cloud.pools.state(), &cloud.status, &cloud.status.strays[0]);
    cloud.write(order.unwrap());
}

#[test]
fn a_machine_without_a_record_stays_until_it_is_named() {
    let mut cloud = Cloud::new(json!({}));
    cloud.boot_seconds = u64::MAX;
    for name in ["test-00000000000a", "test-00000000000b"] {
        cloud.carry_out(&ProgramCall {
            operation: Operation::Create(name.into()),
            environment: BTreeMap::new(),
        });
    }
    assert_eq!(cloud.pass(2000), 2);
    assert!(request::destroy_orphan(cloud.pools.state(), &cloud.status, "test-0").is_err());
    destroy_first_orphan(&mut cloud);
    cloud.elect();
    assert_eq!(cloud.pass(100), 1);
    assert_eq!(cloud.status.strays, ["test-00000000000b"]);
}

#[test]
fn a_machine_with_a_volume_outlasts_wrong_listings_and_its_agent() {
    let mut cloud = Cloud::new(json!({"min": 1, "max": 1}));
    let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 10}});
    cloud.pools.jobs.cluster.put(
        "db",
        app(json!({"role": "db", "container": {"type": "MESOS", "volumes": [volume]}})),
    );
    cloud.pass(200);
    cloud.set("g", json!({"min": 0, "max": 0}));
    let agent = agents(&cloud).remove(0);
    cloud.pools.jobs.cluster.lose(&agent);
    cloud.fault = |call| (call.operation == Operation::List).then(|| Ok(String::new()));
    cloud.pass(200);
    assert!(!cloud.pools.state().is_gone(&agent));
    cloud.fault = |_| None;
    cloud
        .pools
        .jobs
        .commit(Command::MarkAgentGone(MarkAgentGone { agent }));
    assert_eq!(cloud.pass(1000), 1);
    destroy_first_orphan(&mut cloud);
    assert_eq!(cloud.pass(50), 0);
}

#[test]
fn masters_that_are_cut_off_destroy_nothing() {
    let mut cloud = Cloud::new(json!({"min": 2}));
    cloud.pass(100);
    cloud.boot_seconds = u64::MAX;
    cloud.set("g", json!({"min": 3}));
    cloud.pass(20);
    for agent in agents(&cloud) {
        cloud.pools.jobs.cluster.lose(&agent);
    }
    cloud.fault = |call| (call.operation == Operation::List).then(|| Ok(String::new()));
    assert_eq!(
        (cloud.pass(2000), cloud.n_created, agents(&cloud).len()),
        (3, 3, 2)
    );
    cloud.assert_reports("--machine-boot-timeout");
}

#[test]
fn a_restored_cluster_only_lists_until_it_is_released_and_keeps_what_was_booting() {
    let mut cloud = Cloud::new(json!({"min": 1}));
    cloud.boot_seconds = u64::MAX;
    assert_eq!(cloud.pass(20), 1);
    let booting = cloud.machines.keys().next().unwrap().to_string();
    cloud
        .pools
        .jobs
        .commit(Command::ChangeCluster(ChangeCluster {
            from: ClusterId(1),
            to: ClusterId(2),
            index: 1,
        }));
    cloud.elect();
    for command in restore::preparation(
        cloud.pools.state(),
        RestoreKind::Restore,
        Vec::new(),
        1 << 20,
    ) {
        cloud.pools.jobs.commit(command);
    }
    cloud.fault = |call| {
        assert_eq!(call.operation, Operation::List);
        None
    };
    cloud.pass(1000);
    cloud.fault = |_| None;
    let release = restore::release(cloud.pools.state(), DrainRelease::Resume, cloud.pools.now());
    cloud.pools.jobs.commit(release.into_command().unwrap());
    cloud.pass(10);
    let step = restore::next_step(cloud.pools.state(), cloud.pools.now());
    cloud.pools.jobs.commit(step.unwrap());
    assert_eq!(cloud.pass(100), 2);
    assert_eq!(cloud.status.strays, [booting]);
}

#[test]
fn a_machine_that_an_earlier_release_marked_as_partly_known_stays() {
    for (is_marked, n_left) in [(true, 1), (false, 0)] {
        let mut cloud = Cloud::new(json!({"min": 1}));
        cloud.pass(200);
        let stored = cloud.pools.state().documents("scaling/machine/").next();
        let stored = stored.unwrap().clone();
        let mut document: Value = serde_json::from_slice(&stored.value).unwrap();
        document["value"]["has_partial_inventory"] = is_marked.into();
        let writes = vec![DocumentWrite {
            key: stored.key.clone(),
            expected_version: Some(stored.version),
            value: Some(document.to_string().into()),
            principal: None,
        }];
        let command = Command::WriteDocuments(WriteDocuments { writes });
        cloud.pools.jobs.commit(command);
        cloud.set("g", json!({"min": 0}));
        assert_eq!(cloud.pass(1000), n_left, "{is_marked}");
    }
}
