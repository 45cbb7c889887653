//! Randomly damaged definitions of apps.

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
