//! Conversion of a parsed app or job definition to the JSON of the API, with warnings for unknown and ineffective fields.
//!
//! The parsed tree is walked together with its [`FieldType`]. So
//! values may be written for people: `mem: 2Gi` becomes 2048, and `cpus: 500m` becomes 0.5.

use regency_services::app::schema::APP;
use regency_workload::application::is_foreign_value;
use regency_workload::schema::FieldType;
use serde_json::{Map, Value};

use crate::field_hints::unknown_field_hint;
use crate::scalars::{coerce_scalar, duration_as_seconds};
use crate::syntax::{Member, Node};

/// A warning about a field that is unknown or has no effect.
#[derive(Debug, PartialEq, Eq)]
pub struct FieldWarning {
    /// The line of the field in its file; 0 if it is not known.
    pub line: u64,
    /// The message, which names the field.
    pub text: String,
    /// Whether the API does not know the field either.
    pub is_unknown_field: bool,
}

/// The JSON of a node of `field_type`. `path` is its place for warnings, with a dot after each
/// key: `container.docker.`.
pub fn convert(
    node: &Node,
    field_type: &FieldType,
    path: &str,
    warnings: &mut Vec<FieldWarning>,
) -> Value {
    match node {
        Node::Scalar(value, spelling) => duration_as_seconds(value, field_type, path)
            .unwrap_or_else(|| coerce_scalar(value, spelling.as_deref(), field_type)),
        Node::List(items) => items
            .iter()
            .map(|it| convert(it, field_type.element(), path, warnings))
            .collect(),
        Node::Object(members) => convert_object(members, field_type, path, warnings),
    }
}

fn convert_object(
    members: &[Member],
    field_type: &FieldType,
    path: &str,
    warnings: &mut Vec<FieldWarning>,
) -> Value {
    let mut json = Map::new();
    for Member { key, line, value } in members {
        let is_null_in_map = matches!(
            (field_type, value),
            (FieldType::Map(_), Node::Scalar(Value::Null, _))
        );
        match field_type.field(key) {
            Some(_) if is_null_in_map => warnings.push(FieldWarning {
                line: *line,
                text: format!(
                    "'{path}{key}' has no value, and is left out; write \"\" for an empty one"
                ),
                is_unknown_field: false,
            }),
            Some(field) => {
                if let Some(doubt) = doubt_about(path, key, value, field) {
                    warnings.push(FieldWarning {
                        line: *line,
                        text: format!("'{path}{key}' {doubt}"),
                        is_unknown_field: false,
                    });
                }
                json.insert(
                    key.clone(),
                    convert(value, field, &format!("{path}{key}."), warnings),
                );
            }
            // As in Compose, such a field is ignored, so that it can hold YAML anchors.
            None if key.starts_with("x-") => {}
            None => warnings.push(FieldWarning {
                line: *line,
                text: format!(
                    "unknown field '{path}{key}'{}",
                    unknown_field_hint(key, field_type)
                ),
                is_unknown_field: true,
            }),
        }
    }
    let json = Value::Object(json);
    let is_app = std::ptr::eq(field_type, &raw const *APP);
    if is_app {
        warnings.extend(ineffective_fields(members, &json));
    }
    json
}

/// What is wrong with a value that the API accepts, but that is probably the trace of a variable which a pipeline did
/// not fill in.
fn doubt_about(path: &str, key: &str, value: &Node, field_type: &FieldType) -> Option<String> {
    match (key, value, field_type) {
        ("instances" | "count", Node::Scalar(Value::Null, _), FieldType::Number) => {
            Some("is empty; write a number, or leave the field out".to_owned())
        }
        ("image", Node::Scalar(Value::String(image), _), FieldType::Text)
            if path.ends_with("docker.") && !could_name_image(image) =>
        {
            Some(format!("is '{image}', and no image can have that name"))
        }
        _ => None,
    }
}

/// A rough test by the grammar of references, in `reference.go` of `github.com/distribution/reference`.
fn could_name_image(image: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-+/:@[]".contains(it);
    let is_whole = |part: &str| !part.is_empty() && !part.starts_with(':') && !part.ends_with(':');
    image.chars().all(is_allowed) && image.split(['/', '@']).all(is_whole)
}

/// Whether the field at a JSON pointer is a list that is not empty.
fn has_elements(app: &Value, pointer: &str) -> bool {
    app.pointer(pointer)
        .and_then(Value::as_array)
        .is_some_and(|it| !it.is_empty())
}

/// Whether an app asks for the network of its host, or gets it by default.
fn uses_host_network(app: &Value) -> bool {
    let modes = [
        app.pointer("/networks/0/mode"),
        app.pointer("/container/docker/network"),
    ];
    match modes.into_iter().flatten().find_map(Value::as_str) {
        Some(mode) => mode.eq_ignore_ascii_case("host"),
        None => !has_elements(app, "/networks") && app["ipAddress"].is_null(),
    }
}

/// Whether every entry of the field `uris` is also in the field `fetch`.
fn fetch_includes_all_uris(app: &Value) -> bool {
    let mut uris = app["uris"].as_array().into_iter().flatten();
    uris.all(|uri| {
        let mut fetched = app["fetch"].as_array().into_iter().flatten();
        fetched.any(|it| it["uri"] == *uri)
    })
}

/// Warnings for fields of an app that Marathon accepts but ignores.
fn ineffective_fields(members: &[Member], app: &Value) -> Vec<FieldWarning> {
    let has_mappings = has_elements(app, "/container/portMappings")
        || has_elements(app, "/container/docker/portMappings");
    let mut warnings = Vec::new();
    let mut warn = |key: &str, text: &str| {
        let member = members.iter().find(|member| member.key == key);
        warnings.push(FieldWarning {
            line: member.map_or(0, |member| member.line),
            text: text.to_owned(),
            is_unknown_field: false,
        });
    };
    if uses_host_network(app) && has_mappings {
        warn(
            "container",
            "portMappings have no effect on the network of the host; set networks: [{mode: container/bridge}]",
        );
    }
    if has_elements(app, "/fetch") && !fetch_includes_all_uris(app) {
        warn("uris", "uris have no effect beside fetch");
    }
    if has_elements(app, "/ipAddress/groups") {
        warn("ipAddress", "ipAddress.groups have no effect");
    }
    if is_foreign_value(&app["application"]) {
        warn(
            "application",
            "'application' has no effect; a name has letters, digits, '.', '_' and '-', with a letter or digit at both ends",
        );
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::parse;

    fn warnings(app: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        convert(&parse(app).unwrap()[0], &APP, "", &mut warnings);
        warnings.into_iter().map(|it| it.text).collect()
    }

    #[test]
    fn traces_of_unset_variables_are_warned_of() {
        let n_warnings = |image: &str| {
            let app =
                format!("container: {{docker: {{image: '{image}'}}}}\nlabels: {{image: a b}}");
            warnings(&app).len()
        };
        for image in ["web:", "web:${TAG}", "/web:1", "shop/:1", "web@", "{{web}}"] {
            assert_eq!(n_warnings(image), 1, "{image}");
        }
        for image in ["web", "a.example:5000/b_c/d:1.0-E@sha256:0f", "[::1]:80/a"] {
            assert_eq!(n_warnings(image), 0, "{image}");
        }
        assert_eq!(
            warnings("instances:\nid: a"),
            ["'instances' is empty; write a number, or leave the field out"]
        );
    }
}
