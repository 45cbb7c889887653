//! Tests of the state audit: matching digests, mismatched digest intervals, and divergence that stops writes.

use std::collections::BTreeMap;

use crate::common::Cluster;
use regency_raft_store::ProposeError;
use regency_state::{Command, ReportStateHash};
use regency_testkit::wait::{PATIENCE, until, until_true};
use regency_types::NodeId;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_report_the_same_state_and_agree_on_it() {
    let mut cluster = Cluster::new(3);
    cluster.log.state_hash_every_entries = 5;
    for i in 0..3 {
        cluster.start(i).await;
    }
    for epoch in 1..=8 {
        cluster.write(epoch).await;
    }
    let leader = cluster.leader().await;
    let leader = cluster.master(leader);
    let collecting = leader.state_hashes(None);
    let (index, reports) = tokio::time::timeout(PATIENCE, collecting)
        .await
        .expect("in time");
    assert!(index >= 5 && index.is_multiple_of(5), "{index}");
    let nodes: Vec<u64> = reports.iter().map(|report| report.node.0).collect();
    assert_eq!(nodes, [1, 2, 3]);
    let digest = reports[0].digest;
    for report in reports {
        assert_eq!((report.index, report.digest), (index, digest));
        let verdict = leader.propose(Command::ReportStateHash(report)).await;
        verdict.expect("committed").expect("noted");
    }
    for (i, master) in cluster.masters() {
        let agreement = until("it has compared", || async {
            master
                .last_state_agreement()
                .filter(|agreement| agreement.n_agree == 3)
        })
        .await;
        assert_eq!((agreement.index, agreement.digest), (index, digest), "{i}");
    }
    // No master halted because of it.
    cluster.write(100).await;
    for i in 0..3 {
        cluster.sees(i, [100]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_digests_at_other_entries_is_named_until_it_is_mended() {
    let mut cluster = Cluster::new(3);
    cluster.log.state_hash_every_entries = 5;
    cluster.start(0).await;
    cluster.start(1).await;
    cluster.log.state_hash_every_entries = 7;
    cluster.start(2).await;
    cluster.write(1).await;
    let named = |cluster: &Cluster, i: usize| cluster.master(i).state_hash_disagreements();
    until_true("the others name it", || {
        let expected = BTreeMap::from([(NodeId(3), 7)]);
        named(&cluster, 0) == expected && named(&cluster, 1) == expected
    })
    .await;
    cluster.kill(2);
    cluster.log.state_hash_every_entries = 5;
    cluster.start(2).await;
    until_true("nobody is named", || {
        (0..3).all(|i| named(&cluster, i).is_empty())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_of_equal_states_no_writes_are_taken() {
    let cluster = Cluster::started(3).await;
    cluster.write(1).await;
    let leader = cluster.leader().await;
    let leader = cluster.master(leader);
    let report_digests = async |index, digests: [u128; 3]| {
        for (node, digest) in (1..).zip(digests) {
            let report = ReportStateHash {
                node: NodeId(node),
                index,
                schema: regency_stored::DIGEST_VERSION,
                digest,
            };
            let verdict = leader.propose(Command::ReportStateHash(report)).await;
            verdict.expect("committed").expect("noted");
        }
    };
    report_digests(1000, [7, 8, 9]).await;
    for (_, master) in cluster.masters() {
        let dispute = until("everybody knows", || async {
            master
                .state_divergence()
                .filter(|dispute| dispute.is_majority_impossible)
        });
        assert_eq!(dispute.await.index, 1000);
    }
    let refused = leader.propose(crate::common::register(2)).await;
    assert!(
        matches!(refused, Err(ProposeError::StatesDiffer(_))),
        "{refused:?}"
    );
    // Reads still work.
    leader.read_barrier().await.expect("confirmed");
    report_digests(2000, [7, 7, 9]).await;
    assert_eq!(leader.state_divergence(), None);
    cluster.write(2).await;
}
