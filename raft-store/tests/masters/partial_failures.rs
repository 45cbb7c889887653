//! Tests of masters that answer but cannot replicate, and of links that are cut between some of them.

use std::collections::BTreeSet;

use bytes::Bytes;
use regency_raft_store::members::MemberProblem;
use regency_raft_store::members::decide::{ChangeRefusal, MembershipChange};
use regency_raft_store::{MemberError, Timing};
use regency_testkit::Proxy;
use regency_testkit::wait::{eventually, until_true};

use crate::common::Cluster;

/// Needs more than one packet.
static LARGE_INFO: Bytes = Bytes::from_static(&[7; 3000]);

async fn linked(n_masters: usize) -> Cluster {
    let mut cluster = Cluster::linked(n_masters);
    cluster.timing = Timing::default();
    cluster.start_all().await;
    cluster.write(1).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_large_packets_vanish_gives_way_and_is_then_not_counted() {
    let cluster = linked(3).await;
    let faulty = cluster.leader().await;
    let links = || cluster.links().touching(faulty);
    links().for_each(Proxy::lose_large_packets);
    cluster.write_with(2, LARGE_INFO.clone()).await;
    eventually(async || {
        let (_, health) = cluster.master(cluster.leader().await).health();
        assert_eq!(health.members[faulty].reason, Some(MemberProblem::Stalled));
        assert_eq!((health.voters_alive, health.tolerates), (3, 0));
    })
    .await;

    links().for_each(Proxy::heal);
    eventually(async || {
        let (_, health) = cluster.master(cluster.leader().await).health();
        assert_eq!((health.problems, health.tolerates), (Vec::new(), 1));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn learners_that_store_nothing_are_not_promoted_in_a_young_cluster() {
    let mut cluster = Cluster::linked(3);
    let all: Vec<_> = (0..3).map(|i| cluster.peer(i).clone()).collect();
    cluster.set_peers(all[..1].to_vec());
    cluster.start(0).await;
    cluster.write_with(1, LARGE_INFO.clone()).await;
    cluster.set_peers(all.clone());
    cluster.bootstrap = false;
    let mut change = MembershipChange::default();
    for learner in [1, 2] {
        cluster.start(learner).await;
        let link = cluster.links().link(0, learner);
        link.lose_large_packets();
        let mut spec = all[learner].clone();
        spec.raft = link.address().to_string();
        cluster.master(0).add_learner(&spec).await.expect("added");
        change.promote.insert(spec.id);
    }
    let leader = cluster.master(0);
    let all_answer = || {
        leader
            .members()
            .members
            .iter()
            .all(|it| it.alive == Some(true))
    };
    until_true("the learners answer", all_answer).await;
    let refusal = leader.change_members(&change, &BTreeSet::new()).await;
    let not_caught_up = ChangeRefusal::NotCaughtUp(all[1].id);
    assert_eq!(refusal, Err(MemberError::Objection(not_caught_up)));
    cluster.write(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_centre_of_a_star_leads_again_after_a_transfer_that_was_lost() {
    let cluster = linked(5).await;
    let centre = cluster.leader().await;
    let links = cluster.links();
    let leaves = || (0..5).filter(|i| *i != centre);
    for (from, to) in leaves().flat_map(|from| leaves().map(move |to| (from, to))) {
        if from != to {
            links.link(from, to).cut();
        }
    }
    let target = (centre + 1) % 5;
    links.link(centre, target).cut();
    let master = cluster.master(centre);
    let old_term = master.leadership().borrow().term;
    let leads_again = until_true("it leads in a later term", || {
        let leadership = master.leadership().borrow().clone();
        leadership.is_leader() && leadership.term > old_term
    });
    let transfer = async {
        // It reports a timeout, unless the test ends before.
        let _ = master.transfer_leader(cluster.peer(target).id).await;
        std::future::pending().await
    };
    tokio::select! {
        () = leads_again => {}
        () = transfer => {}
    }
    cluster.write(2).await;
}
