//! Parsing of the JSON in a request into a complete job definition.

use std::collections::BTreeMap;

use regency_workload::json::{deserialize_with_path, object};
use regency_workload::schema::FieldType;
use regency_workload::template::NetworkMode;
use regency_workload::{Error, Violations};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{JobSpec, Schedule, schema};

/// Bounds the cost of comparing an unknown field's name with the known ones.
const COMPARED_CHARS_MAX: usize = 64;

/// Defaults from the masters' flags for fields that a job leaves out.
#[derive(Debug, Clone, Copy)]
pub struct Defaults<'a> {
    /// The default role.
    pub role: &'a str,
    /// The name of a network of the mode `container`.
    pub network: Option<&'a str>,
}

/// Reads a job and fills in its defaults. It does not check the values.
///
/// # Errors
/// If a field is unknown or has the wrong type.
pub fn read(body: &Value, defaults: Defaults<'_>) -> Result<JobSpec, Error> {
    let mut document = Value::Object(object(body)?);
    expand_shorthands(&mut document);
    let mut job: JobSpec = read_as(&schema::JOB, document)?;
    let run = &mut job.run;
    run.cmd.take_if(|cmd| cmd.is_empty());
    run.user.take_if(|user| user.is_empty());
    let has_pools = !run.pools.is_empty();
    if !has_pools && run.role.is_empty() {
        defaults.role.clone_into(&mut run.role);
    } else if has_pools && run.role == defaults.role {
        // `pools` takes the place of `role`. A client that reads a stored job and adds `pools` also sends back the
        // default role that was filled in above, although it never chose that role.
        run.role.clear();
    }
    for network in &mut run.networks {
        if network.mode == NetworkMode::Container && network.name.is_none() {
            network.name = defaults.network.map(str::to_owned);
        }
    }
    Ok(job)
}

/// Expands a bare id into a dependency, and a single value into a list.
fn expand_shorthands(document: &mut Value) {
    if let Some(Value::Array(dependencies)) = document.get_mut("dependencies") {
        for id in dependencies.iter_mut().filter(|it| it.is_string()) {
            *id = serde_json::json!({"id": id});
        }
    }
    if let Some(single_value) = document.get_mut("schedules").filter(|it| it.is_object()) {
        *single_value = Value::Array(vec![single_value.take()]);
    }
    for path in ["/run/pools", "/run/clusters"] {
        if let Some(single_value) = document.pointer_mut(path).filter(|it| it.is_string()) {
            *single_value = Value::Array(vec![single_value.take()]);
        }
    }
}

pub(crate) fn read_schedule(body: &Value) -> Result<Schedule, Error> {
    read_as(&schema::SCHEDULE, Value::Object(object(body)?))
}

fn read_as<T: DeserializeOwned>(field_type: &FieldType, mut document: Value) -> Result<T, Error> {
    field_type.normalize_enum_case(&mut document);
    let mut violations = Violations::default();
    find_unknown(field_type, &document, "", &mut violations);
    violations.into_result()?;
    // Metronome answers a field of the wrong type with 422, which is the status of `Error::Invalid`.
    deserialize_with_path(&document).map_err(|error| match error {
        Error::Malformed(field) => Error::Invalid(vec![field]),
        other => other,
    })
}

/// Adds a violation for each field of `document`, at any depth, that `field_type` lacks.
fn find_unknown(field_type: &FieldType, document: &Value, path: &str, violations: &mut Violations) {
    match (field_type, document) {
        (FieldType::List(element), Value::Array(items)) => {
            for (n, item) in items.iter().enumerate() {
                find_unknown(element, item, &format!("{path}({n})"), violations);
            }
        }
        (FieldType::Object(fields), Value::Object(members)) => {
            for (key, value) in members {
                let path = format!("{path}/{key}");
                match field_type.field(key) {
                    Some(field) => find_unknown(field, value, &path, violations),
                    None => violations.add(path, unknown_field(key, fields)),
                }
            }
        }
        _ => {}
    }
}

/// The message for an unknown field. It suggests a field that `key` misspells or abbreviates.
fn unknown_field(key: &str, fields: &BTreeMap<String, FieldType>) -> String {
    let normalized: String = key
        .to_lowercase()
        .replace(['_', '-'], "")
        .chars()
        .take(COMPARED_CHARS_MAX)
        .collect();
    let is_similar = |name: &&str| {
        let name = name.to_lowercase();
        let is_misspelled = strsim::osa_distance(&normalized, &name) <= name.len() / 4;
        let is_abbreviated = normalized.len() > 3 && name.starts_with(&normalized);
        is_misspelled || is_abbreviated
    };
    let names: Vec<&str> = fields.keys().map(String::as_str).collect();
    match names.iter().copied().find(is_similar) {
        Some(suggestion) => format!("is not a field; did you mean '{suggestion}'?"),
        None => format!("is not a field; the fields here are {}", names.join(", ")),
    }
}
