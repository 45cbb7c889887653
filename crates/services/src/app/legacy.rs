//! Fields of Marathon that are not part of [`super::App`]: older forms are translated, and features that
//! Regency lacks are refused by name.

use serde_json::{Map, Value, json};

use crate::Error;
use crate::error::{Violations, typed};

/// Fields that are refused unless they are empty. `*` stands for each member or element.
const UNSUPPORTED: [(&str, &str); 14] = [
    (
        "secrets",
        "secrets need a plugin, and plugins are not supported",
    ),
    (
        "env/*/secret",
        "secrets need a plugin, and plugins are not supported",
    ),
    (
        "container/volumes/*/secret",
        "secrets need a plugin, and plugins are not supported",
    ),
    (
        "container/volumes/*/external",
        "external volumes are not supported",
    ),
    (
        "container/volumes/*/persistent/constraints",
        "constraints on disks are not supported",
    ),
    (
        "container/volumes/*/persistent/profileName",
        "disk profiles are not supported",
    ),
    (
        "container/docker/pullConfig",
        "is not supported; give the agents the credentials of the registry",
    ),
    (
        "container/docker/credential",
        "is not supported; give the agents the credentials of the registry",
    ),
    ("container/appc", "appc images are not supported"),
    ("container/linuxInfo", "is not supported"),
    (
        "ipAddress/discovery/ports",
        "is not supported; use container.portMappings",
    ),
    (
        "check",
        "is not supported; use healthChecks or readinessChecks",
    ),
    (
        "storeUrls",
        "the artifact store is not supported; use fetch",
    ),
    ("tty", "terminals are not supported"),
];

pub(super) fn refuse_unsupported(app: &Value) -> Result<(), Error> {
    let mut wrong = Violations::default();
    for (pattern, message) in UNSUPPORTED {
        let mut found = vec![(String::new(), app)];
        for step in pattern.split('/') {
            found = found
                .iter()
                .flat_map(|(path, value)| select(path, value, step))
                .collect();
        }
        for (path, _) in found.iter().filter(|(_, value)| !is_empty(value)) {
            wrong.add(path, message);
        }
    }
    wrong.into_result()
}

fn select<'a>(path: &str, value: &'a Value, step: &str) -> Vec<(String, &'a Value)> {
    match value {
        Value::Array(items) if step == "*" => items
            .iter()
            .enumerate()
            .map(|(n, item)| (format!("{path}({n})"), item))
            .collect(),
        Value::Object(members) => {
            let selected = members
                .iter()
                .filter(|(key, _)| step == "*" || *key == step);
            selected
                .map(|(key, member)| (format!("{path}/{key}"), member))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        _ => false,
    }
}

/// Rewrites the fields from before Marathon 1.5. Where both forms are given, the newer one counts.
pub(super) fn translate(app: &mut Map<String, Value>) -> Result<(), Error> {
    if let Some(uris) = app.remove("uris") {
        let uris: Vec<String> = typed(&uris).map_err(|error| error.below("/uris"))?;
        fill(
            app,
            "fetch",
            uris.iter().map(|uri| json!({"uri": uri})).collect(),
        );
    }
    if let Some(ports) = app.remove("ports") {
        let ports: Vec<u16> = typed(&ports).map_err(|error| error.below("/ports"))?;
        fill(
            app,
            "portDefinitions",
            ports.iter().map(|port| json!({"port": port})).collect(),
        );
    }
    let name = app
        .remove("ipAddress")
        .and_then(|it| it.get("networkName").cloned());
    let mut network = None;
    if let Some(Value::Object(container)) = app.get_mut("container")
        && let Some(Value::Object(docker)) = container.get_mut("docker")
    {
        network = docker.remove("network");
        if let Some(mappings) = docker.remove("portMappings").filter(|it| !is_empty(it)) {
            fill(container, "portMappings", mappings);
        }
    }
    let network = match network {
        None if name.is_none() => return Ok(()),
        Some(mode) if mode == "HOST" => json!({"mode": "host"}),
        Some(mode) if mode == "BRIDGE" => json!({"mode": "container/bridge"}),
        Some(mode) if mode != "USER" => {
            return Err(Error::invalid(
                "/container/docker/network",
                format!("is {mode}; expected HOST, BRIDGE or USER"),
            ));
        }
        _ => json!({"mode": "container", "name": name}),
    };
    if network["mode"] != "host" {
        // Definitions of that time repeat the service ports of their mappings here.
        app.remove("portDefinitions");
    }
    fill(app, "networks", json!([network]));
    Ok(())
}

fn fill(object: &mut Map<String, Value>, key: &str, value: Value) {
    if object.get(key).is_none_or(is_empty) {
        object.insert(key.to_owned(), value);
    }
}
