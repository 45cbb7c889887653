//! Tests of overloaded masters: delays lose nothing, mark no agent unreachable, and close no stream.

use std::time::{Duration, Instant};

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::Http;
use regency_client::v1::TaskState;
use regency_testkit::wait::{PATIENCE, until};
use serde_json::Value;

async fn status(address: &str) -> Option<Value> {
    let answer = Http::default()
        .get(address, "/regency/status", PATIENCE)
        .await;
    serde_json::from_slice(&answer.ok()?.body).ok()
}

#[tokio::test]
async fn a_leader_in_doubt_holds_its_answers_and_keeps_its_streams() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    // In doubt after 3.2 s, for 6 s. It must begin within two ping intervals (4 s): an agent leaves a leader whose
    // ping shows an older response of a majority (`PROOF_INTERVALS_MAX`).
    let mut cluster = Cluster::start_heavy(&["--agents=1", "--election-timeout-max=3s"]).await;
    let mut scheduler = Scheduler::start("held", &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let leader = cluster.agreed_leader().await;
    let address = cluster.info(Member::Master(leader.node_id)).http.clone();
    let followers = (1..=3).filter(|id| *id != leader.node_id);
    let followers: Vec<Member> = followers.map(Member::Master).collect();

    followers
        .iter()
        .for_each(|follower| cluster.freeze(*follower));
    let in_doubt = until("a leader in doubt", || async {
        status(&address).await.filter(|now| now["in_doubt"] == true)
    })
    .await;
    assert_eq!(in_doubt["serving"], false);
    assert_eq!(in_doubt["agents_attached"], 1);
    let framework = scheduler.framework.clone();
    let task = ledger.short_task("held").on(&offer);
    let mut launch = tokio::spawn(async move { framework.launch([offer.id], [task], None).await });
    let early = tokio::time::timeout(Duration::from_millis(300), &mut launch).await;
    assert!(early.is_err(), "answered in doubt: {early:?}");
    let later = status(&address).await.expect("a status");
    assert_eq!(later["last_log_index"], in_doubt["last_log_index"]);
    followers
        .iter()
        .for_each(|follower| cluster.thaw(*follower));

    launch.await.expect("no panic").expect("accepted");
    scheduler
        .until_all_are(TaskState::TaskFinished, &["held"])
        .await;
    ledger.assert_ran_once(["held"]);
    assert_eq!(cluster.agreed_leader().await.term, leader.term);
    assert_eq!(scheduler.masters, [address], "one subscription");
}

#[tokio::test]
async fn masters_that_all_stall_hold_no_election_and_stretch_their_timing() {
    // The times of `wan` are the ceiling, and cannot be stretched.
    let mut cluster = Cluster::start_heavy(&["--agents=1", "--timing=lan"]).await;
    let leader = cluster.agreed_leader().await;
    let address = cluster.info(Member::Master(leader.node_id)).http.clone();
    let masters = [1, 2, 3].map(Member::Master);

    // Three stalls within ten seconds stretch it, which a busy machine may take several tries to fit in.
    let deadline = Instant::now() + PATIENCE;
    let mut n_stalls = 0;
    let timing = loop {
        masters.iter().for_each(|master| cluster.freeze(*master));
        // Twice as long as a follower waits for its leader.
        tokio::time::sleep(Duration::from_millis(1200)).await;
        masters.iter().for_each(|master| cluster.thaw(*master));
        assert_eq!(cluster.agreed_leader().await.term, leader.term);
        await_end_of_stall(&address).await;
        n_stalls += 1;
        let timing = status(&address).await.expect("a status")["timing"].clone();
        if n_stalls >= 3 && timing["election_timeout_max_ms"].as_u64() > Some(300) {
            break timing;
        }
        assert!(Instant::now() < deadline, "{n_stalls} stalls: {timing}");
    };
    assert!(timing["stretched_by"].is_string(), "{timing}");
    assert_eq!(cluster.agreed_leader().await.term, leader.term);
}

/// Waits until the leader has noticed a response of the majority. Stalls with none between them are one long gap, which
/// stretches nothing.
async fn await_end_of_stall(leader: &str) {
    // It notices the response to one heartbeat when it sends the next.
    for _ in 0..2 {
        let since = Instant::now();
        until("a response to a newer heartbeat", || async {
            let elapsed = since.elapsed();
            let age_ms = status(leader).await?["last_quorum_ack_ms"].as_u64()?;
            (Duration::from_millis(age_ms) < elapsed).then_some(())
        })
        .await;
    }
}
