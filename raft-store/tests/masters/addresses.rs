//! Tests of address changes: masters that move, and wrong addresses in `--peers`.

use std::time::Duration;

use crate::common::Cluster;
use regency_testkit::loopback::unique_address;
use regency_testkit::wait::{eventually, until, until_true};

/// Waits until a master has contact with a leader, and all others reach it at its current address.
async fn takes_part(cluster: &Cluster, i: usize) {
    until_true("it hears the leader", || {
        let master = cluster.master(i);
        let has_contact = master
            .last_leader_contact()
            .is_some_and(|age| age < Duration::from_secs(1));
        has_contact || master.leadership().borrow().is_leader()
    })
    .await;
}

/// Waits until the membership has the address of a master, as all running ones know it.
async fn membership_has(cluster: &Cluster, i: usize) {
    let peer = cluster.peer(i).clone();
    until_true("the membership has the new address", || {
        let known = |at: usize| {
            let members = cluster.master(at).status().members;
            let mut members = members.iter();
            members.any(|m| m.node == peer.id && m.raft == peer.raft && m.http == peer.http)
        };
        cluster.masters().all(|(at, _)| known(at))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_masters_can_move_one_after_the_other() {
    let mut cluster = Cluster::started(3).await;
    cluster.write(1).await;
    let look_after = |cluster: &Cluster, i: usize| {
        let master = cluster.master(i).clone();
        tokio::spawn(async move { master.autopilot().await })
    };
    let mut autopilots: Vec<_> = (0..3).map(|i| look_after(&cluster, i)).collect();
    for (i, autopilot) in autopilots.iter_mut().enumerate() {
        // The others keep the list they were started with.
        cluster.master(i).shutdown().await;
        autopilot.abort();
        let _ = (&mut *autopilot).await;
        cluster.kill(i);
        cluster.move_master(i);
        cluster.start(i).await;
        *autopilot = look_after(&cluster, i);
        takes_part(&cluster, i).await;
        membership_has(&cluster, i).await;
        cluster.write(i as u128 + 2).await;
        cluster.sees(i, 1..=i as u128 + 2).await;
    }
    // A master configured with no new address but its own finds the others in the membership.
    let leader = cluster.leader().await;
    eventually(async || {
        let notes = cluster.master(leader).address_notes();
        assert!(
            notes.iter().all(|note| note.contains("--peers")),
            "{notes:?}"
        );
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_masters_can_move_at_once_and_the_leader_corrects_its_own_address() {
    let mut cluster = Cluster::started(3).await;
    cluster.write(1).await;
    for i in 0..3 {
        cluster.master(i).shutdown().await;
        cluster.kill(i);
        cluster.move_master(i);
    }
    let mut autopilots = tokio::task::JoinSet::new();
    for i in 0..3 {
        cluster.start(i).await;
        let master = cluster.master(i).clone();
        autopilots.spawn(async move { master.autopilot().await });
    }
    for i in 0..3 {
        membership_has(&cluster, i).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mistyped_port_in_one_peer_list_isolates_no_master_and_is_reported() {
    let mut cluster = Cluster::started(3).await;
    cluster.write(1).await;
    let right: Vec<_> = (0..3).map(|i| cluster.peer(i).clone()).collect();
    // Master 1 is configured with master 3's address for master 2, and with an unused address for master 3.
    let mut typed = right.clone();
    typed[1].raft.clone_from(&right[2].raft);
    let unused = format!("{}:1", unique_address());
    typed[2].raft.clone_from(&unused);
    cluster.master(0).shutdown().await;
    cluster.kill(0);
    cluster.set_peers(typed);
    cluster.start(0).await;
    cluster.set_peers(right);
    takes_part(&cluster, 0).await;
    // It can lead both all the same.
    hand_over_to_first(&cluster).await;
    cluster.write(2).await;
    for i in 0..3 {
        cluster.sees(i, [1, 2]).await;
    }
    eventually(async || {
        let notes = cluster.master(0).address_notes();
        assert_eq!(notes.len(), 2, "{notes:?}");
        assert!(notes[0].contains("node 2 answers at"), "{notes:?}");
        assert!(notes[1].contains(&format!("{unused} ")), "{notes:?}");
    })
    .await;
}

async fn hand_over_to_first(cluster: &Cluster) {
    let first = cluster.master(0).node();
    until("the first master leads", || async {
        let leader = cluster.leader().await;
        if leader != 0 {
            let _ = cluster
                .master(leader)
                .transfer_leadership(Some(first))
                .await;
        }
        (leader == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_names_itself_wrong_is_found_where_it_was() {
    let mut cluster = Cluster::started(3).await;
    cluster.write(1).await;
    let right: Vec<_> = (0..3).map(|i| cluster.peer(i).clone()).collect();
    let mut typed = right.clone();
    let unused = format!("{}:1", unique_address());
    typed[2].raft.clone_from(&unused);
    cluster.master(2).shutdown().await;
    cluster.kill(2);
    cluster.set_peers(typed);
    cluster.start(2).await;
    cluster.set_peers(right);
    takes_part(&cluster, 2).await;
    cluster.write(2).await;
    cluster.sees(2, [1, 2]).await;
    let expected = format!("node 3 advertises {unused} ");
    until("the leader names it", || async {
        let notes = cluster.masters().flat_map(|(_, m)| m.address_notes());
        let mut notes = notes.filter(|note| note.contains(&expected));
        notes.next()
    })
    .await;
}
