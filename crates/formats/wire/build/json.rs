//! Code generator of each Mesos message's JSON reader, JSON writer and table of required fields (its shape).
//!
//! The code it writes is thin: one `match` over the field names that calls the functions of
//! `crate::json`, which hold all the rules.
//!
//! The required fields of a message are numbered in the order of their declaration. That number is the field's *bit* in
//! the set of fields that a reader has seen.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use crate::names;
use crate::schema::{Cardinality, Field, FieldType, Message, Schema};

/// Optional fields whose default value is not written although the schema has one: both are
/// deprecated, and real masters leave them out.
const UNWRITTEN_DEFAULTS: [(&str, &str); 2] = [
    ("mesos.v1.FrameworkInfo", "role"),
    ("mesos.v1.Resource", "role"),
];

/// Lists that real masters write even when they are empty.
const WRITTEN_WHEN_EMPTY: [(&str, &str); 8] = [
    ("mesos.v1.master.Response.GetAgents", "agents"),
    ("mesos.v1.master.Response.GetAgents", "recovered_agents"),
    ("mesos.v1.master.Response.GetExecutors", "executors"),
    ("mesos.v1.master.Response.GetFrameworks", "frameworks"),
    (
        "mesos.v1.master.Response.GetFrameworks",
        "completed_frameworks",
    ),
    ("mesos.v1.master.Response.GetTasks", "tasks"),
    ("mesos.v1.master.Response.GetTasks", "completed_tasks"),
    ("mesos.v1.master.Response.GetTasks", "unreachable_tasks"),
];

/// The generated source.
pub(crate) fn generate(schema: &Schema) -> String {
    for (message, field) in UNWRITTEN_DEFAULTS.iter().chain(&WRITTEN_WHEN_EMPTY) {
        assert!(
            schema.messages[*message]
                .fields
                .iter()
                .any(|f| f.name == *field),
            "{message}.{field} is named in a list of exceptions but does not exist"
        );
    }
    let with_required = schema.with_required_fields();
    let shape_ids: BTreeMap<&str, usize> = schema
        .messages
        .keys()
        .enumerate()
        .map(|(i, name)| (name.as_str(), i))
        .collect();
    let mut out = String::new();
    for (name, path) in &schema.enums {
        let _ = writeln!(out, "enum_names!({path}); // {name}");
    }
    for message in schema.messages.values().filter(|m| !m.is_map_entry) {
        let mut generator = Generator {
            schema,
            message,
            out: &mut out,
        };
        generator.emit_trait_impls(shape_ids[message.full_name.as_str()]);
        generator.emit_shape(&shape_ids, &with_required);
    }
    out
}

/// A macro that hands every message with its name to another macro.
pub(crate) fn every_message(schema: &Schema) -> String {
    let mut out = String::from("macro_rules! every_message { ($to:ident) => { $to! {\n");
    for message in schema.messages.values().filter(|m| !m.is_map_entry) {
        let path = names::path(&message.package, &message.nested_name);
        let path = path.replacen("crate::", "regency_wire::", 1);
        let _ = writeln!(out, "\"{}\" => {path},", message.full_name);
    }
    out.push_str("} } }\n");
    out
}

struct Generator<'a> {
    schema: &'a Schema,
    message: &'a Message,
    out: &'a mut String,
}

impl Generator<'_> {
    fn emit_line(&mut self, text: &str) {
        self.out.push_str(text);
        self.out.push('\n');
    }

    fn emit_trait_impls(&mut self, shape_id: usize) {
        let message = self.message;
        let path = names::path(&message.package, &message.nested_name);
        let short = message
            .nested_name
            .rsplit('.')
            .next()
            .unwrap_or(&message.nested_name);
        self.emit_line(&format!("json_message!({path});"));
        self.emit_line(&format!("impl WireMessage for {path} {{"));
        self.emit_line(&format!("const NAME: &'static str = \"{short}\";"));
        self.emit_line(&format!(
            "fn shape() -> &'static Shape {{ &SHAPE_{shape_id} }}"
        ));
        self.emit_read_field();
        self.emit_write_fields();
        self.emit_line("}");
    }

    /// Generates `read_field`, with one match arm for each field and one for its older name.
    fn emit_read_field(&mut self) {
        let message = self.message;
        self.emit_line(
            "fn read_field<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A, \
             seen: &mut SeenFields, cx: &mut ReadContext) -> Result<(), A::Error> {",
        );
        if message.fields.is_empty() {
            return self.emit_line("let _ = (key, seen, cx); read::skip_value(map) }");
        }
        self.emit_line("let _ = (&mut *seen, &mut *cx); match key {");
        let mut bit = 0;
        for field in &message.fields {
            let read = self.read_expression(field, bit);
            self.emit_line(&format!("\"{}\" => {read},", field.name));
            if let Some(alias) = self.older_name(&field.name) {
                let unset = match field.cardinality {
                    Cardinality::Required => format!("!seen.contains({bit})"),
                    Cardinality::Optional if field.oneof.is_none() => {
                        format!("self.{}.is_none()", names::field(&field.name))
                    }
                    _ => format!("self.{}.is_empty()", names::field(&field.name)),
                };
                self.emit_line(&format!("\"{alias}\" if {unset} => {read},"));
            }
            bit += usize::from(field.cardinality == Cardinality::Required);
        }
        assert!(
            bit <= 64,
            "{} has too many required fields",
            message.full_name
        );
        self.emit_line("_ => read::skip_value(map), } }");
    }

    /// Returns the field's name in the older API, which uses "slave" for "agent".
    fn older_name(&self, name: &str) -> Option<String> {
        let older = name.replace("agent", "slave");
        let taken = self.message.fields.iter().any(|field| field.name == older);
        (older != name && !taken).then_some(older)
    }

    /// The expression that reads one field.
    fn read_expression(&self, field: &Field, bit: usize) -> String {
        let name = &field.name;
        let rust_field = names::field(&field.name);
        let codec = self.codec_type(&field.kind);
        if let Some(oneof) = &field.oneof {
            let path = names::oneof_path(&self.message.package, &self.message.nested_name, oneof);
            let variant = names::camel(name);
            let value = if field.boxed {
                "Box::new(value)"
            } else {
                "value"
            };
            return format!(
                "{{ if let Some(value) = read::value::<{codec}, A>(\"{name}\", false, map, cx)? \
                 {{ self.{} = Some({path}::{variant}({value})); }} Ok(()) }}",
                names::field(oneof)
            );
        }
        match field.cardinality {
            Cardinality::Required => format!(
                "read::required::<{codec}, A>(&mut self.{rust_field}, {bit}, seen, \"{name}\", map, cx)"
            ),
            Cardinality::Implicit => {
                format!("read::implicit::<{codec}, A>(&mut self.{rust_field}, \"{name}\", map, cx)")
            }
            Cardinality::Optional if field.boxed => {
                format!("read::boxed::<{codec}, A>(&mut self.{rust_field}, \"{name}\", map, cx)")
            }
            Cardinality::Optional => {
                format!("read::optional::<{codec}, A>(&mut self.{rust_field}, \"{name}\", map, cx)")
            }
            Cardinality::List => {
                format!("read::list::<{codec}, A>(&mut self.{rust_field}, \"{name}\", map, cx)")
            }
            Cardinality::Map => {
                format!(
                    "read::map_field::<{codec}, A>(&mut self.{rust_field}, \"{name}\", map, cx)"
                )
            }
        }
    }

    fn emit_write_fields(&mut self) {
        let message = self.message;
        self.emit_line(
            "fn write_fields<M: SerializeMap>(&self, map: &mut M) -> Result<(), M::Error> {",
        );
        for field in &message.fields {
            let line = self.write_statement(field);
            self.emit_line(&line);
        }
        self.emit_line("let _ = map; Ok(()) }");
    }

    /// The statement that writes one field.
    fn write_statement(&self, field: &Field) -> String {
        let name = &field.name;
        let rust_field = names::field(&field.name);
        let codec = self.codec_type(&field.kind);
        let key = (self.message.full_name.as_str(), name.as_str());
        if let Some(oneof) = &field.oneof {
            let path = names::oneof_path(&self.message.package, &self.message.nested_name, oneof);
            return format!(
                "if let Some({path}::{}(value)) = &self.{} \
                 {{ write::value::<{codec}, M>(\"{name}\", value, map)?; }}",
                names::camel(name),
                names::field(oneof)
            );
        }
        match field.cardinality {
            Cardinality::Required => {
                format!("write::value::<{codec}, M>(\"{name}\", &self.{rust_field}, map)?;")
            }
            Cardinality::Implicit => {
                format!("write::implicit::<{codec}, M>(\"{name}\", &self.{rust_field}, map)?;")
            }
            Cardinality::Optional if field.has_default && !UNWRITTEN_DEFAULTS.contains(&key) => {
                // The accessor of the generated type, named as the field, gives the value or the default.
                let access = &rust_field;
                match &field.kind {
                    FieldType::Enum(_) => format!(
                        "write::value::<{codec}, M>(\"{name}\", &(self.{access}() as i32), map)?;"
                    ),
                    FieldType::Scalar("Text") => {
                        format!("map.serialize_entry(\"{name}\", self.{access}())?;")
                    }
                    _ => format!("write::value::<{codec}, M>(\"{name}\", &self.{access}(), map)?;"),
                }
            }
            Cardinality::Optional => format!(
                "if let Some(value) = &self.{rust_field} \
                 {{ write::value::<{codec}, M>(\"{name}\", value, map)?; }}"
            ),
            Cardinality::List => {
                let write =
                    format!("write::list::<{codec}, M>(\"{name}\", &self.{rust_field}, map)?;");
                if WRITTEN_WHEN_EMPTY.contains(&key) {
                    write
                } else {
                    format!("if !self.{rust_field}.is_empty() {{ {write} }}")
                }
            }
            Cardinality::Map => format!(
                "if !self.{rust_field}.is_empty() \
                 {{ write::map_field::<{codec}, M>(\"{name}\", &self.{rust_field}, map)?; }}"
            ),
        }
    }

    /// Generates the static `SHAPE_n`, with a row for each field that is required or contains a required one.
    fn emit_shape(&mut self, ids: &BTreeMap<&str, usize>, with_required: &BTreeSet<String>) {
        let message = self.message;
        // The rows are sorted by field number, because `crate::required` does a binary search in them.
        let mut rows: Vec<(i32, String)> = Vec::new();
        let mut bit = 0;
        for field in &message.fields {
            let required = field.cardinality == Cardinality::Required;
            let nested = match &field.kind {
                FieldType::Message(name) if with_required.contains(name) => {
                    format!("Some(&SHAPE_{})", ids[name.as_str()])
                }
                _ => "None".to_owned(),
            };
            if required || nested != "None" {
                let is_known = match &field.kind {
                    FieldType::Enum(name) if required => {
                        format!("Some(<{} as WireEnum>::is_known)", self.schema.enums[name])
                    }
                    _ => "None".to_owned(),
                };
                let occurs = match field.cardinality {
                    Cardinality::Required => format!("Occurs::Required({bit})"),
                    Cardinality::List => "Occurs::List".to_owned(),
                    Cardinality::Map => "Occurs::Map".to_owned(),
                    Cardinality::Optional | Cardinality::Implicit => "Occurs::Optional".to_owned(),
                };
                rows.push((
                    field.number,
                    format!(
                        "FieldShape {{ number: {}, name: \"{}\", occurs: {occurs}, \
                         nested: {nested}, is_known: {is_known} }},",
                        field.number, field.name
                    ),
                ));
            }
            bit += usize::from(required);
        }
        rows.sort();
        let required: Vec<String> = message
            .fields
            .iter()
            .filter(|field| field.cardinality == Cardinality::Required)
            .map(|field| format!("\"{}\"", field.name))
            .collect();
        self.emit_line(&format!(
            "static SHAPE_{}: Shape = Shape {{ required: &[{}], fields: &[",
            ids[message.full_name.as_str()],
            required.join(", ")
        ));
        for (_, row) in rows {
            self.emit_line(&row);
        }
        self.emit_line("] };");
    }

    fn codec_type(&self, kind: &FieldType) -> String {
        match kind {
            FieldType::Scalar(name) => (*name).to_owned(),
            FieldType::Enum(name) => format!("EnumOf<{}>", self.schema.enums[name]),
            FieldType::Message(name) => {
                let message = &self.schema.messages[name];
                format!(
                    "MessageOf<{}>",
                    names::path(&message.package, &message.nested_name)
                )
            }
        }
    }
}
