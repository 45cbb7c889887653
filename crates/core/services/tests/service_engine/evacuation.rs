//! Scripted tests of gentle drains and of maintenance windows.

use regency_leader_core::maintenance::{drained_commands, evacuation_commands};
use regency_state::StartMaintenance;
use regency_state::model::{Evacuation, MachineId, MaintenanceWindow, Unavailability};

use super::*;

/// Two agents, with all instances of `web` on the first. Returns that one.
fn crowded(fields: Value) -> (Fixture, AgentId) {
    let mut cluster = Fixture::new(&["a", "b"]);
    let other = cluster.attached.pop_last().unwrap();
    cluster.put("web", app(fields));
    cluster.settle();
    cluster.attached.insert(other);
    let agent = cluster.attached.first().unwrap().clone();
    (cluster, agent)
}

pub(super) fn evacuate(cluster: &mut Fixture, agent: &AgentId, evacuation: Option<Evacuation>) {
    cluster.commit(Command::SetEvacuation(SetEvacuation {
        agent: agent.clone(),
        evacuation,
    }));
}

fn n_on(cluster: &Fixture, agent: &AgentId) -> usize {
    cluster
        .tasks("web")
        .iter()
        .filter(|it| it.agent == *agent)
        .count()
}

#[test]
fn instances_move_one_by_one_and_each_only_after_its_replacement_serves() {
    let (mut cluster, agent) =
        crowded(json!({"instances": 3, "upgradeStrategy": {"minimumHealthCapacity": 0}}));
    evacuate(&mut cluster, &agent, Some(Evacuation::Decommission));
    for n_left in [3, 2, 1] {
        cluster.pass(60_000);
        assert_eq!(
            (n_on(&cluster, &agent), cluster.tasks("web").len()),
            (n_left, 4)
        );
        assert_eq!(drained_commands(&cluster.state, cluster.state.now()), []);
        cluster.report(&cluster.tasks("web")[3], TaskState::Running, Some(true));
    }
    cluster.settle();
    drained_commands(&cluster.state, cluster.state.now())
        .into_iter()
        .for_each(|it| cluster.commit(it));
    assert!(cluster.state.is_gone(&agent));
    assert_eq!(cluster.tasks("web").len(), 3);
}

#[test]
fn a_single_instance_stops_first_but_only_when_there_is_room_for_it() {
    let (mut cluster, agent) = crowded(json!({"labels": {"MARATHON_SINGLE_INSTANCE_APP": "true"}}));
    let other = cluster.attached.pop_last().unwrap();
    evacuate(&mut cluster, &agent, Some(Evacuation::Drain));
    cluster.settle();
    assert_eq!(n_on(&cluster, &agent), 1);
    cluster.attached.insert(other.clone());
    cluster.run();
    assert_eq!(
        (cluster.tasks("web").len(), cluster.state.tasks().count()),
        (0, 1)
    );
    cluster.settle();
    assert_eq!(n_on(&cluster, &other), 1);
}

/// A window of 100 s.
fn maintenance_of_first_host(start_ns: i64) -> Command {
    let window = MaintenanceWindow {
        machines: vec![MachineId {
            hostname: Some("a".to_owned()),
            ip: None,
        }],
        unavailability: Unavailability {
            start_ns,
            duration_ns: Some(100_000_000_000),
        },
    };
    Command::UpdateMaintenance(UpdateMaintenance {
        windows: vec![window],
    })
}

#[test]
fn a_maintenance_window_empties_its_agent_shortly_before_and_frees_it_afterwards() {
    let (mut cluster, agent) = crowded(json!({"instances": 2}));
    cluster.commit(maintenance_of_first_host(1_000_000_000_000));
    for (seconds, instances, n_there) in [(399, 2, 2), (400, 2, 0), (1099, 3, 0), (1100, 4, 1)] {
        for command in evacuation_commands(
            &cluster.state,
            WallTime(seconds * 1000),
            Some(DurationMs::from_secs(600)),
        ) {
            cluster.commit(command);
        }
        cluster.put("web", json!({"instances": instances}));
        cluster.settle();
        assert_eq!(
            (n_on(&cluster, &agent), cluster.tasks("web").len()),
            (n_there, instances),
            "at {seconds} s"
        );
        assert!(
            cluster.state.agent(&agent).unwrap().is_active(),
            "other frameworks get its offers"
        );
    }
}

#[test]
fn late_commands_of_a_scale_in_do_not_undo_an_operators_deactivation() {
    let (mut cluster, agent) = crowded(json!({"instances": 0}));
    evacuate(&mut cluster, &agent, Some(Evacuation::ScaleIn));
    cluster.commit(Command::DeactivateAgent(DeactivateAgent {
        agent: agent.clone(),
    }));
    let before = cluster.state.agent(&agent).cloned();
    for late in [None, Some(Evacuation::ScaleIn)] {
        evacuate(&mut cluster, &agent, late);
    }
    let command = Command::AgentDrained(AgentDrained {
        agent: agent.clone(),
    });
    assert!(
        cluster
            .state
            .apply(&Proposal {
                proposed_at: cluster.now,
                wall: WallTime(0),
                command
            })
            .verdict
            .is_err()
    );
    assert_eq!(cluster.state.agent(&agent), before.as_ref());
}

#[test]
fn an_agent_that_should_be_empty_is_listed_until_it_is() {
    for evacuation in [
        Evacuation::Drain,
        Evacuation::ScaleIn,
        Evacuation::Maintenance,
    ] {
        let (mut cluster, agent) = crowded(json!({}));
        let problems = |it: &Fixture| {
            regency_services::problems::unfinished_drains(&it.catalog, &it.state, &Unrestricted)
        };
        evacuate(&mut cluster, &agent, Some(evacuation));
        if evacuation == Evacuation::Maintenance {
            assert!(problems(&cluster).is_empty(), "no window has begun");
            cluster.commit(maintenance_of_first_host(0));
        }
        assert!(problems(&cluster)[0].message.contains("1 of /web"));
        cluster.settle();
        assert!(problems(&cluster).is_empty());
    }
}

#[test]
fn a_move_that_waits_for_an_unhealthy_instance_is_a_problem() {
    let (mut cluster, agent) = crowded(json!({}));
    evacuate(&mut cluster, &agent, Some(Evacuation::Maintenance));
    cluster.run();
    cluster.report(&cluster.tasks("web")[1], TaskState::Running, Some(false));
    assert_eq!(
        super::volumes::problem_kinds(&cluster),
        ["service-degraded"]
    );
}

/// Drains both agents of an app that has one instance in each rack, and returns how many are left on each.
fn drain_two_racks(spare_host: &str, over_capacity: u32) -> Vec<usize> {
    let mut cluster = Fixture::new(&["a1", "b1", spare_host]);
    let spare = cluster.attached.pop_last().unwrap();
    let strategy = json!({"minimumHealthCapacity": 0.5, "maximumOverCapacity": over_capacity});
    cluster.put("web", app(json!({"instances": 2, "constraints": [["rack", "UNIQUE"]], "upgradeStrategy": strategy})));
    cluster.settle();
    let drained = cluster.attached.clone();
    cluster.attached.insert(spare);
    for agent in &drained {
        evacuate(&mut cluster, agent, Some(Evacuation::Drain));
    }
    cluster.settle();
    drained.iter().map(|it| n_on(&cluster, it)).collect()
}

#[test]
fn a_replacement_stops_the_moving_instance_of_its_own_rack() {
    assert_eq!(drain_two_racks("a2", 1), [0, 1]);
    assert_eq!(drain_two_racks("b2", 1), [1, 0]);
}

#[test]
fn an_instance_that_stops_first_does_not_move_into_the_rack_of_another() {
    assert_eq!(drain_two_racks("a2", 0)[1], 1);
    assert_eq!(drain_two_racks("b2", 0)[0], 1);
}

#[test]
fn after_the_start_of_maintenance_a_successor_waits_for_the_reported_end() {
    let (mut cluster, agent) = crowded(json!({"labels": {"MARATHON_SINGLE_INSTANCE_APP": "true"}}));
    let old = cluster.tasks("web").remove(0);
    let machines = vec![MachineId {
        hostname: Some("a".to_owned()),
        ip: None,
    }];
    let window = MaintenanceWindow {
        machines: machines.clone(),
        unavailability: Unavailability {
            start_ns: i64::MAX,
            duration_ns: None,
        },
    };
    cluster.commit(Command::UpdateMaintenance(UpdateMaintenance {
        windows: vec![window],
    }));
    cluster.commit(Command::StartMaintenance(StartMaintenance { machines }));
    let take_down = |cluster: &Fixture| drained_commands(&cluster.state, cluster.now);
    cluster.pass(3_600_000);
    assert_eq!(
        (cluster.state.tasks().count(), take_down(&cluster)),
        (1, vec![])
    );

    cluster.report(&old, TaskState::Killed, None);
    take_down(&cluster)
        .into_iter()
        .for_each(|it| cluster.commit(it));
    assert!(!cluster.state.agent(&agent).unwrap().is_registered());
    cluster.attached.remove(&agent);
    cluster.pass(5_000);
    assert_eq!((cluster.tasks("web").len(), n_on(&cluster, &agent)), (1, 0));
}
