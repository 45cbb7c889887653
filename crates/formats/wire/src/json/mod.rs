//! The JSON mapping of Mesos, read and written directly into and from the generated types.
//!
//! The rules, which are Mesos' and in places looser than protobuf's own mapping:
//!
//! - field names are those of the `.proto` files; where they say `agent`, `slave` is understood
//!   too unless the newer name is there as well; unknown keys are skipped, `null` means unset;
//! - a number or boolean may come as a string, a whole number with a fraction of zero, a float as
//!   `"Infinity"`; bytes are base64; a single value stands for a list of one;
//! - an enum is a name; an unknown one leaves an optional field unset and is an error for a
//!   required one;
//! - the writer emits fields that are set, lists that are not empty, and optional fields with a default value;
//!   a handful of exceptions, seen on real masters, are listed in `build/json.rs`.
//!
//! Errors name the field, and list all missing required fields together,
//! with their paths. Nothing passes through `serde_json::Value`.

mod codec;
mod context;
mod fields;
mod read;
mod write;

use std::borrow::Cow;

use serde::de::{DeserializeSeed, IgnoredAny};

pub(crate) use context::{FieldPath, MISSING_REPORTED_MAX, SeenFields, missing_fields_text};
pub(crate) use fields::JsonObject;
pub use read::deserialize;
pub use write::AsJson;

use codec::{Element, JsonValue, TargetField};
use context::ReadContext;
use fields::{Entries, EntryWriter, EnumList, FieldReader};

use crate::message::{WireEnum, WireMessage};
use crate::required::{FieldShape, Occurs, Shape};

/// A failure to read a message from JSON.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// The text is not JSON.
    #[error("syntax error at line {line} near: {near}")]
    Syntax {
        /// Line of the offending character, from one.
        line: usize,
        /// The rest of that line, shortened.
        near: String,
    },
    /// The text is JSON, but not this message; the error names the field.
    #[error("{0}")]
    Mismatch(String),
}

/// Maximum number of characters of the offending line that an error text quotes.
const NEAR_CHARS_MAX: usize = 200;

/// Reads a message from a JSON text.
///
/// # Errors
/// When the text is not JSON, a value does not fit its field, or a required field is missing.
pub fn from_slice<M: WireMessage>(bytes: &[u8]) -> Result<M, JsonError> {
    let mut message = M::default();
    read_into(&mut message, bytes)?;
    Ok(message)
}

fn read_into(message: &mut dyn JsonObject, bytes: &[u8]) -> Result<(), JsonError> {
    let mut cx = ReadContext::default();
    let mut reader = serde_json::Deserializer::from_slice(bytes);
    let read = read::RootVisitor::new(message, &mut cx)
        .deserialize(&mut reader)
        .and_then(|()| reader.end());
    let recorded_error = cx.into_error_text();
    // A missing required field is recorded without stopping the read, so a successful read can still have an error.
    let Err(error) = read else {
        return match recorded_error {
            None => Ok(()),
            Some(text) => Err(JsonError::Mismatch(text)),
        };
    };
    if !error.is_data() {
        return Err(syntax_error(bytes, &error));
    }
    // Reading stopped at a mismatch. A syntax error later in the text takes precedence, so look for one.
    if let Err(syntax) = serde_json::from_slice::<IgnoredAny>(bytes) {
        return Err(syntax_error(bytes, &syntax));
    }
    Err(JsonError::Mismatch(
        recorded_error.unwrap_or_else(|| error.to_string()),
    ))
}

/// Writes a message as compact JSON.
#[must_use]
pub fn to_vec<M: WireMessage>(message: &M) -> Vec<u8> {
    write_object(message)
}

fn write_object(message: &dyn Entries) -> Vec<u8> {
    serde_json::to_vec(&JsonValue::Object(message))
        .expect("writing to memory and string keys cannot fail")
}

fn syntax_error(bytes: &[u8], error: &serde_json::Error) -> JsonError {
    let line = bytes
        .split(|&b| b == b'\n')
        .nth(error.line().saturating_sub(1));
    let from = error.column().saturating_sub(1);
    let near = match line.and_then(|line| line.get(from..)) {
        Some(rest) if !error.is_eof() => String::from_utf8_lossy(rest),
        _ => Cow::Borrowed(""),
    };
    JsonError::Syntax {
        line: error.line(),
        near: near
            .chars()
            .filter(|c| !c.is_control())
            .take(NEAR_CHARS_MAX)
            .collect(),
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Lets serde read and write a message inside other values, in the same mapping.
macro_rules! json_message {
    ($message:ty) => {
        impl serde::Serialize for $message {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                AsJson(self).serialize(serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $message {
            fn deserialize<D: serde::Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
                read::deserialize(reader)
            }
        }
    };
}

/// Gives an enum its names; the generated type knows them, but not through a trait.
macro_rules! enum_names {
    ($enum_type:ty) => {
        impl WireEnum for $enum_type {
            fn number_of(name: &str) -> Option<i32> {
                Self::from_str_name(name)
                    .or_else(|| Self::from_str_name(&name.replace("SLAVE", "AGENT")))
                    .map(|variant| variant as i32)
            }

            fn name_of(number: i32) -> Option<&'static str> {
                Self::try_from(number)
                    .ok()
                    .map(|variant| variant.as_str_name())
            }
        }
    };
}

include!(concat!(env!("OUT_DIR"), "/mesos_json.rs"));

#[cfg(test)]
mod tests;
