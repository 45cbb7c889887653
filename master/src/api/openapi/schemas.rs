//! The JSON schemas of requests and responses, derived from their types.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::Value;

const SCHEMAS: &str = "#/components/schemas/";
/// The temporary path of request schemas. They differ from response schemas, in which a field with a default is
/// always present.
const INPUTS: &str = "#/inputs/";

pub(super) struct Schemas {
    pub(super) inputs: SchemaGenerator,
    pub(super) outputs: SchemaGenerator,
}

impl Schemas {
    pub(super) fn new() -> Self {
        let settings = |path: &'static str| {
            SchemaSettings::draft2020_12()
                .with(|settings| settings.definitions_path = path.into())
                .with_transform(RecursiveTransform(simplify))
        };
        Self {
            inputs: settings(INPUTS).for_deserialize().into(),
            outputs: settings(SCHEMAS).for_serialize().into(),
        }
    }

    /// Adds the schemas that the document refers to.
    pub(super) fn add_to(mut self, document: &mut Value) {
        let apply_transforms = true;
        let inputs = self
            .inputs
            .take_definitions(apply_transforms)
            .into_iter()
            .map(|(name, schema)| (name + "Input", schema));
        document["components"]["schemas"] = inputs
            .chain(self.outputs.take_definitions(apply_transforms))
            .collect();
        rename_inputs(document);
    }
}

/// Adapts a schema to generators of clients.
fn simplify(schema: &mut Schema) {
    // Not all generators read `true` as the schema of any value.
    if schema.as_bool() == Some(true) {
        schema.ensure_object();
    }
    // Generated clients send defaults, and a partial update of an app would reset its other fields.
    // So all defaults are removed, and the description names those that are `true` or a number other than 0.
    let is_notable =
        |value: &Value| value.as_f64().is_some_and(|number| number != 0.0) || *value == true;
    if let Some(default) = schema.remove("default").filter(is_notable) {
        let text = schema
            .get("description")
            .and_then(Value::as_str)
            .unwrap_or_default();
        schema.insert(
            "description".to_owned(),
            format!("{text} Default: {default}.").trim().into(),
        );
    }
    // OpenAPI has no unsigned formats, and generators take an unknown one for 32 bits.
    let number_format = schema.get("format").and_then(Value::as_str);
    if number_format.is_some_and(|name| name.starts_with("uint")) {
        schema.insert("format".to_owned(), "int64".into());
    }
    // An enum with documented variants is derived as `oneOf`; make it a plain string enum.
    if let Some(names) = schema.get("oneOf").and_then(variant_names) {
        schema.remove("oneOf");
        schema.insert("type".to_owned(), "string".into());
        schema.insert("enum".to_owned(), names.into());
    }
}

/// The values that the alternatives of a `oneOf` allow; `None` unless each is an `enum` or a `const`.
fn variant_names(one_of: &Value) -> Option<Vec<Value>> {
    let mut names = Vec::new();
    for alternative in one_of.as_array()? {
        match alternative["enum"].as_array() {
            Some(values) => names.extend_from_slice(values),
            None => names.push(alternative.get("const")?.clone()),
        }
    }
    Some(names)
}

/// Rewrites references to request schemas: `#/inputs/App` becomes `#/components/schemas/AppInput`.
fn rename_inputs(value: &mut Value) {
    match value {
        Value::Object(members) => members.values_mut().for_each(rename_inputs),
        Value::Array(items) => items.iter_mut().for_each(rename_inputs),
        Value::String(text) if text.starts_with(INPUTS) => {
            *text = text.replacen(INPUTS, SCHEMAS, 1) + "Input"
        }
        _ => {}
    }
}
