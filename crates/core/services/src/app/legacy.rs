//! Marathon fields that are not part of [`super::App`]: deprecated forms are translated, and unsupported features are
//! rejected by name.

use regency_workload::Violations;
use regency_workload::json::deserialize_with_path;
use serde_json::{Map, Value, json};

use crate::Error;

/// Fields that are refused unless they are empty. `*` stands for each member or element.
pub(super) const UNSUPPORTED: [(&str, &str); 6] = [
    (
        "container/volumes/*/persistent/constraints",
        "constraints on disks are not supported",
    ),
    (
        "container/volumes/*/persistent/profileName",
        "disk profiles are not supported",
    ),
    (
        "container/docker/credential",
        "is not supported; use pullConfig, or give the agents the credentials of the registry",
    ),
    ("container/appc", "appc images are not supported"),
    ("container/linuxInfo", "is not supported"),
    (
        "storeUrls",
        "the artifact store is not supported; use fetch",
    ),
];

pub(super) fn refuse_unsupported(app: &Value) -> Result<(), Error> {
    let mut violations = Violations::default();
    for (pattern, message) in UNSUPPORTED {
        let mut found = vec![(String::new(), app)];
        for step in pattern.split('/') {
            found = found
                .iter()
                .flat_map(|(path, value)| matching_children(path, value, step))
                .collect();
        }
        for (path, _) in found.iter().filter(|(_, value)| !is_empty(value)) {
            violations.add(path, message);
        }
    }
    violations.into_result()
}

/// The children of `value` that one step of a pattern matches, each with its path for an error message.
fn matching_children<'a>(path: &str, value: &'a Value, step: &str) -> Vec<(String, &'a Value)> {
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
        let uris: Vec<String> =
            deserialize_with_path(&uris).map_err(|error| error.with_path_prefix("/uris"))?;
        set_unless_given(
            app,
            "fetch",
            uris.iter().map(|uri| json!({"uri": uri})).collect(),
        );
    }
    if let Some(ports) = app.remove("ports") {
        let ports: Vec<u16> =
            deserialize_with_path(&ports).map_err(|error| error.with_path_prefix("/ports"))?;
        set_unless_given(
            app,
            "portDefinitions",
            ports.iter().map(|port| json!({"port": port})).collect(),
        );
    }
    drop_empty_external_volumes(app);
    translate_container_and_network(app)
}

/// Clients send an empty `external` with volumes of other kinds.
fn drop_empty_external_volumes(app: &mut Map<String, Value>) {
    let volumes = app
        .get_mut("container")
        .and_then(|it| it.get_mut("volumes"));
    let volumes = volumes.and_then(Value::as_array_mut).into_iter().flatten();
    for volume in volumes.filter_map(Value::as_object_mut) {
        volume.retain(|field, value| field != "external" || !is_empty(value));
    }
}

/// Moves `ipAddress`, `docker.network` and `docker.portMappings` to `networks` and `container.portMappings`.
fn translate_container_and_network(app: &mut Map<String, Value>) -> Result<(), Error> {
    let ip_address = app.remove("ipAddress");
    let mut docker_network = None;
    if let Some(Value::Object(container)) = app.get_mut("container")
        && let Some(Value::Object(docker)) = container.get_mut("docker")
    {
        docker_network = docker.remove("network");
        // An empty `pullConfig` counts as absent.
        docker.retain(|field, value| field != "pullConfig" || !is_empty(value));
        if let Some(mappings) = docker.remove("portMappings").filter(|it| !is_empty(it)) {
            set_unless_given(container, "portMappings", mappings);
        }
    }
    if let Some(ip_address) = &ip_address {
        translate_discovery_ports(app, ip_address);
    }
    if let Some(network) = network(docker_network, ip_address)? {
        set_unless_given(app, "networks", json!([network]));
    }
    Ok(())
}

/// Translates `ipAddress.discovery.ports` into `container.portMappings`.
fn translate_discovery_ports(app: &mut Map<String, Value>, ip_address: &Value) {
    if let Some(Value::Array(ports)) = ip_address.pointer("/discovery/ports")
        && !ports.is_empty()
        && let Value::Object(container) = app.entry("container").or_insert(json!({"type": "MESOS"}))
    {
        let mappings = ports.iter().map(|port| {
            let mut mapping = port.as_object().cloned().unwrap_or_default();
            let number = mapping.remove("number");
            mapping.extend(number.map(|it| ("containerPort".to_owned(), it)));
            Value::Object(mapping)
        });
        set_unless_given(container, "portMappings", mappings.collect());
    }
}

/// Translates `docker.network` and `ipAddress` into a network (`NetworkTranslation` in Marathon's
/// `AppNormalization.scala`).
fn network(mode: Option<Value>, address: Option<Value>) -> Result<Option<Value>, Error> {
    if mode.is_none() && address.is_none() {
        return Ok(None);
    }
    let address = address.unwrap_or_default();
    let name = &address["networkName"];
    let mut network = match mode {
        Some(mode) if mode == "HOST" => return Ok(Some(json!({"mode": "host"}))),
        Some(mode) if mode == "BRIDGE" => json!({"mode": "container/bridge"}),
        Some(mode) if mode == "USER" => json!({"mode": "container", "name": name}),
        Some(mode) => {
            return Err(Error::invalid(
                "/container/docker/network",
                format!("is {mode}; expected HOST, BRIDGE or USER"),
            ));
        }
        None if name == "mesos-bridge" => json!({"mode": "container/bridge"}),
        None => json!({"mode": "container", "name": name}),
    };
    if let Some(labels) = address.get("labels") {
        network["labels"] = labels.clone();
    }
    Ok(Some(network))
}

/// Sets `key`, unless it already has a value that is not empty.
fn set_unless_given(object: &mut Map<String, Value>, key: &str, value: Value) {
    if object.get(key).is_none_or(is_empty) {
        object.insert(key.to_owned(), value);
    }
}
