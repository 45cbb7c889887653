//! The description of the fields of a definition. APIs use it for the spelling of enumerations and to find unknown
//! fields, and the command line to convert the values of YAML files.
//!
//! It is derived from the JSON schema of the definition's type. `#[schemars(extend(...))]` adds what types do not say:
//!
//! - `x-unit`: `cpus` or `MiB`.
//! - `x-words`: the words that a `String` may be, or the aliases of an enum's variants.
//! - `x-opaque`: the value is not inspected.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::Value;

use self::FieldType::{
    Any, Boolean, Cpus, DefinitionList, List, Map, Mebibytes, Number, Object, Text, Word,
};

/// The type of a field's value.
#[derive(Debug, Clone)]
pub enum FieldType {
    /// Any value; it is not inspected.
    Any,
    /// A string.
    Text,
    /// `true` or `false`.
    Boolean,
    /// A number without a unit.
    Number,
    /// A number of processors.
    Cpus,
    /// A size in MiB.
    Mebibytes,
    /// One of these words, in any case.
    Word(Vec<String>),
    /// An array.
    List(Box<FieldType>),
    /// An array of definitions, which may be of the type that contains it.
    DefinitionList(&'static LazyLock<FieldType>),
    /// An object with any keys.
    Map(Box<FieldType>),
    /// An object with these keys.
    Object(BTreeMap<String, FieldType>),
}

/// Returns the name and the JSON schema of each field of the struct `T`, which must not contain itself.
pub fn field_schemas<T: JsonSchema>() -> impl Iterator<Item = (String, Value)> {
    let settings = SchemaSettings::default().with(|it| it.inline_subschemas = true);
    let schema = T::json_schema(&mut settings.into_generator()).to_value();
    let fields = schema["properties"].as_object().cloned();
    fields.into_iter().flatten()
}

impl FieldType {
    /// Derives the description of the struct `T`.
    #[must_use]
    pub fn from_struct<T: JsonSchema>() -> Self {
        Self::object(field_schemas::<T>().map(|(name, it)| (name, Self::from_schema(&it))))
    }

    /// Returns the type of an object with these fields.
    pub fn object(fields: impl IntoIterator<Item = (impl Into<String>, Self)>) -> Self {
        Object(
            fields
                .into_iter()
                .map(|(name, field_type)| (name.into(), field_type))
                .collect(),
        )
    }

    /// Translates the JSON schema of one value.
    fn from_schema(schema: &Value) -> Self {
        let mut words = listed_words(schema);
        // The schema of an enum or an `Option` can have one subschema for each variant.
        for variant in array_at(schema, "anyOf").chain(array_at(schema, "oneOf")) {
            match Self::from_schema(variant) {
                // This variant reveals nothing about the type. An example is the `null` of an `Option`.
                Any | Boolean => {}
                Word(more) => words.extend(more),
                // This variant holds data, so the value is not just a word. `FieldType` cannot express alternatives, so
                // the first such variant determines the type.
                other => return other,
            }
        }

        if schema["x-opaque"] == true {
            return Any;
        }
        if let Some(fields) = schema["properties"].as_object() {
            Self::object(
                fields
                    .iter()
                    .map(|(name, field)| (name, Self::from_schema(field))),
            )
        } else if !words.is_empty() {
            Word(words)
        } else {
            Self::from_unit_or_type(schema)
        }
    }

    /// Translates a schema that has neither fields nor words.
    fn from_unit_or_type(schema: &Value) -> Self {
        let has_type =
            |name: &str| schema["type"] == name || array_at(schema, "type").any(|it| it == name);
        let type_at = |keyword: &str| Box::new(Self::from_schema(&schema[keyword]));
        if schema["x-unit"] == "cpus" {
            Cpus
        } else if schema["x-unit"] == "MiB" {
            Mebibytes
        } else if has_type("object") {
            Map(type_at("additionalProperties"))
        } else if has_type("array") {
            List(type_at("items"))
        } else if has_type("string") {
            Text
        } else if has_type("number") || has_type("integer") {
            Number
        } else if has_type("boolean") {
            Boolean
        } else {
            Any
        }
    }

    /// Adds or replaces the field at `path`, such as `fetch/outputFile`. Panics if its parent is no object.
    pub fn insert(&mut self, path: &str, field_type: Self) {
        let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
        self.fields_mut(parent).insert(name.to_owned(), field_type);
    }

    /// Returns the fields of the object, or of the array's objects, at `path`.
    ///
    /// # Panics
    /// If there is no such object.
    pub fn fields_mut(&mut self, path: &str) -> &mut BTreeMap<String, Self> {
        let (name, rest) = path.split_once('/').unwrap_or((path, ""));
        match self {
            List(element) => element.fields_mut(path),
            Object(fields) => match name {
                "" => fields,
                _ => fields.get_mut(name).expect("a field").fields_mut(rest),
            },
            _ => unreachable!("paths are constants that name objects"),
        }
    }

    /// Returns the type of the member `key` of such an object; `None` if there is no such field.
    #[must_use]
    pub fn field(&self, key: &str) -> Option<&Self> {
        match self {
            Object(fields) => fields.get(key),
            Map(field_type) => Some(field_type),
            _ => Some(&Any),
        }
    }

    /// Returns the element type of such an array.
    #[must_use]
    pub fn element(&self) -> &Self {
        match self {
            List(field_type) => field_type,
            DefinitionList(field_type) => field_type,
            _ => &Any,
        }
    }

    /// Gives each enumeration its usual spelling. Marathon's `EnumVisitor` ignores case.
    pub fn normalize_enum_case(&self, value: &mut Value) {
        match (self, value) {
            (Word(words), Value::String(text)) => {
                if let Some(word) = words.iter().find(|it| it.eq_ignore_ascii_case(text)) {
                    word.clone_into(text);
                }
            }
            (List(_) | DefinitionList(_), Value::Array(items)) => {
                for item in items {
                    self.element().normalize_enum_case(item);
                }
            }
            (Object(fields), Value::Object(members)) => {
                for (name, field_type) in fields {
                    if let Some(member) = members.get_mut(name) {
                        field_type.normalize_enum_case(member);
                    }
                }
            }
            _ => {}
        }
    }
}

/// The words that a schema allows by itself, such as `RO` and `RW` in `{"enum": ["RO", "RW"]}`.
fn listed_words(schema: &Value) -> Vec<String> {
    array_at(schema, "enum")
        .chain(array_at(schema, "x-words"))
        .chain([&schema["const"]])
        .filter_map(Value::as_str)
        .map(String::from)
        .collect()
}

fn array_at<'a>(schema: &'a Value, keyword: &str) -> impl Iterator<Item = &'a Value> {
    schema[keyword].as_array().into_iter().flatten()
}
