//! The upgrade from a release below the floor of feature levels, for which all masters are stopped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_testkit::wait::until_true;
use serde_json::{Value, json};

use super::Upgrade;
use crate::services::client::{Client, app};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a release before the previous one"]
async fn a_mixed_cluster_is_refused_and_one_that_was_stopped_continues_with_all_its_tasks() {
    let mut upgrade = Upgrade::begin(&["--master-flag=--offer-timeout=2secs"]).await;
    let client = Client::new(&upgrade.cluster.masters()[0]);
    let apps = json!([app(json!({"id": "steady", "instances": 2}))]);
    let deployed = client.deploy("PUT /v2/apps", apps);
    upgrade.scheduler.receive_during(deployed).await;
    let instances = instance_ids(&client).await;
    assert_eq!(instances.len(), 2);
    let new = upgrade.new.clone();
    let run_new = |argv: &mut Vec<String>| new.clone_into(&mut argv[0]);
    let [first, second, third] = super::MASTERS.map(Member::Master);
    let [upgraded_agent, old_agent] = super::AGENTS.map(Member::Agent);

    let cluster = &mut upgrade.cluster;
    let upgraded = async {
        cluster.terminate(third).await;
        let data = files(&cluster.info(third).dir);
        cluster.restart_with(third, run_new);
        until_logged(cluster, third, "or stop all masters").await;
        until_true("the new master exits", || !cluster.runs(third)).await;
        assert!(files(&cluster.info(third).dir) == data, "it has written");

        for member in [first, second, upgraded_agent] {
            cluster.terminate(member).await;
        }
        // The third master stays down: a majority is enough.
        for member in [upgraded_agent, first, second] {
            cluster.restart_with(member, run_new);
        }
        until_logged(cluster, old_agent, "install 0.5.0 or later").await;
        cluster.terminate(old_agent).await;
        for member in [old_agent, third] {
            cluster.restart_with(member, run_new);
        }
        cluster.agreed_leader().await;
    };
    upgrade.scheduler.receive_during(upgraded).await;
    upgrade.level_rises().await;
    upgrade.launch().await;
    assert_eq!(instance_ids(&client).await, instances);
    upgrade.finish().await;
}

async fn instance_ids(client: &Client) -> Vec<Value> {
    let listed = client.get("/v2/tasks").await;
    let tasks = listed["tasks"].as_array().expect("a list");
    let mut ids = Vec::from_iter(tasks.iter().map(|it| it["id"].clone()));
    ids.sort_by_key(Value::to_string);
    ids
}

async fn until_logged(cluster: &Cluster, member: Member, words: &str) {
    let log = &cluster.info(member).log;
    until_true(&format!("{member:?} logs '{words}'"), || {
        std::fs::read_to_string(log).expect("a log").contains(words)
    })
    .await;
}

/// The content of every file in a directory and below it.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut contents = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            contents.extend(files(&path));
        } else {
            let content = std::fs::read(&path).expect("a file");
            contents.insert(path, content);
        }
    }
    contents
}
