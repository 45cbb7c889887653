//! The field schema of Marathon 1.11's apps and groups, including deprecated and read-only fields.
//!
//! The fields that [`App`] lacks are from the RAML types in Marathon's `docs/docs/rest-api/public/api/v2/types`.
//! The API uses the schema for the spelling of enumerations, and `regency service apply` for the fields that exist
//! and the accepted types of values.

use std::sync::LazyLock;

use regency_workload::schema::FieldType::{
    self, Any, Cpus, DefinitionList, List, Map, Mebibytes, Number, Text, Word,
};

use super::{App, legacy};

/// Fields that are accepted with any value, and have no effect.
const IGNORED_FIELDS: [&str; 15] = [
    "container/portMappings/networkNames",
    "healthChecks/ignoreHttp1xx",
    "residency",
    // Packages of DC/OS have it.
    "maintainer",
    // Marathon adds these to its responses, and clients send them back.
    "versionInfo",
    "deployments",
    "tasks",
    "tasksStaged",
    "tasksRunning",
    "tasksHealthy",
    "tasksUnhealthy",
    "taskStats",
    "tasksStats",
    "lastTaskFailure",
    "readinessCheckResults",
];

/// An app.
pub static APP: LazyLock<FieldType> = LazyLock::new(|| {
    let mut app = FieldType::from_struct::<App>();
    for path in IGNORED_FIELDS {
        app.insert(path, Any);
    }
    // Unsupported fields are allowed while they are empty, so the schema must know them. `legacy::refuse_unsupported`
    // checks their values. In its patterns, `/*` stands for each element of a list; paths in the schema omit that step.
    for (pattern, _) in legacy::UNSUPPORTED {
        app.insert(&pattern.replace("/*", ""), Any);
    }
    let limits = FieldType::object([("cpus", Cpus), ("mem", Mebibytes)]);
    app.insert("resourceLimits", limits);
    app.insert("container/volumes/persistent/maxSize", Mebibytes);
    app.insert("version", Text);

    // The remaining fields are from older releases of Marathon.
    let port_mappings = app.fields_mut("container")["portMappings"].clone();
    let network_modes = ["HOST", "BRIDGE", "USER"].map(String::from);
    let ip_address = FieldType::object([
        ("networkName", Text),
        ("labels", Map(Text.into())),
        ("groups", Any),
        ("discovery", Any),
    ]);
    app.insert("container/docker/portMappings", port_mappings);
    app.insert("container/docker/network", Word(network_modes.into()));
    app.insert("ipAddress", ip_address);
    app.insert("fetch/outputFile", Text);
    app.insert("uris", List(Text.into()));
    app.insert("ports", List(Number.into()));
    app
});

/// A group.
pub static GROUP: LazyLock<FieldType> = LazyLock::new(|| {
    FieldType::object([
        ("id", Text),
        ("apps", DefinitionList(&APP)),
        ("groups", DefinitionList(&GROUP)),
        ("pods", Any),
        ("dependencies", List(Text.into())),
        ("enforceRole", Any),
        ("scaleBy", Number),
        ("version", Text),
    ])
});
