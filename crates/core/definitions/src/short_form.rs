//! Definitions without the fields that the masters would fill in.
//!
//! Defaults depend on other fields, so each field is left out on trial, and the masters' own reader decides whether the
//! definition is still the same. A definition that this release does not understand entirely thus stays whole.

use regency_jobs::spec;
use regency_services::{PathId, app};
use regency_workload::schema::FieldType;
use serde::Deserialize as _;
use serde_json::{Value, json};

/// The only role that is ever left out, so that a definition keeps any other role in another cluster.
pub const UNRESERVED_ROLE: &str = "*";

/// The fields of an app in a response that are not part of its definition.
pub const STATUS_FIELDS: [&str; 8] = [
    "condition",
    "deployments",
    "tasksHealthy",
    "tasksRunning",
    "tasksStaged",
    "tasksUnhealthy",
    "version",
    "versionInfo",
];

/// Fields that a reader looks for, even if they have their default.
const EXPLICIT_FIELDS: [&str; 3] = ["id", "run", "type"];

/// The short form of an app, from its JSON in a response.
///
/// # Errors
/// If it has no valid id.
pub fn app(mut status: Value, may_omit_role: bool) -> serde_json::Result<Value> {
    let id = PathId::deserialize(&status["id"])?;
    if let Some(fields) = status.as_object_mut() {
        fields.retain(|key, _| !STATUS_FIELDS.contains(&key.as_str()));
    }
    let defaults = app::Defaults {
        role: default_role(may_omit_role),
        network: None,
    };
    let mut short = status.clone();
    if status["everyAgent"] == true
        && let Some(fields) = short.as_object_mut()
    {
        // Such an app reports the number of agents as `instances`, which its definition must not set.
        fields.remove("instances");
        status["instances"] = json!(app::App::default().instances);
    }
    let is_same =
        |body: &Value| app::with_defaults(&id, body, defaults).is_ok_and(|it| json!(it) == status);
    remove_defaults(&mut short, "", &app::schema::APP, &is_same);
    Ok(short)
}

/// The short form of a stored job.
#[must_use]
pub fn job(stored: &Value, may_omit_role: bool) -> Value {
    let defaults = spec::Defaults {
        role: default_role(may_omit_role),
        network: None,
    };
    let is_same = |body: &Value| spec::read(body, defaults).is_ok_and(|it| json!(it) == *stored);
    let mut short = stored.clone();
    remove_defaults(&mut short, "", &spec::schema::JOB, &is_same);
    short
}

/// The default role in the trials. No stored role is empty, so an empty default keeps `role` in the short form.
fn default_role(may_omit_role: bool) -> &'static str {
    if may_omit_role { UNRESERVED_ROLE } else { "" }
}

/// Shortens the part of `body` at a JSON pointer. A field is removed if `is_same` accepts the whole
/// body without it; otherwise its own fields are tried. Maps, such as labels, have no defaults.
fn remove_defaults(
    body: &mut Value,
    pointer: &str,
    field_type: &FieldType,
    is_same: &dyn Fn(&Value) -> bool,
) {
    match field_type {
        FieldType::List(element) => {
            let n_elements = body
                .pointer(pointer)
                .and_then(Value::as_array)
                .map_or(0, Vec::len);
            for index in 0..n_elements {
                remove_defaults(body, &format!("{pointer}/{index}"), element, is_same);
            }
        }
        FieldType::Object(fields) => {
            for (key, field) in fields {
                let Some(shorter) = without_field(body, pointer, key) else {
                    continue;
                };
                let is_explicit = EXPLICIT_FIELDS.contains(&key.as_str());
                if !is_explicit && is_same(&shorter) {
                    *body = shorter;
                } else {
                    remove_defaults(body, &format!("{pointer}/{key}"), field, is_same);
                }
            }
        }
        _ => {}
    }
}

/// A copy of `body` without `key` in the object at `pointer`; `None` if there is no such field.
fn without_field(body: &Value, pointer: &str, key: &str) -> Option<Value> {
    body.pointer(pointer)?.get(key)?;
    let mut shorter = body.clone();
    shorter.pointer_mut(pointer)?.as_object_mut()?.remove(key);
    Some(shorter)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(body: &Value) -> Value {
        let defaults = app::Defaults {
            role: UNRESERVED_ROLE,
            network: None,
        };
        json!(app::with_defaults(&PathId::new("web").unwrap(), body, defaults).unwrap())
    }

    #[test]
    fn a_usual_default_stays_where_another_field_changes_the_default() {
        let mut body = json!({"id": "/web", "cmd": "true", "labels": {"MARATHON_SINGLE_INSTANCE_APP": "true"}});
        assert_eq!(app(stored(&body), true).unwrap(), body);
        body["labels"] = json!({"tier": ""});
        body["role"] = json!("shop");
        body["container"] = json!({"type": "MESOS", "volumes": [{"containerPath": "data", "mode": "RW", "persistent": {"size": 1}}]});
        body["unreachableStrategy"] = json!({"inactiveAfterSeconds": 0, "expungeAfterSeconds": 0});
        let short = app(stored(&body), true).unwrap();
        assert_eq!(stored(&short), stored(&body));
        assert!(
            short["unreachableStrategy"].is_object() && short["upgradeStrategy"].is_null(),
            "{short}"
        );
    }

    #[test]
    fn the_role_stays_unless_it_is_known_to_be_the_default() {
        let body = json!({"id": "/web", "cmd": "true", "role": "*"});
        assert_eq!(app(stored(&body), false).unwrap(), body);
    }

    #[test]
    fn a_definition_of_a_later_release_stays_whole() {
        let mut later = stored(&json!({"cmd": "true"}));
        later["upgradeStrategy"]["pauseSeconds"] = json!(5);
        assert_eq!(app(later.clone(), true).unwrap(), later);
    }

    #[test]
    fn an_app_on_every_agent_has_no_count() {
        let body = json!({"id": "/web", "cmd": "true", "everyAgent": true, "beforeDeploy": {"cmd": "true"}});
        let mut status = stored(&body);
        status["instances"] = json!(7);
        assert_eq!(app(status, true).unwrap(), body);
    }
}
