//! A flat model of the protobuf descriptors (messages, fields, enums), for the code generator.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet,
};

use crate::names;

/// The cardinality of a field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cardinality {
    /// `required` of proto2.
    Required,
    /// `optional`, or a member of a oneof.
    Optional,
    /// A plain field of proto3, which is zero when absent.
    Implicit,
    /// `repeated`.
    List,
    /// `map<string, …>`.
    Map,
}

/// The type of a field's values.
#[derive(Clone)]
pub(crate) enum FieldType {
    /// A number, string, bytes or boolean; the name of its codec in `crate::json`.
    Scalar(&'static str),
    /// An enum, by full name.
    Enum(String),
    /// A message, by full name.
    Message(String),
}

/// A field of a message.
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) number: i32,
    pub(crate) cardinality: Cardinality,
    pub(crate) kind: FieldType,
    pub(crate) oneof: Option<String>,
    /// Whether the `.proto` file gives it a default value.
    pub(crate) has_default: bool,
    /// Whether it is held in a box: because it is large, or would contain itself.
    pub(crate) boxed: bool,
}

/// A message.
pub(crate) struct Message {
    /// Package and name, such as `mesos.v1.Offer.Operation`.
    pub(crate) full_name: String,
    pub(crate) package: String,
    /// Name within the package, such as `Offer.Operation`.
    pub(crate) nested_name: String,
    pub(crate) fields: Vec<Field>,
    /// Whether it is the hidden message behind an entry of a map.
    pub(crate) is_map_entry: bool,
}

/// Every message and enum, by full name.
pub(crate) struct Schema {
    pub(crate) messages: BTreeMap<String, Message>,
    /// Path of the Rust type of each enum.
    pub(crate) enums: BTreeMap<String, String>,
}

impl Schema {
    pub(crate) fn new(set: &FileDescriptorSet, boxed: &[&str]) -> Self {
        let mut schema = Self {
            messages: BTreeMap::new(),
            enums: BTreeMap::new(),
        };
        for file in &set.file {
            for message in &file.message_type {
                schema.add_message(file, "", message);
            }
            for descriptor in &file.enum_type {
                schema.add_enum(file, "", descriptor);
            }
        }
        schema.mark_recursive();
        for path in boxed {
            schema.mark_boxed(path);
        }
        schema
    }

    fn add_message(&mut self, file: &FileDescriptorProto, parent: &str, message: &DescriptorProto) {
        let nested_name = format!("{parent}{}", message.name());
        for child in &message.nested_type {
            self.add_message(file, &format!("{nested_name}."), child);
        }
        for descriptor in &message.enum_type {
            self.add_enum(file, &format!("{nested_name}."), descriptor);
        }
        let map_entries: BTreeMap<String, &DescriptorProto> = message
            .nested_type
            .iter()
            .filter(|child| child.options.as_ref().is_some_and(|o| o.map_entry()))
            .map(|child| {
                let name = format!(".{}.{nested_name}.{}", file.package(), child.name());
                (name, child)
            })
            .collect();
        let fields = message
            .field
            .iter()
            .map(|field| {
                let entry = map_entries.get(field.type_name()).copied();
                convert_field(file, message, field, entry)
            })
            .collect();
        let full_name = format!("{}.{nested_name}", file.package());
        self.messages.insert(
            full_name.clone(),
            Message {
                full_name,
                package: file.package().to_owned(),
                nested_name,
                fields,
                is_map_entry: message.options.as_ref().is_some_and(|o| o.map_entry()),
            },
        );
    }

    fn add_enum(
        &mut self,
        file: &FileDescriptorProto,
        parent: &str,
        descriptor: &EnumDescriptorProto,
    ) {
        let nested_name = format!("{parent}{}", descriptor.name());
        self.enums.insert(
            format!("{}.{nested_name}", file.package()),
            names::path(file.package(), &nested_name),
        );
    }

    /// The messages that `from` contains at any depth, not counting those in lists and maps.
    fn messages_contained_inline(&self, from: &str) -> BTreeSet<String> {
        let mut visited = BTreeSet::new();
        let mut todo = vec![from.to_owned()];
        while let Some(name) = todo.pop() {
            for field in &self.messages[&name].fields {
                let is_inline = !matches!(field.cardinality, Cardinality::List | Cardinality::Map);
                if let FieldType::Message(next) = &field.kind
                    && is_inline
                    && !visited.contains(next)
                {
                    visited.insert(next.clone());
                    todo.push(next.clone());
                }
            }
        }
        visited
    }

    fn mark_boxed(&mut self, path: &str) {
        let found = path.rsplit_once('.').and_then(|(message, name)| {
            let fields = &mut self.messages.get_mut(message)?.fields;
            fields.iter_mut().find(|field| field.name == name)
        });
        found
            .unwrap_or_else(|| panic!("there is no field {path} to box"))
            .boxed = true;
    }

    /// Marks as boxed each field through which a message would contain itself, as prost does.
    fn mark_recursive(&mut self) {
        let mut boxed = Vec::new();
        for message in self.messages.values() {
            for (i, field) in message.fields.iter().enumerate() {
                if let FieldType::Message(target) = &field.kind
                    && !matches!(field.cardinality, Cardinality::List | Cardinality::Map)
                    && (*target == message.full_name
                        || self
                            .messages_contained_inline(target)
                            .contains(&message.full_name))
                {
                    boxed.push((message.full_name.clone(), i));
                }
            }
        }
        for (name, i) in boxed {
            if let Some(message) = self.messages.get_mut(&name) {
                message.fields[i].boxed = true;
            }
        }
    }

    /// The messages in which, or in a part of which, a field is required.
    pub(crate) fn with_required_fields(&self) -> BTreeSet<String> {
        let mut found: BTreeSet<String> = BTreeSet::new();
        loop {
            let before = found.len();
            for message in self.messages.values() {
                let has_required = message.fields.iter().any(|field| {
                    field.cardinality == Cardinality::Required
                        || matches!(&field.kind, FieldType::Message(name) if found.contains(name))
                });
                if has_required {
                    found.insert(message.full_name.clone());
                }
            }
            if found.len() == before {
                return found;
            }
        }
    }
}

fn convert_field(
    file: &FileDescriptorProto,
    message: &DescriptorProto,
    field: &FieldDescriptorProto,
    map_entry: Option<&DescriptorProto>,
) -> Field {
    // The entry of a map has two fields: the key, then the value.
    let value = map_entry.map_or(field, |entry| &entry.field[1]);
    let type_name = value.type_name().trim_start_matches('.').to_owned();
    let kind = match value.r#type() {
        Type::Message => FieldType::Message(type_name),
        Type::Enum => FieldType::Enum(type_name),
        Type::String => FieldType::Scalar("Text"),
        Type::Bytes => FieldType::Scalar("Blob"),
        Type::Bool => FieldType::Scalar("Bool"),
        Type::Double => FieldType::Scalar("F64"),
        Type::Int32 => FieldType::Scalar("I32"),
        Type::Int64 => FieldType::Scalar("I64"),
        Type::Uint32 => FieldType::Scalar("U32"),
        Type::Uint64 => FieldType::Scalar("U64"),
        other => panic!("no JSON mapping for {other:?} of field {}", field.name()),
    };
    let oneof = field
        .oneof_index
        .filter(|_| !field.proto3_optional())
        .map(|i| message.oneof_decl[i as usize].name().to_owned());
    let cardinality = match field.label() {
        Label::Required => Cardinality::Required,
        Label::Repeated if map_entry.is_some() => Cardinality::Map,
        Label::Repeated => Cardinality::List,
        Label::Optional
            if file.syntax() == "proto3"
                && oneof.is_none()
                && !field.proto3_optional()
                && !matches!(kind, FieldType::Message(_)) =>
        {
            Cardinality::Implicit
        }
        Label::Optional => Cardinality::Optional,
    };
    Field {
        name: field.name().to_owned(),
        number: field.number(),
        cardinality,
        kind,
        oneof,
        has_default: field.default_value.is_some(),
        boxed: false,
    }
}
