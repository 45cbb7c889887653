//! The phases after a restore, and the drains that it holds.

use regency_state::model::{Evacuation, MaintenanceWindow, RestoreKind, Unavailability};
use regency_state::{
    ChangeCluster, DrainAgent, RaiseFeatureLevel, ReactivateAgent, SetEvacuation, StartMaintenance,
    TakeInventory, UpdateMaintenance,
};
use regency_types::{AgentId, ClusterId};
use regency_workload::restore::{self, DrainRelease};

use super::*;

fn change_cluster(cluster: &mut Fixture) {
    let from = cluster.state.cluster().unwrap();
    cluster.commit(Command::ChangeCluster(ChangeCluster {
        from,
        to: ClusterId(from.0 + 1),
        index: 1,
    }));
}

fn restore_as(cluster: &mut Fixture, kind: RestoreKind) {
    change_cluster(cluster);
    // Each leader commits one entry more than the last before it fails.
    let mut n_entries = 0;
    while restore::needs_preparation(&cluster.state) {
        assert!(restore::awaits_agents(&cluster.state) && n_entries < 10);
        n_entries += 1;
        for command in restore::preparation(&cluster.state, kind, Vec::new(), 1 << 20)
            .into_iter()
            .take(n_entries)
        {
            cluster.commit(command);
        }
    }
}

fn agent(cluster: &Fixture, n: usize) -> AgentId {
    cluster.state.agents().nth(n).unwrap().id.clone()
}

fn report(cluster: &mut Fixture, n: usize) {
    let agent = cluster.state.agents().nth(n).unwrap().clone();
    cluster.commit(Command::TakeInventory(TakeInventory {
        agent: agent.id.clone(),
        epoch: agent.epoch,
        report_seq: agent.report_seq,
        tasks: Vec::new(),
        continues_in_next_entry: false,
    }));
}

/// Whether the cluster acts after a minute. If not, it must say so.
fn acts(cluster: &mut Fixture) -> bool {
    for _ in 0..6 {
        cluster.now += DurationMs::from_secs(10);
        if let Some(command) = restore::next_step(&cluster.state, cluster.now) {
            cluster.commit(command);
        }
    }
    let is_listed = restore::problems(&cluster.state)
        .iter()
        .any(|it| it.subject == "cluster");
    assert_eq!(is_listed, restore::awaits_agents(&cluster.state));
    !is_listed
}

fn release(cluster: &mut Fixture, mode: DrainRelease) {
    let release = restore::release(&cluster.state, mode, cluster.now);
    cluster.commit(release.into_command().unwrap());
}

#[test]
fn a_restored_cluster_acts_when_each_agent_has_reported_or_is_unreachable() {
    let mut cluster = Fixture::new(&["a", "b"]);
    restore_as(&mut cluster, RestoreKind::Restore);
    assert!(!acts(&mut cluster) && restore::awaits_first_agent(&cluster.state));
    report(&mut cluster, 0);
    assert!(!acts(&mut cluster) && !restore::awaits_first_agent(&cluster.state));
    cluster.lose(&agent(&cluster, 1));
    assert!(acts(&mut cluster));
    restore_as(&mut cluster, RestoreKind::Recover);
    assert!(!acts(&mut cluster));
}

#[test]
fn a_backup_without_agents_needs_a_release_or_no_hold() {
    let mut cluster = Fixture::new(&[]);
    restore_as(&mut cluster, RestoreKind::Restore);
    assert!(!acts(&mut cluster));
    release(&mut cluster, DrainRelease::Resume);
    assert!(acts(&mut cluster));
    restore_as(&mut cluster, RestoreKind::RestoreWithoutHold);
    assert!(acts(&mut cluster));
}

#[test]
fn after_a_failed_preparation_only_a_release_ends_the_wait() {
    let mut cluster = Fixture::new(&["a"]);
    change_cluster(&mut cluster);
    cluster.commit(restore::abandon_preparation(
        &cluster.state,
        RestoreKind::Restore,
    ));
    report(&mut cluster, 0);
    assert!(!acts(&mut cluster) && !restore::needs_preparation(&cluster.state));
    release(&mut cluster, DrainRelease::Resume);
    assert!(acts(&mut cluster));
}

#[test]
fn an_upgrade_does_not_hold_a_cluster_that_was_restored_before() {
    let mut cluster = Fixture::default();
    cluster.begin_term();
    change_cluster(&mut cluster);
    cluster.commit(Command::RaiseFeatureLevel(RaiseFeatureLevel {
        level: regency_state::FEATURE_LEVEL,
    }));
    assert!(!restore::needs_preparation(&cluster.state) && acts(&mut cluster));
}

#[test]
fn no_schedule_fires_before_the_agents_have_reported() {
    let mut tick = job("tick", json!({}));
    tick["schedules"] = json!([{"id": "s", "cron": "* * * * *"}]);
    let mut jobs = Jobs::new(&[tick]);
    restore_as(&mut jobs.cluster, RestoreKind::Restore);
    jobs.pass(60);
    jobs.pass(60);
    assert!(jobs.runs("tick").is_empty());
    report(&mut jobs.cluster, 0);
    assert!(acts(&mut jobs.cluster));
    jobs.settle();
    jobs.pass(60);
    assert_eq!(jobs.states("tick"), [RunState::Running]);
}

/// The agents are drained, decommissioned, scaled in, and drained and then down for maintenance.
fn restored_during_drains(kind: RestoreKind) -> Fixture {
    let mut cluster = Fixture::new(&["a", "b", "c", "d"]);
    for n in [0, 3] {
        cluster.commit(Command::DrainAgent(DrainAgent {
            agent: agent(&cluster, n),
            max_grace: None,
            mark_gone: false,
        }));
    }
    for (n, evacuation) in [(1, Evacuation::Decommission), (2, Evacuation::ScaleIn)] {
        cluster.commit(Command::SetEvacuation(SetEvacuation {
            agent: agent(&cluster, n),
            evacuation: Some(evacuation),
        }));
    }
    let machines = cluster
        .state
        .agents()
        .next_back()
        .unwrap()
        .spec
        .machine_ids()[1..2]
        .to_vec();
    let windows = vec![MaintenanceWindow {
        machines: machines.clone(),
        unavailability: Unavailability {
            start_ns: 0,
            duration_ns: None,
        },
    }];
    cluster.commit(Command::UpdateMaintenance(UpdateMaintenance { windows }));
    cluster.commit(Command::StartMaintenance(StartMaintenance { machines }));
    restore_as(&mut cluster, kind);
    cluster
}

/// The use of each agent, and the number of machines that are down.
fn uses(cluster: &Fixture) -> (Vec<&'static str>, usize) {
    let agents = cluster
        .state
        .agents()
        .map(|agent| match (agent.drain, agent.evacuation) {
            (Some(_), _) => "drained",
            (_, Some(_)) => "evacuated",
            _ if agent.deactivated => "deactivated",
            _ => "used",
        });
    (
        agents.collect(),
        cluster.state.machines().filter(|(_, it)| it.down).count(),
    )
}

#[test]
fn drains_and_maintenance_of_a_backup_wait_for_an_operator() {
    for (mode, expected) in [
        (
            DrainRelease::Resume,
            (vec!["drained", "evacuated", "used", "deactivated"], 1),
        ),
        (DrainRelease::Discard, (vec!["used"; 4], 0)),
    ] {
        let mut cluster = restored_during_drains(RestoreKind::Restore);
        (0..3).for_each(|n| report(&mut cluster, n));
        assert!(acts(&mut cluster));
        assert_eq!(
            uses(&cluster),
            (vec!["deactivated", "deactivated", "used", "deactivated"], 0)
        );
        assert_eq!(restore::problems(&cluster.state).len(), 4);
        release(&mut cluster, mode);
        assert_eq!(uses(&cluster), expected);
        assert!(restore::problems(&cluster.state).is_empty());
    }
    let cluster = restored_during_drains(RestoreKind::RestoreWithoutHold);
    assert_eq!(
        uses(&cluster),
        (vec!["drained", "evacuated", "evacuated", "drained"], 1)
    );
}

#[test]
fn a_reactivation_ends_the_hold_of_a_drain() {
    let mut cluster = restored_during_drains(RestoreKind::Restore);
    cluster.commit(Command::ReactivateAgent(ReactivateAgent {
        agent: agent(&cluster, 0),
    }));
    assert!(!acts(&mut cluster));
    assert!(
        restore::problems(&cluster.state)
            .iter()
            .all(|it| it.subject != "a")
    );
    release(&mut cluster, DrainRelease::Resume);
    assert_eq!(uses(&cluster).0[0], "used");
}
