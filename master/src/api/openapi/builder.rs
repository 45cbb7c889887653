//! The builder of an OpenAPI 3.1 document from Rust types.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain";
const SCHEMAS: &str = "#/components/schemas/";
/// The place of the schemas of requests until they get their final names. They differ from those of responses, in which
/// a field with a default is always present.
const INPUTS: &str = "#/inputs/";

pub(super) struct OpenApiBuilder {
    inputs: SchemaGenerator,
    outputs: SchemaGenerator,
    paths: Value,
    tags: Vec<Value>,
}

/// One method of one path, while it is described.
pub(super) struct Operation<'a> {
    inputs: &'a mut SchemaGenerator,
    outputs: &'a mut SchemaGenerator,
    value: &'a mut Value,
}

impl OpenApiBuilder {
    pub(super) fn new() -> Self {
        let settings = |path: &'static str| {
            SchemaSettings::draft2020_12()
                .with(|it| it.definitions_path = path.into())
                .with_transform(RecursiveTransform(simplify))
        };
        Self {
            inputs: settings(INPUTS).for_deserialize().into(),
            outputs: settings(SCHEMAS).for_serialize().into(),
            paths: json!({}),
            tags: Vec::new(),
        }
    }

    /// Begins a section.
    pub(super) fn tag(&mut self, name: &str, description: &str) {
        self.tags
            .push(json!({"name": name, "description": description}));
    }

    /// `route` is a method and a path. `id` is the name of the function in generated clients, so it never changes.
    pub(super) fn add(&mut self, route: &str, id: &str, summary: &str) -> Operation<'_> {
        let (method, path) = route.split_once(' ').expect("a method and a path");
        let names = path
            .split('/')
            .filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'));
        let text = json!({"type": "string", "minLength": 1});
        let parameters =
            names.map(|name| json!({"name": name, "in": "path", "required": true, "schema": text}));
        let error = json!({"$ref": "#/components/responses/Error"});
        let value = &mut self.paths[path][method.to_lowercase()];
        *value = json!({
            "operationId": id,
            "summary": summary,
            "tags": [self.tags.last().map(|it| &it["name"])],
            "parameters": parameters.collect::<Value>(),
            "responses": {"4XX": error, "502": error, "503": error},
        });
        Operation {
            inputs: &mut self.inputs,
            outputs: &mut self.outputs,
            value,
        }
    }

    pub(super) fn finish(mut self) -> Value {
        let error = self.outputs.subschema_for::<regency_workload::ErrorBody>();
        let mut schemas = self.outputs.take_definitions(true);
        schemas.extend(
            self.inputs
                .take_definitions(true)
                .into_iter()
                .map(|(name, it)| (name + "Input", it)),
        );
        let mut document = json!({
            "openapi": "3.1.0",
            "info": {
                "title": "Regency",
                "version": env!("CARGO_PKG_VERSION"),
                "description": "Every master takes every request. The APIs of Mesos are described by its protobuf files.",
            },
            "tags": self.tags,
            "paths": self.paths,
            "security": [{}, {"token": []}, {"password": []}],
            "components": {
                "schemas": schemas,
                "responses": {"Error": {
                    "description": "The request was refused (4XX), an agent failed (502), or there is no leader or no capacity (503).",
                    "content": {JSON: {"schema": error}, TEXT: {}},
                }},
                "securitySchemes": {
                    "token": {"type": "http", "scheme": "bearer"},
                    "password": {"type": "http", "scheme": "basic"},
                },
            },
        });
        rename_inputs(&mut document);
        document
    }
}

impl Operation<'_> {
    pub(super) fn query<T: JsonSchema>(self, name: &str, description: &str) -> Self {
        let schema = self.inputs.subschema_for::<T>();
        let parameter =
            json!({"name": name, "in": "query", "description": description, "schema": schema});
        self.value["parameters"]
            .as_array_mut()
            .expect("a list")
            .push(parameter);
        self
    }

    pub(super) fn takes<T: JsonSchema>(self) -> Self {
        let schema = self.inputs.subschema_for::<T>();
        self.value["requestBody"] =
            json!({"required": true, "content": {JSON: {"schema": schema}}});
        self
    }

    /// A second call for the same status adds an alternative.
    pub(super) fn returns<T: JsonSchema>(self, status: u16) -> Self {
        let schema = self.outputs.subschema_for::<T>();
        self.respond(status, JSON, schema.into())
    }

    /// A response with the status 200 that has its value in one field.
    pub(super) fn returns_field<T: JsonSchema>(self, name: &str) -> Self {
        let schema = self.outputs.subschema_for::<T>();
        self.respond(
            200,
            JSON,
            json!({"type": "object", "required": [name], "properties": {name: schema}}),
        )
    }

    pub(super) fn returns_media(self, status: u16, media_type: &str) -> Self {
        self.respond(status, media_type, json!({}))
    }

    pub(super) fn returns_nothing(self, status: u16) -> Self {
        self.value["responses"][status.to_string()]["description"] = "Success".into();
        self
    }

    fn respond(self, status: u16, media_type: &str, schema: Value) -> Self {
        let slot =
            &mut self.value["responses"][status.to_string()]["content"][media_type]["schema"];
        *slot = match slot.take() {
            Value::Null => schema,
            earlier => json!({"anyOf": [earlier, schema]}),
        };
        self.returns_nothing(status)
    }
}

/// Adapts a schema to generators of clients.
fn simplify(schema: &mut Schema) {
    // Not all of them read `true` as the schema of any value.
    if schema.as_bool() == Some(true) {
        schema.ensure_object();
    }
    // Generated clients send defaults, and a partial update of an app would reset its other fields.
    if let Some(default) = schema
        .remove("default")
        .filter(|it| it.as_f64().is_some_and(|it| it != 0.0) || *it == true)
    {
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
    if schema
        .get("format")
        .and_then(Value::as_str)
        .is_some_and(|it| it.starts_with("uint"))
    {
        schema.insert("format".to_owned(), "int64".into());
    }
    // An enum whose variants are documented.
    let words = |it: &Value| {
        it["enum"]
            .as_array()
            .cloned()
            .or_else(|| Some(vec![it.get("const")?.clone()]))
    };
    if let Some(all) = schema
        .get("oneOf")
        .and_then(|it| it.as_array()?.iter().map(words).collect::<Option<Vec<_>>>())
    {
        schema.remove("oneOf");
        schema.insert("type".to_owned(), "string".into());
        schema.insert("enum".to_owned(), all.concat().into());
    }
}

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
