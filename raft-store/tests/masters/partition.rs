//! Tests of network partitions: an isolated leader stops serving, and delayed responses confirm no read.

use std::time::Duration;

use regency_raft_store::Profile;
use regency_testkit::wait::{until, until_true};

use crate::common::{Cluster, FAILING_READ_TIMEOUT, has, leadership, register};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_stops_serving_and_the_others_go_on() {
    let mut cluster = Cluster::linked(3);
    cluster.limits.read_timeout = FAILING_READ_TIMEOUT;
    for i in 0..3 {
        cluster.start(i).await;
    }
    cluster.write(1).await;
    let cut_off = cluster.leader().await;
    let old = cluster.master(cut_off).leadership().borrow().term;
    cluster
        .links()
        .touching(cut_off)
        .for_each(|link| link.black_hole());
    leadership(cluster.master(cut_off), "it stops serving", |l| {
        !l.is_leader()
    })
    .await;
    cluster.write(2).await;
    assert!(cluster.master(cut_off).read_barrier().await.is_err());
    cluster
        .links()
        .touching(cut_off)
        .for_each(|link| link.heal());
    cluster.sees(cut_off, [1, 2]).await;
    let now = cluster.leader().await;
    assert_ne!(now, cut_off);
    assert!(cluster.master(now).leadership().borrow().term > old);
}

/// Responses that followers sent before they had another leader can arrive afterwards. They are no majority for a read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_that_waited_in_a_broken_link_confirm_no_read() {
    const LATE: Duration = Duration::from_millis(100);
    const ENTRIES: u32 = 5;
    let mut cluster = Cluster::linked(3);
    // With answers so late, others would be impatient.
    cluster.timing = Profile::Wan.timing();
    for i in 0..3 {
        cluster.start(i).await;
    }
    cluster.write(0).await;
    let cut_off = cluster.leader().await;
    let old = cluster.master(cut_off);
    let followers: Vec<usize> = (0..3).filter(|i| *i != cut_off).collect();
    let links = || cluster.links().touching(cut_off);
    links().for_each(|link| link.delay(LATE));

    // Each of them has an answer of its own.
    let proposing = (1..=ENTRIES).map(|n| async move {
        tokio::time::sleep(LATE * n / 20).await;
        // Others may decide what becomes of it.
        let _ = old.propose(register(n.into())).await;
    });
    let next_epoch = u128::from(ENTRIES) + 1;
    let reading = async {
        let end = cluster.master(cut_off).status().last_log_index;
        let end = end.map(|end| end + u64::from(ENTRIES));
        until_true("the followers have the entries", || {
            let has_them = |i: &usize| cluster.master(*i).status().last_log_index >= end;
            followers.iter().all(has_them)
        })
        .await;
        links().for_each(|link| link.black_hole());
        let next = until("another one leads", || async {
            let mut others = followers.iter().copied();
            others.find(|i| cluster.master(*i).leadership().borrow().is_leader())
        })
        .await;
        let written = cluster.master(next).propose(register(next_epoch)).await;
        written.expect("it leads").expect("accepted");
        let healing = async {
            // Let the read start first.
            tokio::time::sleep(LATE / 10).await;
            links().for_each(|link| link.heal());
        };
        tokio::join!(old.read_barrier(), healing).0
    };
    let (read, _) = tokio::join!(reading, futures::future::join_all(proposing));
    read.expect("in the end it asks the new leader");
    assert!(has(&old.state().get().state, next_epoch));
}
