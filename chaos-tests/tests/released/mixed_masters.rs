//! Faults of clusters whose masters run two versions, with the time that each recovery takes.
//!
//! A disagreement about votes or leases may only make a cluster slow. So compare the printed times (`--nocapture`) with
//! the first and the last row, which have one version. Both programs should be optimized for that.

use std::time::{Duration, Instant};

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::extra_masters::MasterSlots;
use regency_chaos_tests::metrics::exported;
use regency_chaos_tests::operator::Operator;
use regency_chaos_tests::writes::{Writes, framework_ids_at};
use regency_testkit::wait::{PATIENCE, eventually, until};

use self::Version::{New, Old};
use super::{MASTERS, Upgrade};

/// The master that receives leadership and a snapshot, and is replaced. [`MasterSlots`] starts its program.
const FOLLOWER: u64 = 1;
/// The master that leads before each fault.
const LEADER: u64 = 2;
/// The master that decides which version has the majority.
const THIRD: u64 = 3;
const REPLACEMENT: u16 = 4;
/// Entries after which the leader has purged those that a stopped follower needs next: three snapshots.
const MISSED_ENTRIES: u64 = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    Old,
    New,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Transfer,
    Kill,
    Freeze,
    PurgedLog,
    RestartOfAll,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an earlier release"]
#[allow(clippy::print_stdout, reason = "the times are for a reader to compare")]
async fn while_members_are_upgraded_either_version_leads_through_each_fault() {
    println!(
        "\nleader  followers  transfer      kill    freeze  snapshot   restart   replace  (ms)"
    );
    for versions in [
        [Old, Old, Old],
        [New, Old, Old],
        [New, Old, New],
        [Old, New, Old],
        [Old, New, New],
        [New, New, New],
    ] {
        let times = run_faults(versions).await.into_iter();
        let cells: Vec<String> = times.map(|it| format!("{:>10}", it.as_millis())).collect();
        let [follower, leader, third] = versions;
        println!("{leader:?}     {follower:?} {third:?}  {}", cells.concat());
    }
}

/// Runs all faults in one cluster, under writes and with a launch after each. Returns the times of the recoveries.
async fn run_faults(versions: [Version; 3]) -> Vec<Duration> {
    let mut upgrade =
        Upgrade::begin(&["--timing=lan", "--master-flag=--log-keep-entries=10"]).await;
    let new = upgrade.new.clone();
    for (id, version) in MASTERS.into_iter().zip(versions) {
        if version == New {
            upgrade.change(Member::Master(id), &new).await;
        }
    }
    let writes = Writes::start(1, &upgrade.cluster.masters());
    let mut times = Vec::new();
    for fault in [
        Fault::Transfer,
        Fault::Kill,
        Fault::Freeze,
        Fault::PurgedLog,
        Fault::RestartOfAll,
    ] {
        upgrade.transfer_leadership(LEADER).await;
        let recovery = inject(&mut upgrade.cluster, fault);
        times.push(upgrade.scheduler.receive_during(recovery).await);
        upgrade.launch().await;
    }

    upgrade.transfer_leadership(LEADER).await;
    let slots = MasterSlots::beside(&upgrade.cluster);
    let _replacement = slots.start(REPLACEMENT, &[2, 3], upgrade.cluster.dir(), &[]);
    let replaced = replace_follower(&mut upgrade.cluster, &slots);
    times.push(upgrade.scheduler.receive_during(replaced).await);
    // From here on every commit needs the new member.
    upgrade.cluster.kill(Member::Master(THIRD)).await;
    upgrade.launch().await;

    let written = upgrade.scheduler.receive_during(writes.stop()).await;
    let leader = upgrade.cluster.info(Member::Master(LEADER)).http.clone();
    for master in [leader, slots.http(REPLACEMENT)] {
        let known = framework_ids_at(&master).await;
        let lost: Vec<&String> = written.difference(&known).collect();
        assert!(lost.is_empty(), "{versions:?}: {master} lost {lost:?}");
    }
    upgrade.finish().await;
    times
}

/// Injects a fault and undoes it. Returns the time until a leader serves, or until the follower has caught up.
async fn inject(cluster: &mut Cluster, fault: Fault) -> Duration {
    let leader = Member::Master(LEADER);
    let started = Instant::now();
    let time = match fault {
        Fault::Transfer => {
            let operator = Operator::for_masters(cluster.masters());
            let target = FOLLOWER.to_string();
            // Refused while the target has to catch up.
            eventually(async || operator.run_ok(&["transfer-leader", &target]).await).await;
            time_until_one_leads(cluster, &[FOLLOWER], started).await
        }
        Fault::Kill => {
            cluster.kill(leader).await;
            let time = time_until_one_leads(cluster, &[FOLLOWER, THIRD], started).await;
            cluster.restart(leader);
            time
        }
        Fault::Freeze => {
            cluster.freeze(leader);
            let time = time_until_one_leads(cluster, &[FOLLOWER, THIRD], started).await;
            cluster.thaw(leader);
            time
        }
        Fault::PurgedLog => catch_up_from_snapshot(cluster).await,
        Fault::RestartOfAll => {
            let masters = MASTERS.map(Member::Master);
            cluster.kill_all(&masters).await;
            for master in masters {
                cluster.restart(master);
            }
            time_until_one_leads(cluster, &MASTERS, started).await
        }
    };
    cluster.agreed_leader().await;
    time
}

async fn time_until_one_leads(cluster: &Cluster, masters: &[u64], since: Instant) -> Duration {
    until(&format!("one of {masters:?} leads"), || async {
        for id in masters {
            if cluster.status(*id).await.is_some_and(|it| it.leads()) {
                return Some(since.elapsed());
            }
        }
        None
    })
    .await
}

async fn wait_until_applied(cluster: &Cluster, id: u64, index: u64) {
    until(&format!("master {id} applies entry {index}"), || async {
        (cluster.status(id).await?.applied_index >= index).then_some(())
    })
    .await;
}

async fn catch_up_from_snapshot(cluster: &mut Cluster) -> Duration {
    let follower = Member::Master(FOLLOWER);
    cluster.kill(follower).await;
    let index = cluster.leader().await.applied_index + MISSED_ENTRIES;
    wait_until_applied(cluster, LEADER, index).await;
    let started = Instant::now();
    cluster.restart(follower);
    wait_until_applied(cluster, FOLLOWER, index).await;
    let time = started.elapsed();

    let http = cluster.http();
    let address = &cluster.info(follower).http;
    eventually(async || {
        let response = http.get(address, "/metrics", PATIENCE).await;
        let metrics = response.expect("metrics").text();
        let has_received = metrics.lines().filter_map(exported).any(|(metric, bytes)| {
            metric.series == "regency_raft_snapshot_received_bytes_total" && bytes > 0.0
        });
        assert!(has_received, "the follower caught up without a snapshot");
    })
    .await;
    time
}

async fn replace_follower(cluster: &mut Cluster, slots: &MasterSlots) -> Duration {
    cluster.kill(Member::Master(FOLLOWER)).await;
    slots.wait_until_responding(REPLACEMENT).await;
    let operator = Operator::for_masters(cluster.masters());
    let started = Instant::now();
    operator
        .run_ok(&["replace", &FOLLOWER.to_string(), &slots.spec(REPLACEMENT)])
        .await;
    let time = started.elapsed();
    let voters = [LEADER, THIRD, u64::from(REPLACEMENT)];
    eventually(async || assert_eq!(operator.voters().await, voters)).await;
    time
}
