//! Detection of misspelt fields in the JSON of an app, such as `healthCheck` for `healthChecks`.

use std::sync::LazyLock;

use regency_workload::Violations;
use regency_workload::schema::field_schemas;
use serde_json::{Map, Value, json};

use super::{App, fields};

/// The names of optional fields. `find_misspelt` needs them, because it otherwise knows only the fields in the JSON of
/// the parsed app, which leaves out those that are not set.
static OPTIONAL_FIELDS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let defaults = json!(App::default());
    field_schemas::<App>()
        .map(|(name, _)| name)
        .filter(|name| defaults.get(name).is_none())
        // Files written for Marathon may have a key of their own that resembles a field which only Regency has.
        .filter(|name| fields::kept_fields().all(|it| it.name != name))
        // The names are tried at every depth, where a similar key such as `secret` is no typo.
        .filter(|name| !["check", "secrets", "tty"].contains(&name.as_str()))
        // An optional field of `container`; the schemas above are only those of the top level.
        .chain(["portMappings".to_owned()])
        .collect()
});

/// Refuses each key of `given` that is one typo away from a field of `parsed`, the JSON of the app. Other unknown
/// fields are ignored, as in Marathon, since clients send back what they read. But an app with `healthCheck` would
/// run unchecked.
pub(super) fn find_misspelt(
    path: &str,
    given: &Value,
    parsed: &Value,
    violations: &mut Violations,
) {
    match (given, parsed) {
        (Value::Array(given), Value::Array(parsed)) => {
            for (n, (given, parsed)) in given.iter().zip(parsed).enumerate() {
                find_misspelt(&format!("{path}({n})"), given, parsed, violations);
            }
        }
        (Value::Object(given), Value::Object(parsed)) => {
            for (key, value) in given {
                let path = format!("{path}/{key}");
                if let Some(parsed) = parsed.get(key) {
                    find_misspelt(&path, value, parsed, violations);
                } else if let Some(meant) = field_one_typo_away(key, parsed) {
                    violations.add(path, format!("is not a field; did you mean '{meant}'?"));
                }
            }
        }
        _ => {}
    }
}

fn field_one_typo_away<'a>(key: &str, parsed: &'a Map<String, Value>) -> Option<&'a String> {
    let plain = key.to_lowercase().replace(['_', '-'], "");
    // A correct key is missing from `parsed` too, if it is an optional field that was given as null.
    let is_meant = |field: &&String| {
        *field != key
            && field.len().abs_diff(plain.len()) <= 1
            && strsim::osa_distance(&plain, &field.to_lowercase()) <= 1
    };
    parsed.keys().chain(&*OPTIONAL_FIELDS).find(is_meant)
}
