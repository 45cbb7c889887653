//! Scripted tests of apps with `everyAgent`.

use regency_services::problems;

use super::*;

fn exporter() -> Value {
    app(
        json!({"everyAgent": true, "cpus": 1, "requirePorts": true, "portDefinitions": [{"port": 8000}]}),
    )
}

#[test]
fn it_goes_first_on_a_new_agent() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("exporter", exporter());
    cluster.settle();
    cluster.put("batch", app(json!({"cpus": 1, "instances": 20})));
    cluster.settle();
    cluster.add_host("b");
    cluster.settle();
    assert_eq!(
        ["exporter", "batch"].map(|name| cluster.tasks(name).len()),
        [2, 6]
    );
}

#[test]
fn an_agent_without_room_is_a_problem_and_holds_no_deployment() {
    let mut cluster = Fixture::new(&["a", "b"]);
    cluster.put(
        "large",
        app(json!({"cpus": 4, "constraints": [["hostname", "IS", "b"]]})),
    );
    cluster.settle();
    for body in [exporter(), json!({"cmd": "new"})] {
        cluster.put("exporter", body);
        cluster.settle();
        assert!(!cluster.is_deploying());
        let problems = problems::list(&cluster.catalog, &Unrestricted, cluster.now);
        assert!(
            problems[0].message.contains("1 of 2 agents, such as b"),
            "{problems:?}"
        );
    }
}

#[test]
fn an_instance_on_a_drained_agent_hides_no_missing_one() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("exporter", exporter());
    cluster.put("web", app(json!({"cpus": 1})));
    cluster.settle();
    let drained = cluster.tasks("exporter")[0].agent.clone();
    evacuation::evacuate(
        &mut cluster,
        &drained,
        Some(regency_state::model::Evacuation::Drain),
    );
    cluster.add_host("b");
    cluster.attached.retain(|it| *it == drained);
    cluster.settle();
    let problems = problems::list(&cluster.catalog, &Unrestricted, cluster.now);
    let mut messages = problems.iter().map(|it| &it.message);
    assert!(
        messages.any(|it| it.contains("/exporter serves with 0 of 1")),
        "{problems:?}"
    );
}

#[test]
fn it_is_upgraded_in_place_a_quarter_at_a_time() {
    let mut cluster = Fixture::new(&["a", "b", "c", "d", "e", "f", "g", "h"]);
    cluster.put("exporter", exporter());
    cluster.settle();
    assert!(cluster.put("exporter", exporter()).changes.is_empty());
    let old = cluster.tasks("exporter");
    cluster.put("exporter", json!({"cmd": "new"}));
    cluster.run();
    while let Some(task) = old.iter().find(|it| {
        cluster
            .state
            .task(&it.key)
            .is_some_and(|it| it.kill.is_some())
    }) {
        cluster.report(task, TaskState::Killed, None);
        cluster.run();
    }
    let counts = |cluster: &Fixture| cluster.catalog.service(&id("exporter")).unwrap().counts();
    assert_eq!((counts(&cluster).serving, counts(&cluster).staged), (6, 2));
    cluster.settle();
    assert_eq!(counts(&cluster).up_to_date, 8);
}

#[test]
fn an_agent_that_returns_with_its_instance_has_no_second_room_kept() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("exporter", app(json!({"everyAgent": true, "cpus": 1})));
    cluster.put("db", volumes::database(json!({"cpus": 3})));
    cluster.settle();
    let agent = cluster.tasks("db")[0].agent.clone();
    cluster.put("db", json!({"instances": 0}));
    cluster.settle();
    cluster.lose(&agent);
    cluster.put("db", json!({"instances": 1}));
    cluster.put("batch", app(json!({"cpus": 1})));
    cluster.settle();
    partitions::reregister(&mut cluster, &agent);
    cluster.settle();
    assert_eq!(
        ["db", "batch"].map(|name| cluster.tasks(name).len()),
        [1, 0]
    );
}

#[test]
fn the_loss_of_its_last_agent_is_an_outage() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("exporter", exporter());
    cluster.settle();
    cluster.lose(&cluster.tasks("exporter")[0].agent.clone());
    cluster.pass(3_600_000);
    let problems = problems::list(&cluster.catalog, &Unrestricted, cluster.now);
    assert_eq!(problems[0].runbook, "service-down");
}
