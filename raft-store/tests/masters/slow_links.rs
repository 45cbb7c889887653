//! Tests of replication over links on which one entry takes longer than the timeout of an append.

use regency_raft_store::Timing;
use regency_testkit::Rng;

use crate::common::Cluster;

const ENTRY_BYTES: u32 = 900 * 1024;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_entry_crosses_a_slow_link_once() {
    let mut cluster = Cluster::linked(3);
    // An append times out after 1.5 s, unless a busy machine stretches that.
    cluster.timing = Timing::default();
    cluster.start_all().await;
    let mut rng = Rng::new(1);
    let noise = (0..ENTRY_BYTES / 8).flat_map(|_| rng.below(u64::MAX).to_be_bytes());
    let noise: bytes::Bytes = noise.collect();
    // A busy machine may cause an election, after which the entry is sent again: then the test retries.
    for epoch in [1, 3, 5, 7, 9] {
        cluster.write(epoch).await;
        let leader = cluster.leader().await;
        let term = cluster.master(leader).status().term;
        let slow = (leader + 1) % 3;
        cluster.sees(slow, [epoch]).await;
        cluster.kill(slow);
        cluster.write_with(epoch + 1, noise.clone()).await;
        cluster.links().link(leader, slow).throttle(ENTRY_BYTES / 4);
        let before = cluster.links().link(leader, slow).carried_bytes();
        cluster.start(slow).await;
        cluster.sees(slow, [epoch + 1]).await;
        let link = cluster.links().link(leader, slow);
        let carried = link.carried_bytes() - before;
        if cluster.master(slow).status().term == term {
            assert!(carried < u64::from(ENTRY_BYTES / 4 * 5), "{carried} bytes");
            return;
        }
        link.throttle(u32::MAX);
    }
    panic!("there was an election in each round");
}
