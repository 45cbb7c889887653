//! Tests of failover from a frozen leader, whose connections stay open but silent, and of the loss of two of five
//! masters.

use std::time::Instant;

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::TaskState;
use regency_testkit::wait::{PATIENCE, until};

#[tokio::test]
async fn a_frozen_leader_is_replaced_and_does_no_harm_when_it_resumes() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&[]).await;
    let mut scheduler = Scheduler::start("frozen", &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    scheduler
        .launch(
            offer.id.clone(),
            vec![ledger.waiting_task("before").on(&offer)],
        )
        .await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["before"])
        .await;
    scheduler
        .until("another offer", |s| !s.offers.is_empty())
        .await;
    let offers: Vec<String> = scheduler.offers.keys().cloned().collect();
    let old = cluster.leader().await;
    let old_address = cluster.info(Member::Master(old.node_id)).http.clone();

    cluster.freeze(Member::Master(old.node_id));

    scheduler
        .until(
            "a subscription at another master, with the same offers",
            |s| {
                s.masters.last() != Some(&old_address)
                    && offers.iter().all(|id| s.offers.contains_key(id))
            },
        )
        .await;
    let offer = scheduler.take_offer().await;
    scheduler
        .launch(
            offer.id.clone(),
            vec![ledger.short_task("meanwhile").on(&offer)],
        )
        .await;
    ledger.release("before");
    scheduler
        .until_all_are(TaskState::TaskFinished, &["before", "meanwhile"])
        .await;

    cluster.thaw(Member::Master(old.node_id));

    let leader = cluster.agreed_leader().await;
    assert!(leader.term > old.term, "{leader:?}");
    until("the old leader has applied what it missed", || async {
        let status = cluster.status(old.node_id).await?;
        (status.applied_index >= leader.applied_index).then_some(())
    })
    .await;
    // Nothing that it still had in hand undoes what its successor did.
    let offer = scheduler.take_offer().await;
    scheduler
        .launch(
            offer.id.clone(),
            vec![ledger.short_task("after").on(&offer)],
        )
        .await;
    scheduler
        .until_all_are(TaskState::TaskFinished, &["before", "meanwhile", "after"])
        .await;
    ledger.assert_ran_once(["before", "meanwhile", "after"]);
}

#[tokio::test]
async fn an_agent_leaves_a_frozen_leader_at_the_hint_of_another_master() {
    let mut cluster = Cluster::start_heavy(&["--agents", "1", "--timing=lan"]).await;
    let log = cluster.info(Member::Agent(1)).log.clone();
    let count = |text: &str| {
        std::fs::read_to_string(&log)
            .expect("a log")
            .matches(text)
            .count()
    };
    // On a busy machine, an election can take longer than the agent's ping timeout.
    let deadline = Instant::now() + PATIENCE;
    while count("another master names") == 0 {
        assert!(Instant::now() < deadline, "the agent got no hint");
        let old = cluster.agreed_leader().await.node_id;
        cluster.freeze(Member::Master(old));
        until("the agent is attached to another master", || async {
            for id in (1..=3).filter(|id| *id != old) {
                if cluster.status(id).await?.agents_attached == 1 {
                    return Some(());
                }
            }
            None
        })
        .await;
        cluster.thaw(Member::Master(old));
    }
}

#[tokio::test]
async fn two_of_five_masters_may_die_the_leader_among_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&["--masters", "5", "--agents", "1"]).await;
    let mut scheduler = Scheduler::start("five", &cluster.masters()).await;
    let old = cluster.leader().await;
    let other = old.node_id % 5 + 1;

    cluster
        .kill_all(&[Member::Master(old.node_id), Member::Master(other)])
        .await;

    scheduler
        .until("a subscription at a survivor", |s| s.masters.len() >= 2)
        .await;
    let offer = scheduler.take_offer().await;
    scheduler
        .launch(offer.id.clone(), vec![ledger.short_task("t").on(&offer)])
        .await;
    scheduler
        .until_all_are(TaskState::TaskFinished, &["t"])
        .await;
    for member in [Member::Master(old.node_id), Member::Master(other)] {
        cluster.restart(member);
    }
    assert!(cluster.agreed_leader().await.term > old.term);
    ledger.assert_ran_once(["t"]);
}
