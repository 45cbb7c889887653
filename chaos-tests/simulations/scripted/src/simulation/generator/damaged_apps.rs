//! Histories of one randomly damaged definition of an app.

use regency_testkit::Rng;
use serde_json::{Value, json};

use crate::cluster::app;
use crate::simulation::step::{AppStep, ClusterStep, Step};

pub(super) fn steps(rng: &mut Rng) -> Vec<Step> {
    let mut body = app(json!({
        "id": "shop/web", "role": "shop", "instances": 2, "disk": 1, "gpus": 0, "env": {"A": "b"}, "labels": {"a": "b"},
        "uris": ["file:///a"], "dependencies": ["db"], "constraints": [["rack", "LIKE", "a"]], "backoffFactor": 2,
        "portDefinitions": [{"port": 0, "name": "http"}], "readinessChecks": [{"portName": "http"}],
        "container": {"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 10}}]},
        "networks": [{"mode": "host"}], "upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 0},
    }));
    damage(rng, &mut body);
    vec![
        Step::Cluster(ClusterStep::AddAgent),
        Step::Wait(1),
        Step::App("ann", AppStep::CreateDamaged(body)),
    ]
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
