//! Test of a rolling upgrade of masters: the feature level rises after the last one, and no write is lost.

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::operator::Operator;
use regency_chaos_tests::writes::{Writes, framework_ids_at};
use regency_client::{Http, Role};
use regency_state::FEATURE_LEVEL_FLOOR;
use regency_testkit::wait::{PATIENCE, eventually, until};
use serde_json::Value;

/// The flag that makes a master appear to others as the previous release.
const OLD: &str = "--feature-level-max=24";
/// The feature level of this version.
const LEVEL: u32 = regency_state::FEATURE_LEVEL;
const MASTERS: [u64; 3] = [1, 2, 3];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_level_rises_when_the_last_master_is_upgraded_and_no_write_is_lost() {
    let old = format!("--master-flag={OLD}");
    let audited = "--master-flag=--state-hash-every-entries=50";
    let mut cluster = Cluster::start(&["--agents", "1", &old, audited]).await;
    let operator = Operator::for_masters(cluster.masters());
    let first = cluster.agreed_leader().await;
    let writes = Writes::start(1, &cluster.masters());

    // The leader last. While one is old, an upgraded one may go back.
    let followers: Vec<u64> = MASTERS
        .into_iter()
        .filter(|id| *id != first.node_id)
        .collect();
    upgrade(&mut cluster, followers[0]).await;
    stop(&mut cluster, followers[0]).await;
    cluster.restart_with(Member::Master(followers[0]), |argv| {
        argv.push(OLD.to_owned());
    });
    cluster.agreed_leader().await;
    for id in followers.iter().chain([&first.node_id]) {
        for id in MASTERS {
            let status = status(&cluster, id).await;
            assert_eq!(status["feature_level"], FEATURE_LEVEL_FLOOR, "{status}");
        }
        upgrade(&mut cluster, *id).await;
    }
    for id in MASTERS {
        until("the level rises on all, and their states agree", || async {
            let status = status(&cluster, id).await;
            let agree = status["state_hash"]["agree"] == 3;
            (status["feature_level"] == LEVEL && agree).then_some(())
        })
        .await;
    }
    let leader = cluster.agreed_leader().await;
    eventually(async || {
        let listed = operator.run_ok(&["list", "--json"]).await;
        let listed: Value = serde_json::from_str(&listed).expect("JSON");
        assert_eq!(listed["feature_level"], LEVEL, "{listed}");
        for member in listed["members"].as_array().expect("members") {
            assert!(member["version"].is_string(), "{member}");
            assert_eq!(member["feature_level_max"], LEVEL, "{member}");
        }
    })
    .await;

    writes.reach(21).await;
    let written = writes.stop().await;
    assert!(written.len() > 20, "{}", written.len());
    for id in MASTERS {
        let known = framework_ids_at(&cluster.info(Member::Master(id)).http).await;
        let lost: Vec<&String> = written.difference(&known).collect();
        assert!(lost.is_empty(), "node {id} lost {lost:?}");
    }

    // There is no way back for one of them.
    stop(&mut cluster, leader.node_id).await;
    let member = Member::Master(leader.node_id);
    cluster.restart_with(member, |argv| argv.push(OLD.to_owned()));
    let log = cluster.info(member).log.clone();
    until("the old master says why it does not start", || async {
        let text = std::fs::read_to_string(&log).expect("a log");
        let said = text.contains(&format!("the cluster is at feature level {LEVEL}"))
            && text.contains("take --feature-level-max away");
        (said && !cluster.runs(member)).then_some(())
    })
    .await;
    cluster.leader().await;
    cluster.restart_with(member, |argv| argv.retain(|arg| arg != OLD));
    cluster.agreed_leader().await;
}

/// Starts a master again as one of the new version.
async fn upgrade(cluster: &mut Cluster, id: u64) {
    stop(cluster, id).await;
    cluster.restart_with(Member::Master(id), |argv| argv.retain(|arg| arg != OLD));
    cluster.agreed_leader().await;
    assert_eq!(status(cluster, id).await["feature_level_max"], LEVEL);
}

/// Asks a master to stop. Another master is the leader before it exits.
async fn stop(cluster: &mut Cluster, id: u64) {
    let led = cluster.agreed_leader().await.node_id == id;
    cluster.terminate(Member::Master(id)).await;
    let others = MASTERS.into_iter().filter(|other| *other != id);
    let mut leads = Vec::new();
    for other in others {
        let status = until("a status", || cluster.status(other)).await;
        leads.extend((status.role == Role::Leader).then_some(other));
    }
    assert_eq!(leads.len(), 1, "{leads:?}");
    let text = std::fs::read_to_string(&cluster.info(Member::Master(id)).log).expect("a log");
    assert!(
        !led || !text.contains("without leadership transfer"),
        "{text}"
    );
}

async fn status(cluster: &Cluster, id: u64) -> Value {
    let address = cluster.info(Member::Master(id)).http.clone();
    let body = until("a status", || async {
        let answer = Http::default()
            .get(&address, "/regency/status", PATIENCE)
            .await;
        answer.ok().map(|answer| answer.body)
    })
    .await;
    serde_json::from_slice(&body).expect("JSON")
}
