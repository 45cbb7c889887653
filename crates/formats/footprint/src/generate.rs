//! Code generator of message layouts, for the build script of a crate whose prost messages are below `crate::proto`.
//!
//! A *layout* is a static with the size of a message's struct and with its strings, lists and nested messages. From it,
//! this crate estimates the memory of a request before it is decoded.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use heck::{ToSnakeCase as _, ToUpperCamelCase as _};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// The assumed size of a map entry, which has no struct.
const MAP_ENTRY_BYTES: usize = 256;

struct Message<'a> {
    descriptor: &'a DescriptorProto,
    /// The Rust path of its struct.
    path: String,
    /// The name of the static with its layout.
    name: String,
}

impl Message<'_> {
    fn is_map_entry(&self) -> bool {
        let options = self.descriptor.options.as_ref();
        options.is_some_and(prost_types::MessageOptions::map_entry)
    }
}

/// By their full names, with a leading dot.
type Messages<'a> = BTreeMap<String, Message<'a>>;

/// Source that implements `HasLayout` for every message. If there are services, `request_layout(path)` gives the layout
/// of a method's requests.
#[must_use]
pub fn layouts(set: &FileDescriptorSet) -> String {
    let mut messages = Messages::new();
    for file in &set.file {
        let module = format!("crate::proto::{}", file.package().replace('.', "::"));
        let scope = format!(".{}", file.package());
        collect(&file.message_type, &scope, &module, &mut messages);
    }
    let mut out = "use regency_footprint::{Field, HasLayout, Kind, Layout};\n".to_owned();
    for message in messages.values() {
        write_message(message, &messages, &mut out);
    }
    write_request_layout(set, &messages, &mut out);
    out
}

/// Writes the function `request_layout`, if there are any methods.
fn write_request_layout(set: &FileDescriptorSet, messages: &Messages<'_>, out: &mut String) {
    let mut methods = String::new();
    for file in &set.file {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let layout = &messages[method.input_type()].name;
                methods += &format!("{path:?} => Some(&{layout}),\n");
            }
        }
    }
    if !methods.is_empty() {
        *out +=
            "pub(crate) fn request_layout(path: &str) -> Option<&'static Layout> { match path {\n";
        *out += &methods;
        *out += "_ => None } }\n";
    }
}

/// Adds these messages and their nested ones. `scope` is their parent's name in protobuf, and `module` their Rust
/// module.
fn collect<'a>(all: &'a [DescriptorProto], scope: &str, module: &str, into: &mut Messages<'a>) {
    for descriptor in all {
        let full_name = format!("{scope}.{}", descriptor.name());
        let inner = format!("{module}::{}", descriptor.name().to_snake_case());
        collect(&descriptor.nested_type, &full_name, &inner, into);
        let message = Message {
            descriptor,
            path: format!("{module}::{}", descriptor.name().to_upper_camel_case()),
            name: format!("LAYOUT_{}", into.len()),
        };
        into.insert(full_name, message);
    }
}

fn write_message(message: &Message<'_>, all: &Messages<'_>, out: &mut String) {
    let Message { path, name, .. } = message;
    if !message.is_map_entry() {
        *out +=
            &format!("impl HasLayout for {path} {{ const LAYOUT: &'static Layout = &{name}; }}\n");
    }
    let size = if message.is_map_entry() {
        MAP_ENTRY_BYTES.to_string()
    } else {
        format!("size_of::<{path}>()")
    };
    *out += &format!("static {name}: Layout = Layout {{ size: {size}, fields: &[\n");
    for field in &message.descriptor.field {
        write_field(field, all, out);
    }
    *out += "] };\n";
}

fn write_field(field: &FieldDescriptorProto, all: &Messages<'_>, out: &mut String) {
    let is_repeated = field.label() == Label::Repeated;
    let kind = match (all.get(field.type_name()), field.r#type()) {
        (Some(entry), _) if entry.is_map_entry() => format!("MapEntry(&{})", entry.name),
        (Some(inner), _) => format!("Message(&{})", inner.name),
        (None, Type::String) => "Text".to_owned(),
        // Single numbers and byte strings are not part of a layout.
        _ if !is_repeated => return,
        (None, Type::Bytes) => "Bytes".to_owned(),
        (None, _) => "Number".to_owned(),
    };
    let number = field.number();
    let name = field.name();
    writeln!(
        out,
        "Field {{ number: {number}, name: {name:?}, is_repeated: {is_repeated}, kind: Kind::{kind} }},"
    )
    .expect("a string takes everything");
}
