//! The JSON writer of Mesos messages.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Serialize, SerializeMap, SerializeSeq, Serializer};

use super::codec::JsonValue;
use crate::message::WireMessage;

/// A message in its JSON form, for any serializer.
#[derive(Debug)]
pub struct AsJson<'a, M>(pub &'a M);

impl<M: WireMessage> Serialize for AsJson<'_, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        JsonValue::Object(self.0).serialize(serializer)
    }
}

impl Serialize for JsonValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The first error; nothing is written after it.
        let mut result = Ok(());
        match *self {
            Self::Text(text) => serializer.serialize_str(text),
            Self::Blob(bytes) => serializer.serialize_str(&STANDARD.encode(bytes)),
            Self::Bool(value) => serializer.serialize_bool(value),
            Self::Signed(value) => serializer.serialize_i64(value),
            Self::Unsigned(value) => serializer.serialize_u64(value),
            Self::Float(value) if value.is_finite() => serializer.serialize_f64(value),
            Self::Float(value) if value.is_nan() => serializer.serialize_str("NaN"),
            Self::Float(value) if value > 0.0 => serializer.serialize_str("Infinity"),
            Self::Float(_) => serializer.serialize_str("-Infinity"),
            Self::Object(entries) => {
                let mut map = serializer.serialize_map(None)?;
                entries.write_entries(&mut |key, value| {
                    if result.is_ok() {
                        result = map.serialize_entry(key, &value);
                    }
                });
                result.and_then(|()| map.end())
            }
            Self::List(entries) => {
                let mut list = serializer.serialize_seq(None)?;
                entries.write_entries(&mut |_, value| {
                    if result.is_ok() {
                        result = list.serialize_element(&value);
                    }
                });
                result.and_then(|()| list.end())
            }
        }
    }
}
