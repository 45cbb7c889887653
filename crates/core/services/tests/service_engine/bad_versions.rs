//! Tests of the service engine with failing app versions, crash loops, and single-instance apps.

use regency_services::Status;
use regency_services::request::{KillMode, TaskSelection};

use super::*;

fn unchecked(instances: u32) -> Value {
    app(json!({"instances": instances, "healthChecks": []}))
}

fn status(scene: &Fixture) -> Status {
    let (web, _) = scene.catalog.app(&id("web"), &Unrestricted).unwrap();
    web.status(WallTime(scene.now.0))
}

#[test]
fn an_instance_without_checks_serves_after_five_seconds() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", unchecked(1));
    scene.settle();
    scene.pass(4_999);
    assert!(scene.is_deploying());
    scene.pass(1);
    assert_eq!(
        (scene.is_deploying(), status(&scene)),
        (false, Status::Running)
    );
}

#[test]
fn a_label_sets_the_uptime_after_which_an_instance_serves_with_or_without_checks() {
    for first in [unchecked(1), app(json!({}))] {
        let mut scene = Fixture::new(&["a"]);
        scene.put("web", first);
        scene.settle();
        scene.pass(5_000);
        scene.put(
            "web",
            json!({"labels": {"REGENCY_MIN_UPTIME_SECONDS": "60"}}),
        );
        scene.settle();
        scene.pass(59_999);
        assert_eq!(scene.tasks("web").len(), 2);
        scene.pass(1);
        assert_eq!(scene.tasks("web").len(), 1);
    }
}

#[test]
fn only_a_late_upgrade_is_rolled_back_and_to_the_version_that_serves() {
    let due = |scene: &Fixture| {
        regency_services::auto_rollback::due(&scene.catalog, scene.now, WallTime(scene.now.0))
            .inspect(|it| {
                assert!(
                    it.reason.contains("/web was not deployed within 60 s"),
                    "{it:?}"
                )
            })
            .map(|it| it.request)
            .next()
    };
    // Scaling sets the count of the stable version too.
    for (later_change, count) in [
        (None, 1),
        (Some(json!({"cmd": "hangs too"})), 1),
        (Some(json!({"instances": 2})), 2),
    ] {
        let mut scene = Fixture::new(&["a"]);
        scene.put(
            "web",
            app(json!({"labels": {"REGENCY_ROLLBACK_AFTER_SECONDS": "60"}})),
        );
        scene.pass(60_000);
        assert_eq!(due(&scene), None);
        scene.settle();
        let good = scene.tasks("web");
        scene.put("web", json!({"cmd": "hangs"}));
        if let Some(change) = later_change {
            scene.put("web", change);
        }
        scene.pass(59_999);
        assert_eq!(due(&scene), None);
        scene.pass(1);
        scene.submit(&due(&scene).unwrap(), true).unwrap();
        scene.pass(60_000);
        assert_eq!(due(&scene), None);
        scene.settle();
        assert!(scene.tasks("web").contains(&good[0]) && !scene.is_deploying());
        assert_eq!(
            super::rollouts::commands(&scene, "web"),
            vec!["serve"; count]
        );
    }
}

#[test]
fn no_automatic_rollback_deletes_an_app_with_persistent_volumes() {
    let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 1}});
    for (volumes, n_due) in [(json!([]), 1), (json!([volume]), 0)] {
        let mut scene = Fixture::new(&["a"]);
        scene.put("web", app(json!({})));
        scene.settle();
        let web = json!({"id": "web", "labels": {"REGENCY_ROLLBACK_AFTER_SECONDS": "60"}});
        let db = app(
            json!({"id": "db", "role": "db", "container": {"type": "MESOS", "volumes": volumes}}),
        );
        scene
            .submit(
                &Request::UpdateApps(json!([web, db]), UpdateMode::Merge),
                false,
            )
            .unwrap();
        let late = scene.now + DurationMs(60_000);
        let due = regency_services::auto_rollback::due(&scene.catalog, late, WallTime(late.0));
        assert_eq!(due.count(), n_due);
    }
}

#[test]
fn a_rollback_to_an_equal_definition_restarts_nothing() {
    let mut scene = Fixture::new(&["a"]);
    let versions = ["a", "b", "a"].map(|cmd| {
        let version = scene.put("web", app(json!({"cmd": cmd}))).version;
        scene.settle();
        version
    });
    let running = scene.tasks("web");
    scene.put("web", json!({"version": versions[0]}));
    scene.settle();
    assert_eq!(scene.tasks("web"), running);
}

#[test]
fn a_version_that_fails_replaces_nothing_and_is_reported_until_it_is_corrected() {
    let mut scene = Fixture::new(&["a"]);
    let first = scene.put("web", unchecked(3));
    scene.settle();
    // The old instances are still warming up.
    let good = scene.tasks("web");
    scene.put("web", json!({"cmd": "broken"}));
    for expected in [Status::Deploying, Status::Deploying, Status::Failing] {
        scene.pass(2_000);
        scene.settle();
        scene.pass(9_999);
        let tasks = scene.tasks("web");
        assert_eq!((&tasks[..3], tasks.len()), (&good[..], 6));
        tasks[3..]
            .iter()
            .for_each(|it| scene.report(it, TaskState::Failed, None));
        scene.run();
        assert_eq!((scene.is_deploying(), status(&scene)), (true, expected));
    }
    scene.put("web", json!({"cmd": "corrected"}));
    let (web, _) = scene.catalog.app(&id("web"), &Unrestricted).unwrap();
    assert_eq!(
        (status(&scene), web.rollback_version()),
        (Status::Deploying, Some(first.version))
    );
}

#[test]
fn a_slow_crash_loop_is_counted_and_forgotten_when_an_instance_has_run_for_five_minutes() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", unchecked(1));
    for _ in 0..4 {
        scene.settle();
        scene.pass(20_000);
        scene.report(&scene.tasks("web")[0], TaskState::Finished, None);
        scene.run();
        scene.pass(2_000);
    }
    scene.settle();
    let restarted = Catalog::from_state(&scene.state);
    let (web, _) = restarted.app(&id("web"), &Unrestricted).unwrap();
    assert_eq!(web.failures().unwrap().count, 4);
    scene.pass(299_999);
    assert_eq!(status(&scene), Status::Failing);
    scene.pass(1);
    assert_eq!(status(&scene), Status::Running);
}

#[test]
fn a_crash_loop_at_its_longest_delay_stays_one() {
    let mut scene = Fixture::new(&["a"]);
    scene.put(
        "web",
        app(json!({"healthChecks": [], "backoffSeconds": 300})),
    );
    for n_crashes in 1..=12 {
        scene.settle();
        scene.pass(20_000);
        scene.report(&scene.tasks("web")[0], TaskState::Failed, None);
        scene.run();
        while scene.tasks("web").is_empty() {
            assert_eq!(status(&scene) == Status::Failing, n_crashes >= 3);
            scene.pass(10_000);
        }
        assert_eq!(status(&scene) == Status::Failing, n_crashes >= 3);
    }
}

#[test]
fn a_crash_loop_that_is_over_does_not_return_with_a_young_instance() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", app(json!({"healthChecks": [], "backoffSeconds": 0})));
    for _ in 0..3 {
        scene.settle();
        scene.pass(1_000);
        scene.report(&scene.tasks("web")[0], TaskState::Failed, None);
    }
    scene.settle();
    assert_eq!(status(&scene), Status::Failing);
    scene.pass(3_600_000);
    for instances in [0, 1] {
        scene.put("web", json!({"instances": instances}));
        scene.settle();
    }
    assert_eq!(status(&scene), Status::Deploying);
    scene.pass(10_000);
    assert_eq!(status(&scene), Status::Running);
}

#[test]
fn a_deployment_hides_no_loss_of_instances() {
    let mut scene = Fixture::new(&["a", "b", "c"]);
    let spread = json!({"instances": 3, "constraints": [["hostname", "UNIQUE"]]});
    scene.put("web", app(spread));
    scene.settle();
    scene.put("web", json!({"instances": 4}));
    scene.settle();
    let runbooks = |scene: &Fixture| {
        let all = regency_services::problems::list(&scene.catalog, &Unrestricted, scene.now);
        Vec::from_iter(all.into_iter().map(|it| it.runbook))
    };
    assert!(scene.is_deploying() && runbooks(&scene).is_empty());
    scene.lose(&scene.tasks("web")[0].agent.clone());
    assert_eq!(runbooks(&scene), ["service-degraded"]);
}

#[test]
fn a_new_leader_whose_clock_is_ahead_takes_no_young_instance_for_warm() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", unchecked(1));
    scene.settle();
    scene.pass(5_000);
    scene.put("web", json!({"cmd": "newer"}));
    scene.settle();
    scene.engine = Engine::new(1);
    scene.pass(900_000);
    assert_eq!(scene.tasks("web").len(), 2);
    scene.pass(10_000);
    assert_eq!(scene.tasks("web").len(), 1);
}

#[test]
fn a_single_instance_is_replaced_only_when_it_is_known_to_have_ended() {
    let mut scene = Fixture::new(&["a", "b"]);
    let labels = json!({"MARATHON_SINGLE_INSTANCE_APP": "true"});
    scene.put("web", app(json!({"labels": labels})));
    for request in [
        Request::RestartApp(id("web")),
        Request::Kill(TaskSelection::OfApp(id("web"), None), KillMode::Replace),
    ] {
        scene.settle();
        scene.submit(&request, false).unwrap();
        scene.pass(60_000);
        assert_eq!(
            (scene.state.tasks().count(), scene.tasks("web").len()),
            (1, 0)
        );
    }
    scene.settle();
    let agent = scene.tasks("web")[0].agent.clone();
    scene.lose(&agent);
    scene.pass(3_600_000);
    assert_eq!(scene.tasks("web")[0].state, TaskState::Unreachable);
    scene.put("web", json!({"cmd": "newer"}));
    scene.settle();
    let (web, _) = scene.catalog.app(&id("web"), &Unrestricted).unwrap();
    assert!(web.obstacle().unwrap().contains("regency agents gone"));
    assert_eq!(
        (scene.state.tasks().count(), web.instances().count()),
        (1, 1)
    );
    scene.commit(Command::MarkAgentGone(MarkAgentGone { agent }));
    scene.settle();
    assert_eq!(scene.tasks("web")[0].state, TaskState::Running);
}

#[test]
fn a_version_that_cannot_run_is_stored_and_replaces_nothing() {
    let mut scene = Fixture::new(&["a"]);
    let strategy = json!({"minimumHealthCapacity": 0});
    scene.put("web", app(json!({"upgradeStrategy": strategy})));
    scene.settle();
    let good = scene.tasks("web");
    scene.put("web", json!({"tty": true}));
    scene.settle();
    assert_eq!(scene.tasks("web"), good);
    assert_eq!(
        scene.reason(),
        "may not be launched: tasks get no terminal; remove 'tty'"
    );
}

#[test]
fn versions_keep_their_outcomes_and_a_rollback_prefers_a_stable_one() {
    let mut scene = Fixture::new(&["a"]);
    for cmd in ["first", "second"] {
        scene.put("web", app(json!({"cmd": cmd})));
        scene.settle();
    }
    let serving = scene.tasks("web");
    scene.put("web", json!({"cmd": "hangs"}));
    scene.put("web", json!({"cmd": "second"}));
    scene.settle();
    assert_eq!(scene.tasks("web"), serving);
    let rights = &regency_services::Unrestricted;
    let (service, _) = scene.catalog.apps(rights).next().unwrap();
    let history = regency_services::view::plan::versions(&scene.catalog, service, rights).versions;
    let names: Vec<_> = history.iter().map(|it| it.name()).collect();
    assert_eq!(
        names,
        [
            "v4 (stable)",
            "v3 (unfinished)",
            "v2 (stable)",
            "v1 (stable)"
        ]
    );
    assert_eq!(
        service.version_number(service.rollback_version().unwrap()),
        Some(1)
    );
}

#[test]
fn the_uptime_of_a_slow_instance_counts_from_its_first_passed_check() {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", app(json!({})));
    scene.settle();
    scene.pass(1);
    scene.put(
        "web",
        json!({"labels": {"REGENCY_MIN_UPTIME_SECONDS": "15"}}),
    );
    scene.run();
    let new = scene.tasks("web").remove(1);
    scene.report(&new, TaskState::Running, None);
    scene.pass(20_999);
    let status = TaskStatus {
        healthy: Some(true),
        timestamp: Some(scene.now.0 as f64 / 1000.0),
        ..TaskStatus::default()
    };
    scene.report_status(&new, TaskState::Running, &status);
    scene.pass(14_000);
    assert_eq!(scene.tasks("web").len(), 2);
    scene.pass(1_000);
    assert_eq!(scene.tasks("web").len(), 1);
}

#[test]
fn the_queue_names_the_health_check_that_killed_an_instance() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("web", app(json!({"backoffSeconds": 60})));
    cluster.settle();
    cluster.report(&cluster.tasks("web")[0], TaskState::Killed, Some(false));
    cluster.run();
    let reason = cluster.reason().to_string();
    assert!(
        reason.contains("in 60 s") && reason.contains("health check failed"),
        "{reason}"
    );
}

#[test]
fn only_the_checks_of_mesos_wait_for_its_default_delay() {
    for (protocol, seconds) in [("HTTP", 5.0), ("TCP", 5.0), ("MESOS_HTTP", 15.0)] {
        let mut cluster = Fixture::new(&["a"]);
        cluster.put(
            "web",
            app(json!({"healthChecks": [{"protocol": protocol}]})),
        );
        cluster.run();
        let info = regency_wire::v1::TaskInfo::decode(cluster.tasks("web")[0].info.to_bytes());
        let check = info.unwrap().health_check.unwrap();
        assert_eq!(check.delay_seconds, Some(seconds), "{protocol}");
    }
}
