//! Tests of `regency local`: it leaves no process or directory behind, and loses nothing when it kills or freezes
//! leaders.

use nix::sys::signal::{Signal, kill};
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::TaskState;
use regency_testkit::wait::{eventually, until_true};
use serde_json::Value;

/// The last event of a run that has ended. Its output may still be in the pipe.
async fn read_summary(cluster: &Cluster) -> Value {
    eventually(async || {
        let last = cluster.events().pop().expect("events");
        assert_eq!(last["event"], "summary");
        last
    })
    .await
}

fn count(cluster: &Cluster, name: &str) -> usize {
    let events = cluster.events().into_iter();
    events.filter(|event| event["event"] == name).count()
}

#[tokio::test]
async fn ctrl_c_leaves_no_process_and_no_directory_behind() {
    let mut cluster = Cluster::start_local(&[]).await;
    eventually(async || {
        let started = |event: &Value| event["running"].as_u64().is_some_and(|n| n > 0);
        assert!(
            cluster.events().iter().any(started),
            "no task of the demo runs"
        );
        let processes = cluster.processes();
        assert!(processes.len() > 5, "{processes:#?}");
    })
    .await;

    let status = cluster.interrupt().await;

    assert!(status.success(), "{status}: {:#?}", cluster.events().last());
    let left = cluster.processes();
    assert!(left.is_empty(), "{left:#?}");
    assert!(
        !cluster.dir().exists(),
        "{} is left",
        cluster.dir().display()
    );
    let summary = read_summary(&cluster).await;
    assert_eq!(summary["ok"], true, "{summary:#}");
    assert_eq!(summary["demo"]["tasks_lost"], 0, "{summary:#}");
}

#[tokio::test]
async fn masters_agents_and_their_tasks_end_when_regency_local_is_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let mut scheduler = Scheduler::start("orphan", &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    scheduler
        .launch(offer.id.clone(), vec![ledger.waiting_task("t").on(&offer)])
        .await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["t"])
        .await;

    // It would subscribe at the next cluster that gets these ports.
    drop(scheduler);
    kill(cluster.local_pid(), Signal::SIGKILL).expect("it runs");
    assert!(!cluster.ended().await.success());

    until_true("every process is gone", || cluster.processes().is_empty()).await;
    std::fs::remove_dir_all(cluster.dir()).expect("the directory of a killed run is left");
}

#[tokio::test]
async fn leaders_are_killed_and_nothing_is_lost() {
    // Ctrl-C would not wait for the open tasks, so a run has a length. A busy machine needs a longer one for two failovers.
    for length in ["14s", "28s", "42s"] {
        let flags = ["--timing=lan", "--kill-leader-every=4s", "--for", length];
        let mut cluster = Cluster::start_local_heavy(&flags).await;
        let status = cluster.ended().await;

        let summary = read_summary(&cluster).await;
        assert!(status.success(), "{status}: {summary:#}");
        let demo = &summary["demo"];
        assert_eq!(demo["launched"], demo["finished"], "{demo:#}");
        assert_eq!(demo["run_twice"], 0, "{demo:#}");
        let failovers = summary["failovers"].as_array().expect("a list");
        for failover in failovers {
            for step in [
                "detection_ms",
                "election_ms",
                "first_commit_ms",
                "first_offer_ms",
            ] {
                assert!(failover[step].is_u64(), "{step} of {failover:#}");
            }
        }
        if failovers.len() >= 2 && demo["launched"].as_u64() > Some(10) {
            return;
        }
    }
    panic!("no run had two failovers and over ten tasks");
}

#[tokio::test]
async fn a_frozen_leader_is_replaced_and_thawed_also_when_the_run_ends() {
    let flags = ["--timing=lan", "--freeze-leader-every", "1s"];
    let mut cluster = Cluster::start_local_heavy(&flags).await;
    until_true("a second freeze", || count(&cluster, "frozen") >= 2).await;

    let status = cluster.interrupt().await;

    let summary = read_summary(&cluster).await;
    assert!(status.success(), "{status}: {summary:#}");
    let failover = &summary["failovers"][0];
    assert_eq!(failover["frozen"], true, "{summary:#}");
    assert_ne!(failover["leader"], failover["killed"], "{failover:#}");
    for step in ["first_commit_ms", "first_offer_ms", "agents_back_ms"] {
        assert!(failover[step].is_u64(), "{step} of {failover:#}");
    }
    assert!(count(&cluster, "rejoined") > 0);
    assert_eq!(count(&cluster, "thawed"), count(&cluster, "frozen"));
    assert_eq!(count(&cluster, "started"), 0);
}

#[tokio::test]
async fn a_member_started_again_by_hand_ends_with_the_cluster() {
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    for member in [Member::Master(1), Member::Agent(1)] {
        cluster.kill(member).await;
        cluster.restart(member);
    }
    cluster.agreed_leader().await;
    let status = cluster.interrupt().await;
    assert!(status.success(), "{status}");
    // Our own children stay zombies until they are collected.
    until_true("all are gone", || cluster.processes().is_empty()).await;
}
