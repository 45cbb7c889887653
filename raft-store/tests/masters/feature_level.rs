//! Tests of feature levels with masters of different versions: the initial level, raising it, and outdated masters.

use crate::common::{Cluster, leadership};
use regency_raft_store::{MemberError, StartError, UnsupportedFeatureLevel};
use regency_state::{Command, FEATURE_LEVEL, FEATURE_LEVEL_FLOOR, RaiseFeatureLevel};
use regency_testkit::wait::{PATIENCE, until};
use regency_types::NodeId;

fn raise(level: u32) -> Command {
    Command::RaiseFeatureLevel(RaiseFeatureLevel { level })
}

fn beyond_floor() -> UnsupportedFeatureLevel {
    UnsupportedFeatureLevel {
        cluster: FEATURE_LEVEL,
        supported: FEATURE_LEVEL_FLOOR,
    }
}

/// The highest feature levels of the members, as the leader knows them.
async fn reported_levels(cluster: &Cluster, leader: usize) -> Vec<u32> {
    until("the leader knows what all run", || async {
        let members = cluster.master(leader).status().members;
        let build_versions = members.into_iter().map(|member| member.build_version);
        build_versions
            .map(|program| Some(program?.feature_level_max))
            .collect()
    })
    .await
}

/// Waits until master `i` is the leader, or makes it that.
async fn lead(cluster: &Cluster, i: usize) {
    let leader = cluster.leader().await;
    if leader != i {
        let to = cluster.peer(i).id;
        let handed_over = cluster.master(leader).transfer_leader(to).await;
        handed_over.expect("handed over");
    }
    leadership(cluster.master(i), "it leads", |now| now.is_leader()).await;
}

/// Returns the feature level of each master's first state that belongs to a term: no client is served before that.
async fn first_levels(cluster: &Cluster) -> Vec<u32> {
    let mut levels = Vec::new();
    for (_, master) in cluster.masters() {
        let mut states = master.state();
        let begun = async {
            loop {
                let applied = states.get();
                if applied.state.cluster().is_some() {
                    return applied.state.feature_level();
                }
                states.changed().await.expect("it goes on");
            }
        };
        let level = tokio::time::timeout(PATIENCE, begun).await;
        levels.push(level.expect("the first term begins"));
    }
    levels
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_begins_at_the_level_that_all_its_members_support() {
    let cluster = Cluster::started(3).await;
    assert_eq!(first_levels(&cluster).await, [FEATURE_LEVEL; 3]);

    let mut mixed = Cluster::new(3);
    mixed.start(0).await;
    mixed.log.feature_level_max = FEATURE_LEVEL_FLOOR;
    mixed.start(1).await;
    mixed.start(2).await;
    assert_eq!(first_levels(&mixed).await, [FEATURE_LEVEL_FLOOR; 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_beside_one_below_the_floor_names_both_upgrades_and_writes_nothing() {
    let mut cluster = Cluster::new(3);
    cluster.log.feature_level_max = FEATURE_LEVEL_FLOOR - 1;
    cluster.start(2).await;
    cluster.log.feature_level_max = FEATURE_LEVEL;
    let refused = cluster.try_start(0).await.expect_err("a peer is too old");
    let reason = refused.to_string();
    for part in [
        "master 3 ",
        "level 23",
        "to 0.5.0 first",
        "stop all masters",
    ] {
        assert!(reason.contains(part), "{reason}");
    }
    assert!(!cluster.dir(0).exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_halts_when_a_member_below_the_floor_appears_later() {
    let mut cluster = Cluster::new(3);
    cluster.start(0).await;
    cluster.start(1).await;
    cluster.log.feature_level_max = FEATURE_LEVEL_FLOOR - 1;
    cluster.start(2).await;
    let halted = tokio::time::timeout(PATIENCE, cluster.master(0).halted());
    let reason = halted.await.expect("it stops");
    assert!(reason.contains("stop all masters"), "{reason}");
    for (_, master) in cluster.masters() {
        assert_eq!(master.state().get().state.term(), None);
        assert_eq!(master.feature_level(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_level_waits_for_the_oldest_member() {
    let mut cluster = Cluster::new(3);
    cluster.log.state_hash_every_entries = 5;
    cluster.start(0).await;
    cluster.start(1).await;
    cluster.log.feature_level_max = FEATURE_LEVEL_FLOOR;
    cluster.start(2).await;
    for epoch in 1..=8 {
        cluster.write(epoch).await;
    }
    lead(&cluster, 0).await;
    assert_eq!(
        reported_levels(&cluster, 0).await,
        [FEATURE_LEVEL, FEATURE_LEVEL, FEATURE_LEVEL_FLOOR]
    );
    let leader = cluster.master(0);
    assert_eq!(leader.feature_level_to_raise(), None);
    let levels = (leader.feature_level(), leader.feature_level_max());
    assert_eq!(levels, (FEATURE_LEVEL_FLOOR, FEATURE_LEVEL));

    // Old and new masters make the same state of the same log.
    let collecting = leader.state_hashes(None);
    let (_, reports) = tokio::time::timeout(PATIENCE, collecting)
        .await
        .expect("in time");
    assert_eq!(reports.len(), 3);
    assert!(
        reports.iter().all(|r| r.digest == reports[0].digest),
        "{reports:?}"
    );

    // Upgraded, the last one lets it rise.
    cluster.kill(2);
    cluster.log.feature_level_max = FEATURE_LEVEL;
    cluster.start(2).await;
    lead(&cluster, 0).await;
    let level = until("all support it", || async {
        cluster.master(0).feature_level_to_raise()
    })
    .await;
    assert_eq!(level, FEATURE_LEVEL);
    let verdict = cluster.master(0).propose(raise(level)).await;
    verdict.expect("committed").expect("raised");
    assert_eq!(cluster.master(0).feature_level_to_raise(), None);
    for (i, master) in cluster.masters() {
        until("it is raised everywhere", || async {
            (master.feature_level() == FEATURE_LEVEL).then_some(i)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_master_stops_at_a_higher_level_and_does_not_start_again() {
    let mut cluster = Cluster::new(3);
    cluster.start(0).await;
    cluster.start(1).await;
    cluster.log.feature_level_max = FEATURE_LEVEL_FLOOR;
    cluster.start(2).await;
    lead(&cluster, 0).await;
    // No leader would propose this here; it simulates an old master that joined at the last moment.
    let verdict = cluster.master(0).propose(raise(FEATURE_LEVEL)).await;
    verdict.expect("committed").expect("raised");
    let halted = tokio::time::timeout(PATIENCE, cluster.master(2).halted());
    let reason = halted.await.expect("the old one stops");
    assert!(reason.contains(&beyond_floor().to_string()), "{reason}");
    assert!(!reason.contains('\n'), "{reason}");
    assert!(reason.contains("--feature-level-max"), "{reason}");

    // After an upgrade, the master resumes where it stopped.
    cluster.kill(2);
    cluster.log.feature_level_max = FEATURE_LEVEL;
    cluster.start(2).await;
    cluster.write(2).await;
    cluster.sees(2, [2]).await;
    assert_eq!(cluster.master(2).feature_level(), FEATURE_LEVEL);

    // With the level in its log or in its snapshot, an older one does not even start.
    cluster.master(2).shutdown().await;
    cluster.kill(2);
    cluster.log.feature_level_max = FEATURE_LEVEL_FLOOR;
    let refused = cluster.try_start(2).await.expect_err("too old");
    let reason = refused.to_string();
    assert!(reason.contains(&beyond_floor().to_string()), "{reason}");
    cluster.log.feature_level_max = FEATURE_LEVEL;
    cluster.start(2).await;
    cluster.write(3).await;
    cluster.sees(2, [2, 3]).await;
    cluster.master(2).snapshot().await;
    until("a snapshot", || async {
        cluster.master(2).status().snapshot_index
    })
    .await;
    cluster.kill(2);
    cluster.log.feature_level_max = FEATURE_LEVEL_FLOOR;
    let refused = cluster.try_start(2).await.expect_err("too old");
    let StartError::FeatureLevel(beyond) = refused else {
        panic!("{refused}");
    };
    assert_eq!(beyond, beyond_floor());

    // Nor is one added.
    let mut foreign = Cluster::new(2);
    foreign.bootstrap = false;
    foreign.log.feature_level_max = FEATURE_LEVEL_FLOOR;
    let mut spec = foreign.peer(0).clone();
    spec.id = NodeId(4);
    foreign.set_peers(vec![spec.clone()]);
    let config = {
        let mut config = foreign.config(0);
        config.node = spec.id;
        config
    };
    let clock = std::sync::Arc::new(regency_runtime::SystemClock::default());
    let old = regency_raft_store::Consensus::start(config, clock).await;
    let old = old.expect("starts");
    let leader = cluster.leader().await;
    let refused = cluster.master(leader).add_learner(&spec).await;
    let too_old = MemberError::TooOld {
        node: spec.id,
        supported: FEATURE_LEVEL_FLOOR,
        level: FEATURE_LEVEL,
    };
    assert_eq!(refused, Err(too_old));
    old.shutdown().await;
    cluster.write(4).await;
}
