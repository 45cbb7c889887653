//! Randomized tests of the service engine, for what the model test lacks: changing health, and damaged requests.

use regency_scripted::service_rules::DesiredApp;
use regency_services::view::app::{Embed, Filter, list};
use regency_testkit::Rng;

use super::*;

fn for_seeds(n: u64, history: fn(&mut Rng)) {
    for seed in 0..n {
        assert!(
            std::panic::catch_unwind(|| history(&mut Rng::new(seed))).is_ok(),
            "seed {seed}"
        );
    }
}

fn render_apps(catalog: &Catalog) -> String {
    list(
        catalog,
        &Unrestricted,
        &Filter::default(),
        Embed {
            tasks: true,
            last_failure: true,
            ..Embed::default()
        },
    )
}

#[test]
fn the_capacity_rule_holds_for_any_health_check_results_and_all_masters_agree() {
    for_seeds(100, |rng| {
        let mut scene = Fixture::new(&["a", "b", "c"]);
        let agents: Vec<_> = scene.attached.iter().cloned().collect();
        for _ in 0..200 {
            scene.now += DurationMs(rng.below(500));
            let tasks: Vec<_> = scene
                .state
                .tasks()
                .filter(|it| it.unacked.is_none())
                .cloned()
                .collect();
            match (rng.below(40), rng.pick(&tasks)) {
                (0 | 1, _) => {
                    let wanted = DesiredApp::drawn(
                        rng,
                        scene.rules.apps.get("web").and_then(Option::as_ref),
                    );
                    // Without force if possible, so that deployments are also taken over.
                    let request =
                        Request::UpdateApp(id("web"), app(wanted.json()), UpdateMode::Merge);
                    scene
                        .submit(&request, false)
                        .or_else(|_| scene.submit(&request, true))
                        .unwrap();
                    scene.rules.apps.insert("web", Some(wanted));
                }
                (2, _) => {
                    (scene.engine, scene.attached) =
                        (Engine::new(rng.wide_number()), BTreeSet::new())
                }
                (3..9, _) => scene.attached.extend(rng.pick(&agents).cloned()),
                (9, _) => assert_eq!(
                    render_apps(&scene.catalog),
                    render_apps(&Catalog::from_state(&scene.state))
                ),
                (10, Some(task)) => scene.report(task, TaskState::Failed, None),
                (11..28, Some(task)) if task.kill.is_some() => {
                    scene.report(task, TaskState::Killed, None)
                }
                (n @ 11..28, Some(task)) => {
                    scene.report(task, TaskState::Running, (n > 13).then_some(n > 16))
                }
                _ => scene
                    .round()
                    .into_iter()
                    .filter(|_| rng.chance(80))
                    .for_each(|it| scene.commit(it)),
            }
        }
        scene.attached.extend(agents);
        scene.run();
        scene.pass(5_000);
        scene.settle();
        scene.rules.converged(&scene.state).unwrap();
        assert!(!scene.is_deploying());
    });
}

fn damage(rng: &mut Rng, value: &mut Value) {
    let mut parts: Vec<&mut Value> = match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(members) => members.values_mut().collect(),
        _ => Vec::new(),
    };
    if !parts.is_empty() && rng.chance(90) {
        let at = rng.index(parts.len());
        return damage(rng, parts[at]);
    }
    let odd = json!([
        null,
        true,
        0,
        -1,
        0.0004,
        65535,
        1e300,
        "",
        "/",
        "..",
        "ü\u{0}",
        "*",
        [],
        [[]],
        [{}],
        {}
    ]);
    *value = rng.pick(odd.as_array().unwrap()).unwrap().clone();
}

#[test]
fn a_damaged_app_is_refused_or_can_be_stored_and_scheduled() {
    for_seeds(1500, |rng| {
        let mut body = app(json!({
            "id": "shop/web", "role": "shop", "instances": 2, "disk": 1, "gpus": 0, "env": {"A": "b"}, "labels": {"a": "b"},
            "uris": ["file:///a"], "dependencies": ["db"], "constraints": [["rack", "LIKE", "a"]], "backoffFactor": 2,
            "portDefinitions": [{"port": 0, "name": "http"}], "readinessChecks": [{"portName": "http"}],
            "container": {"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 10}}]},
            "networks": [{"mode": "host"}], "upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 0},
        }));
        damage(rng, &mut body);
        let mut scene = Fixture::new(&["a"]);
        match scene.submit(&Request::CreateApp(body), false) {
            Err(error) => assert!(error.body()["details"][0]["path"].is_string(), "{error:?}"),
            Ok(_) => {
                scene.run();
                assert_eq!(scene.catalog.apps(&Unrestricted).count(), 1);
            }
        }
    });
}
