//! Tests of requests to the service engine: idempotency, groups, locks, rollbacks, and the limits and format of the
//! store.

use super::*;

#[test]
fn a_request_is_a_repetition_only_by_its_key_or_id_or_at_the_next_leader() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", app(json!({})));
    let restart = |scene: &mut Fixture, idempotency_key, request_id| {
        let cx = Context {
            idempotency_key,
            request_id,
            ..context(scene.now, WallTime(scene.now.0))
        };
        scene
            .submit_with(&Request::RestartApp(id("web")), cx)
            .unwrap()
            .id
    };
    for (first, second, is_repetition) in [
        ((None, None), (None, None), false),
        ((None, Some("a")), (None, Some("b")), false),
        ((None, Some("c")), (None, Some("c")), true),
        ((Some("k"), Some("d")), (Some("k"), Some("e")), true),
        ((Some("l"), None), (Some("m"), None), false),
    ] {
        let ids = [first, second].map(|(key, id)| restart(&mut scene, key, id));
        assert_eq!(ids[0] == ids[1], is_repetition, "{first:?} {second:?}");
    }
    let unanswered = restart(&mut scene, None, Some("f"));
    scene.begin_term();
    scene.now += DurationMs(60_000);
    assert_eq!(restart(&mut scene, None, Some("g")), unanswered);
    scene.now += DurationMs(1);
    assert_ne!(restart(&mut scene, None, Some("h")), unanswered);
}

#[test]
fn a_key_identifies_its_request_until_the_app_changes_or_a_minute_has_passed() {
    let mut scene = Fixture::new(&["a"]);
    let submit = |scene: &mut Fixture, request: &Request| {
        let cx = Context {
            idempotency_key: Some("k"),
            ..context(scene.now, WallTime(scene.now.0))
        };
        scene.submit_with(request, cx)
    };
    let create = Request::CreateApp(app(json!({"id": "web"})));
    let first = submit(&mut scene, &create).unwrap();
    scene.put("other", app(json!({})));
    scene.settle();
    scene.pass(60_000);
    assert_eq!(submit(&mut scene, &create).unwrap().id, first.id);
    scene.pass(1);
    assert_eq!(submit(&mut scene, &create).unwrap_err().status(), 409);
    for instances in [1, 3, 1, 3] {
        let scale = Request::UpdateApp(
            id("web"),
            json!({"instances": instances}),
            UpdateMode::Patch,
        );
        submit(&mut scene, &scale).unwrap();
        scene.settle();
        assert_eq!(scene.tasks("web").len(), instances);
    }
}

#[test]
fn an_app_that_was_deleted_and_forgotten_is_created_again() {
    let mut scene = Fixture::new(&[]);
    let create = |n: u32| Request::CreateApp(app(json!({"id": n.to_string(), "instances": 0})));
    // One more than are remembered.
    for n in 0..=100 {
        scene.submit(&create(n), false).unwrap();
        scene.run();
        scene
            .submit(&Request::DeleteApp(id(&n.to_string())), true)
            .unwrap();
        scene.run();
    }
    scene.submit(&create(0), false).unwrap();
    assert!(scene.catalog.app(&id("0"), &Unrestricted).is_ok());
}

#[test]
fn the_largest_deployment_can_be_rolled_back() {
    let mut scene = Fixture::new(&[]);
    let apps = |n: u32| {
        let apps = (0..n).map(|n| json!({"id": n.to_string(), "cmd": "a", "ports": []}));
        Request::UpdateApps(apps.collect(), UpdateMode::Replace)
    };
    assert_eq!(scene.submit(&apps(5_001), false).unwrap_err().status(), 422);
    let largest = scene.submit(&apps(5_000), false).unwrap();
    scene.submit(&Request::RollBack(largest.id), false).unwrap();
}

#[test]
fn too_many_new_apps_are_refused_before_any_is_read() {
    let mut scene = Fixture::new(&[]);
    let unreadable = (0..5_001).map(|n| json!({"id": n.to_string(), "cpus": "many"}));
    let apps: Value = unreadable.collect();
    for request in [
        Request::UpdateGroup(id("fleet"), json!({"apps": apps})),
        Request::UpdateApps(apps, UpdateMode::Replace),
    ] {
        let refusal = scene.submit(&request, false).unwrap_err().body();
        assert!(
            refusal.to_string().contains("split the request"),
            "{refusal}"
        );
    }
}

#[test]
fn a_large_group_is_one_write_and_returns_whole_after_its_apps_were_deleted() {
    let mut scene = Fixture::new(&[]);
    let apps: Value = (0..300)
        .map(|n| app(json!({"id": n.to_string(), "instances": 0})))
        .collect();
    let put = |body| Request::UpdateGroup(id("fleet"), body);
    let small = Context {
        entry_bytes_max: 100_000,
        ..context(scene.now, WallTime(0))
    };
    let refusal = scene
        .submit_with(&put(json!({"apps": apps})), small)
        .unwrap_err();
    assert!(refusal.body().to_string().contains("--max-proposal-bytes"));
    let first = scene.submit(&put(json!({"apps": apps})), false).unwrap();
    for (body, n_apps) in [
        (json!({"apps": []}), 0),
        (json!({"version": first.version}), 300),
    ] {
        scene.run();
        scene.pass(61_000);
        scene.submit(&put(body), false).unwrap();
        assert_eq!(scene.catalog.apps(&Unrestricted).count(), n_apps);
    }
    scene
        .submit(&Request::DeleteGroup(id("fleet")), true)
        .unwrap();
    scene
        .submit(&put(json!({"version": first.version})), true)
        .unwrap();
    assert_eq!(scene.catalog.apps(&Unrestricted).count(), 300);
}

#[test]
fn a_group_that_enforces_its_role_gives_it_to_later_apps_too() {
    let mut scene = Fixture::new(&[]);
    let body = json!({"enforceRole": true, "apps": [app(json!({"id": "first"}))]});
    scene
        .submit(&Request::UpdateGroup(id("dev"), body), false)
        .unwrap();
    scene.put("dev/team/later", app(json!({})));
    let roles: Vec<_> = scene
        .catalog
        .apps(&Unrestricted)
        .map(|(_, it)| &it.app.role)
        .collect();
    assert_eq!(roles, ["dev", "dev"]);
    let other = Request::CreateApp(app(json!({"id": "dev/other", "role": "prod"})));
    assert_eq!(
        scene.submit(&other, false).unwrap_err().body()["details"][0]["path"],
        "/role"
    );
}

#[test]
fn a_lock_covers_the_apps_of_a_deployment_and_ends_with_it() {
    let mut scene = Fixture::new(&[]);
    let stuck = scene.put("web", app(json!({})));
    let restart = Request::RestartApp(id("web"));
    assert_eq!(
        scene.submit(&restart, false),
        Err(Error::Locked(vec![stuck.id.clone()]))
    );
    scene
        .submit(&Request::CreateApp(app(json!({"id": "web-2"}))), false)
        .unwrap();
    scene.submit(&Request::Cancel(stuck.id), false).unwrap();
    scene.submit(&restart, false).unwrap();
}

#[test]
fn a_group_is_made_to_match_its_file_and_can_be_rolled_back() {
    let mut scene = Fixture::new(&["a"]);
    let mut apply = |body: Value| {
        let deployment = scene
            .submit(&Request::UpdateGroup(id("shop"), body), false)
            .unwrap();
        scene.settle();
        scene.pass(61_000);
        let changes: Vec<_> = deployment
            .changes
            .iter()
            .map(|it| format!("{:?} {}", it.action, it.app))
            .collect();
        (changes.join(", "), deployment.version)
    };
    let file = |names: [&str; 2]| json!({"apps": names.map(|id| app(json!({"id": id})))});
    let (_, first) = apply(file(["a", "b"]));
    assert_eq!(apply(file(["a", "b"])).0, "");
    assert_eq!(apply(file(["a", "c"])).0, "Stop /shop/b, Start /shop/c");
    assert_eq!(
        apply(json!({"version": first})).0,
        "Stop /shop/c, Start /shop/b"
    );
}

#[test]
fn relative_dependencies_mean_what_they_do_in_marathon() {
    let n_steps = |request: Request| Fixture::new(&[]).submit(&request, false).unwrap().n_steps();
    for path in ["/shop/data", "../data", "x/../../data", "data"] {
        let body = json!({"groups": [
            {"id": "front", "dependencies": [path], "apps": [app(json!({"id": "web"}))]},
            {"id": "data", "apps": [app(json!({"id": "db"}))]},
        ]});
        assert_eq!(n_steps(Request::UpdateGroup(id("shop"), body)), 2, "{path}");
    }
    for path in ["/shop/db", "shop/db", "../shop/db"] {
        let body = json!([
            app(json!({"id": "shop/web", "dependencies": [path]})),
            app(json!({"id": "shop/db"})),
        ]);
        assert_eq!(
            n_steps(Request::UpdateApps(body, UpdateMode::Replace)),
            2,
            "{path}"
        );
    }
}

#[test]
fn a_factor_that_overflows_the_instances_is_refused() {
    let mut scene = Fixture::new(&[]);
    scene.put("shop/web", app(json!({})));
    let scale = Request::UpdateGroup(id("shop"), json!({"scaleBy": 1e10}));
    assert_eq!(scene.submit(&scale, true).unwrap_err().status(), 422);
}

#[test]
fn old_versions_and_deleted_apps_are_forgotten() {
    let mut scene = Fixture::new(&[]);
    for n in 0..120 {
        scene.put("web", app(json!({"instances": 0, "mem": n})));
        scene.put(&n.to_string(), app(json!({})));
        scene
            .submit(&Request::DeleteApp(id(&n.to_string())), true)
            .unwrap();
        scene.pass(61_000);
    }
    scene.pass(61_000);
    // The head, five versions, and definition and deletion of a hundred apps.
    assert_eq!(scene.state.n_documents(), 1 + 5 + 200);
    assert_eq!(
        Catalog::from_state(&scene.state)
            .apps(&Unrestricted)
            .count(),
        1
    );
}

/// Later releases must read these as this one does.
#[test]
fn documents_of_format_1_are_read() {
    let mut scene = Fixture::new(&["a"]);
    let documents: serde_json::Map<String, Value> =
        serde_json::from_str(include_str!("format-1.json")).unwrap();
    let writes = documents.into_iter().map(|(key, value)| DocumentWrite {
        key,
        expected_version: None,
        value: Some(value.to_string().into()),
        principal: None,
    });
    scene.commit(Command::WriteDocuments(WriteDocuments {
        writes: writes.collect(),
    }));
    assert_eq!(scene.catalog.unreadable().next(), None);
    assert!(scene.is_deploying());
    scene.settle();
    scene.pass(5_000);
    assert_eq!(
        (scene.tasks("web.shop").len(), scene.is_deploying()),
        (2, false)
    );
}
