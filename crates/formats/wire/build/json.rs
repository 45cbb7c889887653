//! Code generator of each Mesos message's JSON reader, JSON writer and table of required fields (its shape).
//!
//! The code it writes is thin: it hands each field to the reader or writer of `crate::json`, which hold
//! all the rules.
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
        self.emit_line(&format!("}} impl JsonObject for {path} {{"));
        self.emit_line(
            "fn required_fields(&self) -> &'static [&'static str] { Self::shape().required }",
        );
        self.emit_read_field();
        self.emit_line(&format!("}} impl Entries for {path} {{"));
        self.emit_write_entries();
        self.emit_line("}");
    }

    /// Generates `read_field`, with one match arm for each field and one for its older name.
    fn emit_read_field(&mut self) {
        let message = self.message;
        self.emit_line(
            "fn read_field(&mut self, key: &str, seen: SeenFields, read: FieldReader<'_>) {",
        );
        if message.fields.is_empty() {
            return self.emit_line("let _ = (key, seen, read); }");
        }
        self.emit_line("let _ = seen; #[allow(clippy::single_match)] match key {");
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
        self.emit_line("_ => {} } }");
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
        let bit = (field.cardinality == Cardinality::Required).then_some(bit);
        let number_of = match &field.kind {
            FieldType::Enum(name) => format!("Some({}::number_of)", self.schema.enums[name]),
            _ => "None".to_owned(),
        };
        let target =
            format!("&TargetField {{ name: \"{name}\", bit: {bit:?}, number_of: {number_of} }}");
        match &field.oneof {
            Some(oneof) => format!(
                "{{ let mut value = None; read({target}, &mut value); \
                 if let Some(value) = value {{ self.{} = Some({}(value)); }} }}",
                names::field(oneof),
                self.variant_path(oneof, name),
            ),
            None => format!("read({target}, &mut self.{})", names::field(name)),
        }
    }

    fn variant_path(&self, oneof: &str, field: &str) -> String {
        let path = names::oneof_path(&self.message.package, &self.message.nested_name, oneof);
        format!("{path}::{}", names::camel(field))
    }

    fn emit_write_entries(&mut self) {
        let message = self.message;
        self.emit_line("#[allow(clippy::collapsible_if)]");
        self.emit_line("fn write_entries(&self, write: EntryWriter<'_>) {");
        for field in &message.fields {
            let line = self.write_statement(field);
            self.emit_line(&line);
        }
        self.emit_line("let _ = write; }");
    }

    /// The statement that writes one field.
    fn write_statement(&self, field: &Field) -> String {
        let name = &field.name;
        let own = format!("self.{}", names::field(name));
        let key = (self.message.full_name.as_str(), name.as_str());
        let name_of = match &field.kind {
            FieldType::Enum(name) => Some(format!("{}::name_of", self.schema.enums[name])),
            _ => None,
        };
        let write = |value: &str| format!("write(\"{name}\", {value});");
        // A number that is not of its enum has no JSON form.
        let single = |value: &str| match &name_of {
            Some(name_of) => format!(
                "if let Some(name) = {name_of}({value}) {{ {} }}",
                write("JsonValue::Text(name)")
            ),
            None => write(&format!("{value}.to_json()")),
        };
        let present = single(if name_of.is_some() { "*value" } else { "value" });
        if let Some(oneof) = &field.oneof {
            let variant = self.variant_path(oneof, name);
            return format!(
                "if let Some({variant}(value)) = &self.{} {{ {present} }}",
                names::field(oneof)
            );
        }
        let unless_empty = |value: String| match WRITTEN_WHEN_EMPTY.contains(&key) {
            true => write(&value),
            false => format!("if !{own}.is_empty() {{ {} }}", write(&value)),
        };
        match field.cardinality {
            Cardinality::Required => single(&own),
            Cardinality::Implicit => format!("if !is_default(&{own}) {{ {} }}", single(&own)),
            // The accessor of the generated type, named as the field, gives the value or the default.
            Cardinality::Optional if field.has_default && !UNWRITTEN_DEFAULTS.contains(&key) => {
                match &field.kind {
                    FieldType::Enum(_) => single(&format!("{own}() as i32")),
                    FieldType::Text => write(&format!("JsonValue::Text({own}())")),
                    _ => single(&format!("{own}()")),
                }
            }
            Cardinality::Optional => format!("if let Some(value) = &{own} {{ {present} }}"),
            Cardinality::List => unless_empty(match &name_of {
                Some(name_of) => format!("JsonValue::List(&EnumList(&{own}, {name_of}))"),
                None => format!("JsonValue::List(&{own})"),
            }),
            Cardinality::Map => {
                assert!(name_of.is_none(), "{name} is a map of enums");
                unless_empty(format!("JsonValue::Object(&{own})"))
            }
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
}
