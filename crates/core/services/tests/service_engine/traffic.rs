//! Tests of the instances that get traffic: the serving ones, and the doubtful while they are more.

use regency_endpoints::Snapshot;

use super::partitions::reregister;
use super::*;

/// The positions of the tasks of `web` that are published as serving, the oldest task being 0.
fn in_traffic(cluster: &Fixture) -> Vec<usize> {
    let list = Snapshot::new(1, cluster.catalog.clone(), Vec::new(), false, None).list();
    let restarted = Catalog::from_state(&cluster.state);
    assert_eq!(
        list,
        Snapshot::new(1, restarted, Vec::new(), false, None).list()
    );
    let is_listed = |task: &model::Task| {
        list.endpoints
            .iter()
            .any(|it| it.serving && it.task == task.key.task.as_str())
    };
    let tasks = cluster.tasks("web").into_iter().enumerate();
    tasks
        .filter(|(_, it)| is_listed(it))
        .map(|(n, _)| n)
        .collect()
}

fn one_on_each(hosts: &[&str], mut fields: Value) -> (Fixture, Vec<AgentId>) {
    let mut cluster = Fixture::new(hosts);
    fields["instances"] = hosts.len().into();
    fields["constraints"] = json!([["hostname", "UNIQUE"]]);
    cluster.put("web", app(fields));
    cluster.settle();
    let agents = cluster
        .tasks("web")
        .iter()
        .map(|it| it.agent.clone())
        .collect();
    (cluster, agents)
}

fn disconnect(cluster: &mut Fixture, agent: &AgentId) {
    cluster.attached.remove(agent);
    let agents = vec![(agent.clone(), cluster.now)];
    cluster.commit(Command::SuspectAgents(SuspectAgents { agents }));
}

#[test]
fn instances_out_of_contact_get_traffic_only_while_they_are_more() {
    for lose in [disconnect, Fixture::lose] {
        let (mut cluster, agents) = one_on_each(&["a", "b", "c", "d"], json!({}));
        let expected = [&[1, 2, 3][..], &[2, 3], &[0, 1, 2, 3], &[0, 1, 2, 3]];
        for (agent, expected) in agents.iter().zip(expected) {
            lose(&mut cluster, agent);
            cluster.pass(60_000);
            assert_eq!(in_traffic(&cluster), expected);
        }
        agents[..2]
            .iter()
            .for_each(|it| reregister(&mut cluster, it));
        assert_eq!(in_traffic(&cluster), [0, 1]);
    }
}

#[test]
fn instances_that_were_replaced_long_ago_outnumber_none() {
    let (mut cluster, _) = one_on_each(&["a"], json!({}));
    for (n, host) in ["b", "c", "d"].into_iter().enumerate() {
        cluster.lose(&cluster.tasks("web")[n].agent.clone());
        cluster.pass(60_000);
        assert_eq!(in_traffic(&cluster), [n]);
        cluster.add_host(host);
        cluster.settle();
        assert_eq!(in_traffic(&cluster), [n + 1]);
    }
}

#[test]
fn a_single_instance_is_gone_once_its_successor_was_launched() {
    let (mut cluster, agents) = one_on_each(
        &["a"],
        json!({
            "labels": {"MARATHON_SINGLE_INSTANCE_APP": "true"},
            "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
            "unreachableStrategy": {"inactiveAfterSeconds": 1, "expungeAfterSeconds": 2},
        }),
    );
    cluster.lose(&agents[0]);
    cluster.pass(60_000);
    assert_eq!(in_traffic(&cluster), [0]);
    cluster.add_host("b");
    cluster.run();
    assert_eq!(
        (cluster.tasks("web").len(), in_traffic(&cluster)),
        (2, vec![])
    );
    cluster.report(&cluster.tasks("web")[1], TaskState::Failed, None);
    cluster.run();
    assert_eq!(in_traffic(&cluster), [0; 0]);
}

#[test]
fn an_instance_is_gone_if_its_app_is_removed_or_another_agent_has_its_address() {
    let (mut cluster, agents) = one_on_each(&["a"], json!({}));
    cluster.lose(&agents[0]);
    cluster
        .submit(&Request::DeleteApp(id("web")), true)
        .unwrap();
    assert_eq!(in_traffic(&cluster), [0; 0]);

    let (mut cluster, agents) = one_on_each(&["a"], json!({}));
    let other = cluster.add_host("b");
    cluster.lose(&agents[0]);
    let other = cluster.state.agent(&other).unwrap().clone();
    let address = cluster
        .state
        .agent(&agents[0])
        .unwrap()
        .spec
        .address
        .clone();
    cluster.commit(Command::ReregisterAgent(ReregisterAgent {
        agent: other.id.clone(),
        epoch: other.epoch,
        boot: other.boot,
        spec: model::AgentSpec {
            address,
            ..other.spec.clone()
        },
    }));
    assert_eq!(in_traffic(&cluster), [0; 0]);
}

#[test]
fn a_failed_check_cuts_off_only_an_instance_that_others_can_stand_in_for() {
    for (hosts, suffix, expected) in [
        (&["a"][..], RELAPSE_SUFFIX, &[0][..]),
        (&["a"], "", &[]),
        (&["a", "b"], RELAPSE_SUFFIX, &[1]),
    ] {
        let (mut cluster, _) = one_on_each(hosts, json!({}));
        let status = TaskStatus {
            healthy: Some(false),
            message: Some(format!("Health check failed: status 500{suffix}")),
            ..TaskStatus::default()
        };
        cluster.report_status(&cluster.tasks("web")[0], TaskState::Running, &status);
        assert_eq!(in_traffic(&cluster), expected);
    }
}

#[test]
fn an_upgrade_spares_the_doubtful_instances_that_carry_the_traffic() {
    let (mut cluster, _) = one_on_each(&["a"], json!({}));
    let status = TaskStatus {
        healthy: Some(false),
        message: Some(RELAPSE_SUFFIX.to_owned()),
        ..TaskStatus::default()
    };
    cluster.report_status(&cluster.tasks("web")[0], TaskState::Running, &status);
    cluster.put("web", json!({"cmd": "newer", "constraints": []}));
    cluster.pass(60_000);
    assert_eq!(
        (cluster.tasks("web").len(), in_traffic(&cluster)),
        (2, vec![0])
    );
}
