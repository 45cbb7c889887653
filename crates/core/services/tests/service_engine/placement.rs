//! Tests of placement in the service engine: constraints, the launch queue, and persistent volumes.

use regency_services::request::{KillMode, TaskSelection};

use super::*;

fn racks(scene: &Fixture) -> String {
    let mut racks: Vec<_> = scene
        .tasks("web")
        .iter()
        .map(|it| &scene.state.agent(&it.agent).unwrap().spec.hostname[..1])
        .collect();
    racks.sort_unstable();
    racks.concat()
}

#[test]
fn groups_stay_even_when_scaling_up_and_down() {
    let mut scene = Fixture::new(&["a1", "a2", "a3", "b1"]);
    scene.put(
        "web",
        app(json!({"instances": 6, "constraints": [["rack", "GROUP_BY", 2]]})),
    );
    scene.settle();
    assert_eq!(racks(&scene), "aaabbb");
    // Now the youngest are all in one rack.
    scene
        .submit(
            &Request::Kill(
                TaskSelection::OfApp(id("web"), Some("b1".into())),
                KillMode::Replace,
            ),
            false,
        )
        .unwrap();
    scene.settle();
    scene.put("web", json!({"instances": 2}));
    scene.settle();
    assert_eq!(racks(&scene), "ab");
}

#[test]
fn only_repeated_failures_before_the_command_send_an_instance_to_a_fuller_agent() {
    use regency_wire::v1::{TaskStatus, task_status::Reason};
    let before_command = Some(Reason::ContainerLaunchFailed.into());
    for (reason, n_failures, expected) in [
        (before_command, 2, "bb"),
        (before_command, 1, "ab"),
        (None, 2, "ab"),
    ] {
        let mut scene = Fixture::new(&["a", "b"]);
        scene.put("web", app(json!({"instances": 2})));
        for _ in 0..n_failures {
            scene.run();
            let mut tasks = scene.tasks("web").into_iter();
            let task = tasks
                .find(|it| scene.state.agent(&it.agent).unwrap().spec.hostname == "a")
                .unwrap();
            let status = TaskStatus {
                reason,
                ..TaskStatus::default()
            };
            scene.report_status(&task, TaskState::Failed, &status);
            scene.run();
            scene.pass(5_000);
        }
        scene.settle();
        assert_eq!(racks(&scene), expected);
    }
}

#[test]
fn unique_hosts_do_not_stop_an_upgrade_and_an_idle_engine_wants_no_offers() {
    let mut scene = Fixture::new(&["a", "b"]);
    for cmd in ["first", "second"] {
        scene.put(
            "web",
            app(json!({"cmd": cmd, "instances": 2, "constraints": [["hostname", "UNIQUE"]]})),
        );
        scene.settle();
        assert_eq!(
            (racks(&scene), scene.is_deploying()),
            ("ab".to_owned(), false)
        );
    }
    let framework = framework::SERVICES.current(&scene.state).unwrap();
    assert!(framework.offers.is_empty() && framework.suppressed == framework.spec.roles);
}

#[test]
fn the_queue_names_the_faults_of_unfit_agents() {
    let mut scene = Fixture::new(&["a"]);
    let agent = scene.state.agents().next().unwrap().clone();
    let mut spec = agent.spec.clone();
    spec.set_faults(&["no-processes".to_owned()]);
    scene.commit(Command::ReregisterAgent(regency_state::ReregisterAgent {
        agent: agent.id.clone(),
        epoch: agent.epoch,
        boot: agent.boot,
        spec,
    }));
    scene.put("web", app(json!({})));
    scene.settle();
    let reason = scene.reason().to_string();
    assert!(
        reason.contains("1 agent is unfit: no-processes"),
        "{reason}"
    );
}

#[test]
fn the_queue_names_the_nearest_miss() {
    for (fields, reason) in [
        (
            json!({"instances": 4, "mem": 0, "ports": [8080], "requirePorts": true}),
            "3 agents have the cpus, none has port 8080 free",
        ),
        (
            json!({"instances": 4, "mem": 600}),
            "3 agents have the cpus, none has 600 mem free; the nearest is a1 with 400",
        ),
        (
            json!({"cpus": 5, "constraints": [["rack", "IS", "b"]]}),
            "1 agent is eligible, none has 5 cpus free; the nearest is b1 with 4",
        ),
        (
            json!({"instances": 3, "constraints": [["rack", "IS", "a"], ["hostname", "UNIQUE"]]}),
            "2 agents satisfy rack:IS:a, none satisfies hostname:UNIQUE",
        ),
        (
            json!({"ports": [80], "requirePorts": true}),
            "none has port 80 in its port ranges; a1 has [8000-8099]",
        ),
        (json!({"ports": vec![0; 101]}), "none has enough ports free"),
        (
            json!({"role": "edge", "acceptedResourceRoles": ["edge"]}),
            "no agent has resources that the role 'edge'",
        ),
        (
            json!({"container": {"docker": {"image": "web"}}}),
            "--containerizers=docker,mesos",
        ),
    ] {
        let mut scene = Fixture::new(&["a1", "a2", "b1"]);
        scene.put("web", app(fields));
        scene.settle();
        assert!(
            scene.reason().as_str().unwrap().contains(reason),
            "{}",
            scene.reason()
        );
    }
}

#[test]
fn the_volume_of_an_instance_that_was_scaled_away_is_listed_and_can_be_wiped() {
    let mut scene = Fixture::new(&["a"]);
    let container = json!({"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 30}}]});
    scene.put(
        "db",
        app(json!({"role": "db", "container": container, "instances": 2})),
    );
    scene.settle();
    scene.put("db", json!({"instances": 1}));
    let listed = |scene: &mut Fixture| -> Vec<Value> {
        scene.settle();
        let (db, _) = scene.catalog.app(&id("db"), &Unrestricted).unwrap();
        regency_services::view::task::app_tasks(db).collect()
    };
    let [running, idle] = <[Value; 2]>::try_from(listed(&mut scene)).unwrap();
    assert_eq!(idle["state"], "TASK_FINISHED");
    let wipe = Request::Kill(
        TaskSelection::Listed(json!({"ids": [idle["id"]]})),
        KillMode::Wipe,
    );
    scene.submit(&wipe, false).unwrap();
    assert_eq!(listed(&mut scene), [running]);
}

#[test]
fn after_scaling_down_the_instance_returns_to_its_own_volume() {
    for kill_selection in ["YOUNGEST_FIRST", "OLDEST_FIRST"] {
        let mut scene = Fixture::new(&["a", "b"]);
        let container = json!({"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 30}}]});
        scene.put("db", app(json!({"role": "db", "container": container, "instances": 2, "killSelection": kill_selection})));
        scene.settle();
        scene.put("db", json!({"instances": 1}));
        scene.run();
        // It crashes while the other is still being killed.
        let kept = scene.tasks("db").remove(0);
        let other = scene
            .state
            .tasks()
            .find(|it| it.kill.is_some())
            .unwrap()
            .clone();
        scene.report(&other, TaskState::Killing, None);
        scene.report(&kept, TaskState::Failed, None);
        scene.run();
        scene.pass(2_000);
        scene.settle();
        assert_eq!(scene.tasks("db")[0].agent, kept.agent);
        for change in [
            json!({"mem": 11}),
            json!({"mem": 12}),
            json!({"instances": 0}),
            json!({"instances": 1}),
            json!({}),
        ] {
            scene.settle();
            assert!(
                scene.tasks("db").iter().all(|it| it.agent == kept.agent),
                "before {change}"
            );
            scene.put("db", change);
            scene.catalog = Catalog::from_state(&scene.state);
        }
        assert_eq!(scene.tasks("db").len(), 1);
    }
}

#[test]
fn volumes_outlive_tasks_until_they_are_wiped_or_their_app_is_deleted() {
    let mut scene = Fixture::new(&["a", "b"]);
    let volumes = |scene: &mut Fixture| {
        scene.settle();
        scene
            .state
            .agents()
            .map(|it| &it.checkpointed)
            .sum::<regency_resources::Resources>()
    };
    let container = json!({"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 30}}]});
    scene.put("db", app(json!({"role": "db", "container": container})));
    let first = volumes(&mut scene);
    for change in [json!({"cmd": "newer", "mem": 20}), json!({"instances": 0})] {
        scene.put("db", change);
        assert_eq!(
            (volumes(&mut scene), scene.is_deploying()),
            (first.clone(), false)
        );
    }
    let home = scene.attached.pop_first().unwrap();
    scene.put("db", json!({"instances": 1}));
    scene.settle();
    assert_eq!(
        scene.reason(),
        "its persistent volumes are on a, which is not available"
    );
    scene.commit(Command::DeactivateAgent(DeactivateAgent {
        agent: home.clone(),
    }));
    scene.attached.insert(home.clone());
    scene.settle();
    assert_eq!(
        scene.reason(),
        "its persistent volumes are on a, which is drained or deactivated; see 'regency agents list'"
    );
    scene.commit(Command::ReactivateAgent(ReactivateAgent { agent: home }));
    scene.settle();
    assert_eq!(scene.tasks("db")[0].resources.persistent_volumes(), first);

    scene
        .submit(
            &Request::Kill(TaskSelection::OfApp(id("db"), None), KillMode::Wipe),
            false,
        )
        .unwrap();
    let second = volumes(&mut scene);
    assert!(second.single().is_some() && second != first, "{second}");
    scene.submit(&Request::DeleteApp(id("db")), false).unwrap();
    assert!(volumes(&mut scene).is_empty());
}

#[test]
fn a_full_agent_does_not_stall_an_app_that_is_grouped_by_host() {
    let mut cluster = Fixture::new(&["a", "b", "c"]);
    cluster.put(
        "filler",
        app(json!({"cpus": 3, "constraints": [["hostname", "IS", "c"]]})),
    );
    cluster.settle();
    cluster.put(
        "web",
        app(json!({"instances": 7, "cpus": 1, "constraints": [["hostname", "GROUP_BY"]]})),
    );
    cluster.settle();
    assert_eq!(racks(&cluster), "aaabbbc");
}

#[test]
fn an_app_that_is_grouped_by_host_waits_for_the_offer_of_an_agent_with_room() {
    let mut cluster = Fixture::new(&["a", "b"]);
    cluster.put(
        "web",
        app(json!({"instances": 2, "constraints": [["hostname", "GROUP_BY"]]})),
    );
    cluster.settle();
    cluster.withheld.extend(cluster.attached.last().cloned());
    cluster.put("web", json!({"instances": 6}));
    cluster.settle();
    assert_eq!(racks(&cluster), "aab");
    cluster.withheld.clear();
    cluster.pass(5_000);
    assert_eq!(racks(&cluster), "aaabbb");
}

#[test]
fn instances_in_groups_keep_all_their_room_through_a_back_off() {
    let mut cluster = Fixture::new(&["a1", "b1"]);
    let fields = json!({"instances": 4, "cpus": 1, "backoffSeconds": 50, "constraints": [["rack", "GROUP_BY", 2]]});
    cluster.put("web", app(fields));
    cluster.settle();
    for task in cluster.tasks("web") {
        cluster.report(&task, TaskState::Failed, None);
    }
    (0..6).for_each(|_| cluster.pass(5_000));
    let claim = cluster.state.claim("app /web").unwrap();
    assert_eq!(claim.charged().get("cpus").to_string(), "4");
}

#[test]
fn group_by_without_a_number_uses_a_further_rack_before_a_further_host() {
    let mut cluster = Fixture::new(&["a1", "a2", "b1"]);
    cluster.put(
        "web",
        app(json!({"instances": 2, "constraints": [["rack", "GROUP_BY"]]})),
    );
    cluster.settle();
    assert_eq!(racks(&cluster), "ab");
}
