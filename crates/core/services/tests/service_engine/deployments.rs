//! Tests of deployments in the service engine: dependencies, launch delays, unreachable instances, and unreadable apps.

use super::*;

#[test]
fn healthy_instances_on_agents_that_are_not_attached_do_not_count() {
    let mut scene = Fixture::new(&["a", "b"]);
    scene.put("web", app(json!({})));
    scene.settle();
    scene.put("web", json!({"cmd": "newer"}));
    scene.run();
    let new = scene.tasks("web")[1].clone();
    scene.report(&new, TaskState::Running, Some(true));
    scene.attached.remove(&new.agent);
    scene.run();
    assert_eq!(scene.tasks("web").len(), 2);
    scene.attached.insert(new.agent.clone());
    scene.run();
    assert_eq!(scene.tasks("web")[0].key, new.key);
}

#[test]
fn apps_start_after_their_dependencies_and_stop_before_them() {
    let mut scene = Fixture::new(&["a"]);
    let groups = json!({"id": "shop", "groups": [
        {"id": "front", "dependencies": ["data"], "apps": [app(json!({"id": "web"}))]},
        {"id": "data", "apps": [app(json!({"id": "db"}))]},
    ]});
    let counts =
        |scene: &Fixture| ["db.data.shop", "web.front.shop"].map(|it| scene.tasks(it).len());
    scene
        .submit(&Request::CreateGroup(id("/"), groups), false)
        .unwrap();
    scene.run();
    assert_eq!(counts(&scene), [1, 0]);
    assert_eq!(
        scene.reason(),
        "waits for /shop/data/db, which comes earlier in its deployment"
    );
    scene.settle();
    assert_eq!(counts(&scene), [1, 1]);

    let deletion = scene
        .submit(&Request::DeleteGroup(id("shop")), false)
        .unwrap();
    scene.run();
    assert_eq!(counts(&scene), [1, 0]);
    let database = scene.tasks("db.data.shop");
    scene
        .submit(&Request::RollBack(deletion.id), false)
        .unwrap();
    scene.settle();
    assert_eq!(
        (counts(&scene), scene.tasks("db.data.shop")),
        ([1, 1], database)
    );
}

#[test]
fn an_app_that_waits_for_its_step_is_kept_running_as_it_was() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("db", app(json!({})));
    let first = scene.put("web", app(json!({"dependencies": ["db"]})));
    scene.settle();
    let both = json!([{"id": "db", "cmd": "newer"}, {"id": "web", "cmd": "newer"}]);
    scene
        .submit(&Request::UpdateApps(both, UpdateMode::Patch), false)
        .unwrap();
    scene.report(&scene.tasks("web")[0], TaskState::Killed, None);
    scene.run();
    let (web, _) = scene.catalog.app(&id("web"), &Unrestricted).unwrap();
    assert_eq!(
        web.instances().map(|it| it.version()).collect::<Vec<_>>(),
        [first.version]
    );
}

#[test]
fn the_delay_grows_to_its_limit_and_ends_with_a_correction() {
    let mut scene = Fixture::new(&["a"]);
    scene.put(
        "web",
        app(json!({"backoffSeconds": 2, "backoffFactor": 3, "maxLaunchDelaySeconds": 10})),
    );
    for (end, delay_ms) in [
        (TaskState::Failed, 2000),
        (TaskState::Finished, 6000),
        (TaskState::Failed, 10_000),
        (TaskState::Failed, 10_000),
    ] {
        scene.pass(1);
        scene.report(&scene.tasks("web")[0], end, None);
        scene.run();
        scene.pass(delay_ms - 1);
        assert!(scene.tasks("web").is_empty());
    }
    assert_eq!(
        scene.reason(),
        "next launch in 1 s, after 4 failed round(s); the last was TASK_FAILED"
    );
    scene.put("web", json!({"cmd": "corrected"}));
    scene.run();
    assert_eq!(scene.tasks("web").len(), 1);
}

#[test]
fn an_unreachable_instance_is_replaced_first_and_given_up_later() {
    let mut scene = Fixture::new(&["a", "b"]);
    scene.put(
        "web",
        app(
            json!({"unreachableStrategy": {"inactiveAfterSeconds": 10, "expungeAfterSeconds": 20}}),
        ),
    );
    scene.settle();
    let agent = scene.tasks("web")[0].agent.clone();
    scene.lose(&agent);
    let lost = TaskState::Unreachable;
    let new = TaskState::Staging;
    for (ms, states) in [(9_999, &[lost][..]), (1, &[lost, new]), (10_000, &[new])] {
        scene.pass(ms);
        let (web, _) = scene.catalog.app(&id("web"), &Unrestricted).unwrap();
        let mut listed: Vec<_> = web.instances().collect();
        listed.sort_by_key(|it| it.task.generation);
        assert_eq!(
            listed.iter().map(|it| it.state()).collect::<Vec<_>>(),
            states
        );
    }
    assert_eq!(scene.tasks("web").len(), 2, "expunging kills nothing");
}

#[test]
fn an_app_whose_document_cannot_be_read_is_left_alone() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", app(json!({})));
    scene.settle();
    let before = scene.tasks("web");
    let key = "services/app/web@1970-01-01T00:00:01.000Z".to_owned();
    let value = Some(r#"{"format":2,"value":null}"#.into());
    scene.commit(Command::WriteDocuments(WriteDocuments {
        writes: vec![DocumentWrite {
            key,
            expected_version: None,
            value,
            principal: None,
        }],
    }));
    scene.put("other", app(json!({})));
    scene.settle();
    assert_eq!(
        (scene.tasks("web"), scene.tasks("other").len()),
        (before, 1)
    );
    assert!(
        scene
            .catalog
            .unreadable()
            .next()
            .unwrap()
            .1
            .contains("format 2")
    );
}

#[test]
fn an_app_that_the_engine_panics_on_is_skipped_until_it_changes() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("bad", app(json!({})));
    scene.put("good", app(json!({})));
    let inputs = RoundInputs {
        catalog: &scene.catalog,
        is_attached: &|_| true,
        authorize: &|_| panic!("a defect"),
        assignments: scene.planner.assignments(),
        region: None,
        default_roles: AcceptedRoles::Any,
        versions_max: 5,
        now: scene.now,
        wall: WallTime(0),
    };
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| scene.engine.round(inputs)))
        .unwrap_err();
    assert_eq!(
        scene.engine.set_culprit_aside(&scene.catalog),
        Some(id("bad"))
    );
    scene.run();
    assert_eq!(["bad", "good"].map(|it| scene.tasks(it).len()), [0, 1]);
    scene.put("bad", json!({"cmd": "corrected"}));
    scene.run();
    assert_eq!(scene.tasks("bad").len(), 1);
}

#[test]
fn instances_that_end_together_are_replaced_after_the_first_delay() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", app(json!({"instances": 30})));
    scene.run();
    for task in scene.tasks("web") {
        scene.report(&task, TaskState::Gone, None);
    }
    scene.run();
    scene.pass(1000);
    assert_eq!(scene.tasks("web").len(), 30);
}

#[test]
fn an_unhealthy_end_is_reported_even_if_it_is_acknowledged_before_the_events_are_made() {
    let mut scene = Fixture::new(&["a1"]);
    scene.put("/web", app(json!({})));
    scene.settle();
    let before = scene.catalog.clone();
    let task = scene.tasks("web").remove(0);
    scene.report(&task, TaskState::Killed, Some(false));
    scene.run();
    assert!(scene.state.task(&task.key).is_none());
    let events = regency_services::events::between(&before, &scene.catalog);
    let kinds: Vec<_> = events.iter().map(|it| it.kind).collect();
    assert!(
        kinds.contains(&"unhealthy_instance_kill_event"),
        "{kinds:?}"
    );
}

#[test]
fn a_failed_check_and_its_kill_are_reported_once_when_the_state_is_ahead_of_the_statuses() {
    use TaskState::{Killed, Killing, Running};
    for latest in [[Running, Killing], [Killing, Killed], [Killed, Killed]] {
        let mut scene = Fixture::new(&["a1"]);
        scene.put("/web", app(json!({})));
        scene.settle();
        let task = scene.tasks("web").remove(0);
        let mut kinds = Vec::new();
        for (state, healthy, latest) in [
            (Running, Some(false), latest[0]),
            (Killing, None, latest[1]),
            (Killed, Some(false), Killed),
        ] {
            let before = scene.catalog.clone();
            let status = TaskStatus {
                healthy,
                ..TaskStatus::default()
            };
            scene.report_ahead(&task, state, &status, latest);
            scene.run();
            let events = regency_services::events::between(&before, &scene.catalog);
            kinds.extend(events.iter().map(|it| it.kind));
        }
        let expected = ["failed_health_check_event", "unhealthy_instance_kill_event"];
        kinds.retain(|kind| expected.contains(kind));
        assert_eq!(kinds, expected, "{latest:?}");
    }
}
