//! Tests of the last failures that each app stores.

use regency_services::view::app::{Embed, status};

use super::*;

const KEY: &str = "services/failures/web";

fn scene() -> Fixture {
    let mut scene = Fixture::new(&["a"]);
    scene.put("web", app(json!({"healthChecks": [], "backoffSeconds": 0})));
    scene.settle();
    scene
}

fn crash(scene: &mut Fixture, message: &str) {
    let status = TaskStatus {
        message: Some(message.to_owned()),
        ..TaskStatus::default()
    };
    scene.pass(1);
    scene.report_status(&scene.tasks("web")[0], TaskState::Failed, &status);
    scene.settle();
}

/// The app at a master that has restarted after 1,000 other instances had ended.
fn after_eviction(scene: &Fixture) -> Value {
    let mut parts = scene.state.to_parts();
    for framework in &mut parts.frameworks {
        framework.completed_tasks = Default::default();
    }
    let catalog = Catalog::from_state(&State::from_parts(parts).unwrap());
    let (service, newest) = catalog.app(&id("web"), &Unrestricted).unwrap();
    let embed = Embed::from_parameters(["lastTaskFailure", "condition"].into_iter(), WallTime(0));
    status(&catalog, service, newest, embed)
}

fn stored_messages(scene: &Fixture) -> Vec<Value> {
    let app = after_eviction(scene);
    let failures = app["condition"]["lastFailures"].as_array().unwrap();
    failures.iter().map(|it| it["message"].clone()).collect()
}

#[test]
fn five_failures_outlast_their_tasks_with_one_write_a_minute() {
    let mut scene = scene();
    let share = scene.catalog.store_usage().total();
    crash(&mut scene, "0");
    assert_eq!(scene.catalog.store_usage().total(), share);
    assert_eq!(after_eviction(&scene)["lastTaskFailure"]["message"], "0");
    for n in 1..=6 {
        crash(&mut scene, &n.to_string());
    }
    assert_eq!(stored_messages(&scene), ["0"]);
    scene.pass(60_000);
    scene.run();
    assert_eq!(stored_messages(&scene), ["6", "5", "4", "3", "2"]);
    let version = scene.state.document(KEY).unwrap().version;
    scene.pass(600_000);
    scene.run();
    assert_eq!(scene.state.document(KEY).unwrap().version, version);
}

#[test]
fn a_long_message_is_cut() {
    let mut scene = scene();
    crash(&mut scene, &format!("x{}", "é".repeat(2_000)));
    assert!(scene.state.document(KEY).unwrap().bytes() < 700);
}

#[test]
fn failures_outlast_a_version_and_end_with_their_app() {
    let mut scene = scene();
    crash(&mut scene, "old");
    scene.put("web", json!({"cmd": "new"}));
    scene.settle();
    assert_eq!(stored_messages(&scene), ["old"]);
    scene.submit(&Request::DeleteApp(id("web")), true).unwrap();
    scene.put("web", app(json!({})));
    assert!(stored_messages(&scene).is_empty());
    scene.settle();
    assert!(scene.state.document(KEY).is_none());
}

fn runbooks(scene: &Fixture) -> Vec<String> {
    let all = regency_services::problems::list(&scene.catalog, &Unrestricted, scene.now);
    all.into_iter().map(|it| it.runbook).collect()
}

#[test]
fn a_change_ends_a_crash_loop_only_when_an_instance_outlives_the_crashes() {
    let mut scene = scene();
    for _ in 0..3 {
        scene.pass(100_000);
        crash(&mut scene, "late");
    }
    for cmd in ["no better", "mended"] {
        scene.put("web", json!({"cmd": cmd}));
        scene.settle();
        scene.pass(100_000);
        assert_eq!(runbooks(&scene), ["service-failing"], "{cmd}");
        crash(&mut scene, "late");
    }
    for (ms, expected) in [(260_000, &["service-failing"][..]), (60_000, &[])] {
        scene.pass(ms);
        scene.put("clock", app(json!({"instances": 0, "cmd": ms.to_string()})));
        assert_eq!(runbooks(&scene), expected);
    }
    scene.submit(&Request::RestartApp(id("web")), true).unwrap();
    scene.settle();
    assert!(runbooks(&scene).is_empty());
}

#[test]
fn a_change_ends_no_outage_and_the_loss_of_an_agent_is_recorded() {
    let mut scene = scene();
    let before = scene.catalog.clone();
    let agent = scene.tasks("web")[0].agent.clone();
    scene.commit(Command::MarkAgentGone(MarkAgentGone { agent }));
    scene.settle();
    let ended = scene.catalog.instances_ended_since(&before);
    assert_eq!(ended[0].hostname(), "a");
    assert_eq!(stored_messages(&scene), [ended[0].cause_of_end()]);
    assert!(!ended[0].cause_of_end().is_empty());
    scene.pass(120_000);
    for change in [json!({"instances": 2}), json!({"cmd": "other"})] {
        scene.put("web", change);
        assert_eq!(runbooks(&scene), ["service-down"]);
    }
}

#[test]
fn a_rollout_that_stops_first_hides_no_older_shortage() {
    let mut scene = Fixture::new(&["a"]);
    let strategy = json!({"minimumHealthCapacity": 0, "maximumOverCapacity": 0});
    let spread = json!({"instances": 2, "constraints": [["hostname", "UNIQUE"]], "upgradeStrategy": strategy});
    scene.put("web", app(spread));
    scene.settle();
    scene.pass(700_000);
    scene.put("web", json!({"cmd": "other", "cpus": 1000}));
    assert_eq!(runbooks(&scene), ["service-degraded"]);
    scene.report(&scene.tasks("web")[0], TaskState::Killed, None);
    assert_eq!(runbooks(&scene), ["service-down"]);
}
