//! Tests of membership: bootstrap conditions, rejection of wiped and foreign masters, replacement and removal.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::common::{Cluster, assert_holds_throughout, leadership};
use regency_raft_store::members::MemberProblem;
use regency_raft_store::members::decide::{ChangeRefusal, MembershipChange};
use regency_raft_store::{
    Consensus, Exclusion, IdentityError, MemberError, Role, StartError, Timing,
};
use regency_testkit::wait::{PATIENCE, until, until_true};
use regency_types::NodeId;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_founded_while_a_listed_master_is_missing() {
    let mut cluster = Cluster::new(3);
    cluster.start(0).await;
    cluster.start(1).await;
    // They answer each other for a while; the third is still missing.
    leadership(cluster.master(0), "it has no leader", |l| {
        l.role == Role::Candidate
    })
    .await;
    assert_holds_throughout(Duration::from_millis(500), "no cluster is founded", || {
        cluster.masters().all(|(_, m)| m.cluster_id().is_none())
    })
    .await;
    cluster.start(2).await;
    cluster.write(1).await;
    cluster.sees(2, [1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_permission_no_cluster_is_founded() {
    let mut cluster = Cluster::new(1);
    cluster.bootstrap = false;
    cluster.start(0).await;
    let master = cluster.master(0);
    assert_holds_throughout(Duration::from_millis(700), "no cluster is founded", || {
        master.cluster_id().is_none() && !master.leadership().borrow().is_leader()
    })
    .await;
    assert!(
        cluster
            .master(0)
            .propose(crate::common::register(1))
            .await
            .is_err()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_member_is_rejected_and_the_others_continue() {
    let mut cluster = Cluster::started(3).await;
    cluster.write(1).await;
    for i in 0..3 {
        cluster.sees(i, [1]).await;
    }
    // The lowest id, which is the one that could found a cluster.
    let wiped = 0;
    let known = cluster.master(wiped).incarnation();
    let id = cluster.master(1).cluster_id();
    cluster.kill(wiped);
    cluster.wait_for_unlock(wiped).await;
    cluster.wipe(wiped);
    cluster.start(wiped).await;
    assert_ne!(cluster.master(wiped).incarnation(), known);
    for epoch in 2..=30 {
        cluster.write(epoch).await;
    }
    for i in [1, 2] {
        cluster.sees(i, 1..=30).await;
        assert_eq!(cluster.master(i).cluster_id(), id);
    }
    // The wiped master was called all along and admitted no call: no cluster, no entry, no vote.
    assert_eq!(cluster.master(wiped).cluster_id(), None);
    assert_eq!(cluster.master(wiped).status().last_log_index, None);
    assert_eq!(cluster.master(wiped).state().get().index, 0);
    wait_for_report_of_lost_directory(&cluster, wiped).await;
}

async fn wait_for_report_of_lost_directory(cluster: &Cluster, i: usize) {
    let problem = until("the leader names the lost directory", || async {
        let (_, health) = cluster.master(cluster.leader().await).health();
        let member = health.members.into_iter().nth(i)?;
        member
            .problem
            .filter(|_| member.reason == Some(MemberProblem::LostDirectory))
    })
    .await;
    assert!(
        problem.contains("data directory") && problem.contains("replace"),
        "{problem}"
    );
}

/// Three masters, of which the third is stopped and has no data directory.
async fn with_third_wiped() -> Cluster {
    let mut cluster = Cluster::started(3).await;
    cluster.write(1).await;
    for i in 0..3 {
        cluster.sees(i, [1]).await;
    }
    cluster.kill(2);
    cluster.wait_for_unlock(2).await;
    cluster.wipe(2);
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_directory_is_named_without_bootstrap_and_at_a_new_address() {
    let mut cluster = with_third_wiped().await;
    cluster.bootstrap = false;
    cluster.move_master(2);
    cluster.start(2).await;
    // As in the master's process, this makes it call its peers.
    tokio::select! {
        exclusion = cluster.master(2).wait_for_exclusion() => panic!("{exclusion:?}"),
        () = wait_for_report_of_lost_directory(&cluster, 2) => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_directory_is_named_if_the_master_refuses_to_start_on_that_of_another_cluster() {
    let mut other = Cluster::started(3).await;
    other.write(2).await;
    other.sees(2, [2]).await;
    other.kill(2);
    other.wait_for_unlock(2).await;
    let mut cluster = with_third_wiped().await;
    std::fs::rename(other.dir(2), cluster.dir(2)).expect("moved");
    let error = cluster.try_start(2).await.expect_err("of another cluster");
    assert!(error.to_string().contains("cluster"), "{error}");
    wait_for_report_of_lost_directory(&cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_of_two_clusters_do_not_mix() {
    let mut first = Cluster::started(1).await;
    first.write(1).await;
    let mut second = Cluster::new(2);
    // Several campaigns a second.
    second.timing = Timing::default();
    second.start_all().await;
    second.write(2).await;
    for i in 0..2 {
        second.sees(i, [2]).await;
    }
    // Node 2 of the second cluster is configured with node 1 of the first cluster. Its own node 1 is gone, so node 2
    // can only ask the wrong one.
    let mut peers = vec![first.peer(0).clone(), second.peer(1).clone()];
    peers[0].id = NodeId(1);
    second.kill(0);
    second.kill(1);
    second.set_peers(peers);
    second.start(1).await;
    let lonely = second.master(1);
    leadership(lonely, "it finds no leader", |l| l.leader.is_none()).await;
    first.write(3).await;
    assert_holds_throughout(Duration::from_secs(1), "it is not elected", || {
        !lonely.leadership().borrow().is_leader()
    })
    .await;
    assert_ne!(lonely.cluster_id(), first.master(0).cluster_id());
    assert!(!crate::common::has(&first.master(0).state().get().state, 2));
    assert!(!crate::common::has(&lonely.state().get().state, 3));
    // The first one is not disturbed by the stranger's campaigns.
    assert!(first.master(0).leadership().borrow().is_leader());
    assert_eq!(first.master(0).leadership().borrow().session, 1);
    first.kill(0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_cannot_be_used_twice_or_by_another_node() {
    let mut cluster = Cluster::started(1).await;
    let mut config = {
        let mut other = Cluster::new(1);
        other.config(0)
    };
    config.data_dir = cluster.dir(0);
    let clock = std::sync::Arc::new(regency_runtime::SystemClock::default());
    let error = regency_raft_store::Consensus::start(config, clock.clone())
        .await
        .expect_err("in use");
    assert!(
        matches!(error, StartError::Identity(IdentityError::Locked(_))),
        "{error}"
    );
    cluster.master(0).shutdown().await;
    cluster.kill(0);
    cluster.wait_for_unlock(0).await;

    let mut other = Cluster::new(2);
    let mut config = other.config(1);
    config.data_dir = cluster.dir(0);
    let error = regency_raft_store::Consensus::start(config, clock)
        .await
        .expect_err("another node's");
    assert!(
        matches!(error, StartError::Identity(IdentityError::OtherNode { .. })),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_master_is_replaced_by_one_with_a_new_number() {
    let mut cluster = Cluster::new(4);
    let all: Vec<_> = (0..4).map(|i| cluster.peer(i).clone()).collect();
    cluster.set_peers(all[..3].to_vec());
    for i in 0..3 {
        cluster.start(i).await;
    }
    for epoch in 1..=10 {
        cluster.write(epoch).await;
    }
    let leader = cluster.leader().await;
    let lost = (leader + 1) % 3;
    cluster.sees(lost, 1..=10).await;
    cluster.kill(lost);

    // The new master waits, regardless of its bootstrap setting: the others belong to a cluster.
    cluster.set_peers(all.clone());
    cluster.start(3).await;
    let master = cluster.master(leader);
    master.add_learner(&all[3]).await.expect("added");
    let replace = change([4], [all[lost].id.0]);
    until(
        "the new one has caught up and the lost one is replaced",
        || change_members(master, &replace),
    )
    .await;
    // A retry, as by a client that missed the response.
    change_members(master, &replace).await.expect("it is so");
    cluster.sees(3, 1..=10).await;
    let status = cluster.master(leader).status();
    let voters: Vec<_> = status
        .members
        .iter()
        .filter(|m| m.voter)
        .map(|m| m.node)
        .collect();
    assert!(
        voters.contains(&NodeId(4)) && !voters.contains(&all[lost].id),
        "{voters:?}"
    );
    assert_eq!(voters.len(), 3);

    // With the third one gone the new one's vote is needed.
    let third = 3 - leader - lost;
    cluster.kill(third);
    cluster.write(11).await;
    cluster.sees(3, [11]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_number_that_was_used_cannot_be_given_to_another_directory() {
    let mut cluster = Cluster::started(3).await;
    cluster.write(1).await;
    let leader = cluster.leader().await;
    let wiped = (leader + 1) % 3;
    cluster.sees(wiped, [1]).await;
    cluster.kill(wiped);
    cluster.wait_for_unlock(wiped).await;
    cluster.wipe(wiped);
    cluster.start(wiped).await;
    let spec = cluster.peer(wiped).clone();
    let error = cluster
        .master(leader)
        .add_learner(&spec)
        .await
        .expect_err("taken");
    assert!(matches!(error, MemberError::IdTaken { .. }), "{error}");
    let follower = cluster.master(3 - leader - wiped);
    let none = BTreeSet::new();
    assert_eq!(
        follower
            .change_members(&change([], [spec.id.0]), &none)
            .await,
        Err(MemberError::NotLeader)
    );
    let leader = cluster.master(leader);
    assert_eq!(
        leader.change_members(&change([], [9]), &none).await,
        Err(ChangeRefusal::Unknown(NodeId(9)).into())
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_of_a_learner_and_a_voter_can_be_repeated_after_its_first_step() {
    let mut cluster = Cluster::new(4);
    let all: Vec<_> = (0..4).map(|i| cluster.peer(i).clone()).collect();
    cluster.set_peers(all[..3].to_vec());
    for i in 0..3 {
        cluster.start(i).await;
    }
    cluster.write(1).await;
    cluster.set_peers(all.clone());
    cluster.start(3).await;
    let leader = cluster.leader().await;
    let voter = all[(leader + 1) % 3].id;
    let master = cluster.master(leader);
    master.add_learner(&all[3]).await.expect("added");
    // Remove the learner first; then request the whole change again.
    let none = BTreeSet::new();
    let first = master.change_members(&change([], [4]), &none).await;
    first.expect("removed");
    let both = change([], [4, voter.0]);
    let forced = both.names();
    let repeated = master.change_members(&both, &forced).await;
    repeated.expect("the voter leaves, too");
    let left: Vec<_> = master.members().members.iter().map(|m| m.node).collect();
    assert_eq!(left.len(), 2);
    assert!(!left.contains(&voter) && !left.contains(&NodeId(4)));
    // With no member left to remove, the change is refused.
    let again = master.change_members(&both, &forced).await;
    assert!(
        matches!(
            again,
            Err(MemberError::Objection(ChangeRefusal::Unknown(_)))
        ),
        "{again:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_not_handed_to_a_dead_voter_and_writes_go_on() {
    let mut cluster = Cluster::started(3).await;
    cluster.write(1).await;
    let leader = cluster.leader().await;
    let dead = (leader + 1) % 3;
    let living = (leader + 2) % 3;
    let dead_id = cluster.peer(dead).id;
    let living_id = cluster.peer(living).id;
    cluster.kill(dead);
    let master = cluster.master(leader).clone();
    until_true("it is missed", || {
        let members = master.members().members;
        let mut members = members.iter();
        members.any(|member| member.node == dead_id && member.alive == Some(false))
    })
    .await;
    let term = master.status().term;
    assert_eq!(
        master.transfer_leadership(Some(dead_id)).await,
        Err(ChangeRefusal::Silent(dead_id).into())
    );
    cluster.write(2).await;
    assert_eq!(master.status().term, term, "nobody had to be elected");
    // Without a named target, a live voter is chosen.
    assert_eq!(master.transfer_leadership(None).await, Ok(living_id));
    assert_eq!(cluster.leader().await, living);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_removed_hands_over_and_then_learns_it() {
    let mut cluster = Cluster::new(4);
    let all: Vec<_> = (0..4).map(|i| cluster.peer(i).clone()).collect();
    cluster.set_peers(all[..3].to_vec());
    for i in 0..3 {
        cluster.start(i).await;
    }
    cluster.write(1).await;
    cluster.set_peers(all.clone());
    cluster.start(3).await;
    let old = cluster.leader().await;
    let leader = cluster.master(old).clone();
    leader.add_learner(&all[3]).await.expect("added");
    cluster.sees(3, [1]).await;
    let replace = change([4], [all[old].id.0]);
    let none = BTreeSet::new();
    assert_eq!(
        leader.change_members(&replace, &none).await,
        Err(MemberError::NotLeader)
    );
    let new = cluster.leader().await;
    assert_ne!(new, old, "leadership was handed over");
    let next = cluster.master(new);
    assert_eq!(
        next.members().member_states().len(),
        4,
        "nothing was changed yet"
    );
    until("the next leader carries it out", || {
        change_members(next, &replace)
    })
    .await;
    let index = tokio::time::timeout(PATIENCE, leader.wait_for_exclusion()).await;
    let removal = next.members().index.map(|index| Exclusion::Left { index });
    assert_eq!(index.ok(), removal, "it learns which entry removed it");
    let seats = next.members().member_states();
    assert_eq!(seats.iter().filter(|seat| seat.voter).count(), 3);
    assert!(
        seats.iter().all(|seat| seat.node != all[old].id),
        "{seats:?}"
    );
    // Its answer may have been lost. Asked for again, it is done.
    assert_eq!(next.change_members(&replace, &none).await, Ok(()));
    let removed = next.wait_for_exclusion();
    let waited = tokio::time::timeout(Duration::from_secs(1), removed).await;
    assert!(waited.is_err(), "a member stays");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_left_half_way_is_completed_when_it_is_repeated() {
    repeat_half_way(|lost| change([4], [lost]), false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promotions_left_half_way_are_completed_when_they_are_repeated() {
    repeat_half_way(|_| change([4, 5], []), true).await;
}

/// Makes a change of three voters and two learners, of which only the first of its two steps gets
/// committed, and then makes it again. `stays`: whether the voter that is lost stays a member.
async fn repeat_half_way(change: impl Fn(u64) -> MembershipChange, stays: bool) {
    let mut cluster = Cluster::new(5);
    let all: Vec<_> = (0..5).map(|i| cluster.peer(i).clone()).collect();
    cluster.set_peers(all[..3].to_vec());
    for i in 0..3 {
        cluster.start(i).await;
    }
    cluster.write(1).await;
    cluster.set_peers(all.clone());
    cluster.start(3).await;
    cluster.start(4).await;
    let leader = cluster.leader().await;
    let lost = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let master = cluster.master(leader).clone();
    for i in [3, 4] {
        master.add_learner(&all[i]).await.expect("added");
        cluster.sees(i, [1]).await;
    }
    let change = change(all[lost].id.0);

    // The joint membership is written on the leader and cannot be committed; the requester goes away, so the cluster is
    // left in the joint membership.
    cluster.kill(lost);
    cluster.kill(other);
    let none = BTreeSet::new();
    let joint_period = async {
        until_true("the membership is joint", || master.members().joint).await;
        assert_holds_throughout(Duration::from_millis(200), "it stays joint", || {
            master.members().joint
        })
        .await;
    };
    tokio::select! {
        outcome = master.change_members(&change, &none) => {
            panic!("nothing can be committed: {outcome:?}");
        }
        () = joint_period => {}
    }
    assert!(master.members().joint);

    // The other one makes a majority of both. Only the one with the entry can win.
    cluster.start(other).await;
    cluster.write(2).await;
    assert!(master.members().joint, "nobody completes it unasked");
    until("it is completed", || change_members(&master, &change)).await;
    let members = master.members();
    assert!(!members.joint);
    let seats = members.member_states();
    let voters: BTreeSet<_> = seats.iter().filter(|s| s.voter).map(|s| s.node).collect();
    let mut expected: BTreeSet<_> = all[..3].iter().map(|peer| peer.id).collect();
    expected.extend(&change.promote);
    expected.retain(|node| !change.remove.contains(node));
    assert_eq!(voters, expected);
    assert_eq!(seats.iter().any(|s| s.node == all[lost].id), stays);
    cluster.write(3).await;
    cluster.sees(3, [2, 3]).await;
}

fn change<const N: usize, const M: usize>(promote: [u64; N], remove: [u64; M]) -> MembershipChange {
    MembershipChange {
        promote: promote.into_iter().map(NodeId).collect(),
        remove: remove.into_iter().map(NodeId).collect(),
    }
}

/// Makes a change; returns `None` while a member has not caught up.
async fn change_members(master: &Consensus, change: &MembershipChange) -> Option<()> {
    match master.change_members(change, &BTreeSet::new()).await {
        Ok(()) => Some(()),
        Err(MemberError::Objection(ChangeRefusal::Behind { .. } | ChangeRefusal::Silent(_))) => {
            None
        }
        Err(error) => panic!("not changed: {error}"),
    }
}
