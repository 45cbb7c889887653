//! Tests of rollback detection: a master whose disk was restored from an older copy does not start, or halts.

use std::path::Path;

use regency_raft_store::StartError;
use regency_raft_store::members::decide::MemberFault;
use regency_testkit::wait::{PATIENCE, until, until_true};
use regency_types::NodeId;

use crate::common::Cluster;

/// Two masters and a third one that does not run, with a copy of its directory from before the last writes.
async fn copied(mut cluster: Cluster) -> Cluster {
    for i in 0..3 {
        cluster.start(i).await;
    }
    cluster.write(1).await;
    cluster.sees(2, [1]).await;
    stop(&mut cluster, 2).await;
    copy(&cluster.dir(2), &cluster.dir(2).with_extension("copy"));
    cluster.start(2).await;
    for epoch in 2..12 {
        cluster.write(epoch).await;
    }
    cluster.sees(2, [11]).await;
    // It has confirmed them, and the others know.
    until_true("the others know how far it is", || {
        let index = cluster.master(2).state().get().index;
        let others = [0, 1].map(|i| cluster.master(i).high_water_of(NodeId(3)));
        others.iter().all(|at| *at >= Some(index))
    })
    .await;
    stop(&mut cluster, 2).await;
    cluster.wipe(2);
    std::fs::rename(cluster.dir(2).with_extension("copy"), cluster.dir(2)).expect("put back");
    cluster
}

async fn stop(cluster: &mut Cluster, i: usize) {
    cluster.master(i).shutdown().await;
    cluster.kill(i);
    cluster.wait_for_unlock(i).await;
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).expect("made");
    for entry in std::fs::read_dir(from).expect("listed") {
        let entry = entry.expect("listed");
        let to = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).expect("copied");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolled_back_master_does_not_start_even_after_a_leader_change() {
    let mut cluster = copied(Cluster::new(3)).await;
    let leader = cluster.leader().await;
    let heir = cluster.master(1 - leader).node();
    cluster
        .master(leader)
        .transfer_leadership(Some(heir))
        .await
        .expect("handed over");
    cluster.write(20).await;
    let error = cluster.try_start(2).await.expect_err("it forgot entries");
    assert!(matches!(error, StartError::RolledBack { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("node 3") && !text.contains('\n'), "{text}");
    until("it counts as lost", || async {
        let leader = cluster
            .masters()
            .find(|(_, m)| m.leadership().borrow().is_leader())?;
        let (members, health) = leader.1.health();
        let third = members.members.iter().find(|m| m.node == NodeId(3))?;
        (third.fault == Some(MemberFault::RolledBack) && health.tolerates == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolled_back_master_that_started_alone_halts_when_it_learns_of_the_rollback() {
    let mut cluster = copied(Cluster::linked(3)).await;
    cluster.links().touching(2).for_each(|link| link.refuse());
    cluster.start(2).await;
    let third = cluster.master(2).clone();
    cluster.links().touching(2).for_each(|link| link.heal());
    let reason = tokio::time::timeout(PATIENCE, third.halted());
    let reason = reason.await.expect("it halts");
    assert!(reason.contains("older copy"), "{reason}");
    cluster.write(20).await;
}
