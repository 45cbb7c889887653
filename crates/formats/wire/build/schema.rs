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
    Text,
    /// A number, bytes or a boolean.
    Scalar,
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
    pub(crate) fn new(set: &FileDescriptorSet) -> Self {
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
        Type::String => FieldType::Text,
        Type::Bytes
        | Type::Bool
        | Type::Double
        | Type::Int32
        | Type::Int64
        | Type::Uint32
        | Type::Uint64 => FieldType::Scalar,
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
    }
}
