//! JSON conversion for each protobuf field type: strings, bytes, booleans, numbers, enums, messages.

use std::borrow::Cow;
use std::marker::PhantomData;

use base64::Engine;
use base64::alphabet;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
use bytes::Bytes;
use serde::de::{Error, MapAccess};
use serde::ser::{Serialize, Serializer};

use super::context::ReadContext;
use super::read;
use super::write::AsJson;
use crate::message::{WireEnum, WireMessage};

/// The field that a value is read for.
#[derive(Debug, Clone, Copy)]
pub(super) struct TargetField {
    pub(super) field: &'static str,
    /// Whether an unknown enum name is an error.
    pub(super) required: bool,
}

/// The JSON conversion of one protobuf field type.
///
/// Each `from_*` method handles one JSON type, and refuses it by default. `None` means that the field is left unset.
pub(super) trait FieldCodec {
    /// The Rust type it is held in.
    type Output: Default;

    fn from_str<E: Error>(
        _: &str,
        target: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<Self::Output>, E> {
        Err(wrong_json_type_error("string", target, cx))
    }

    fn from_bool<E: Error>(
        _: bool,
        target: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<Self::Output>, E> {
        Err(wrong_json_type_error("boolean", target, cx))
    }

    fn from_number<E: Error>(
        _: Number,
        target: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<Self::Output>, E> {
        Err(wrong_json_type_error("number", target, cx))
    }

    fn from_map<'de, A: MapAccess<'de>>(
        _: A,
        target: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<Self::Output>, A::Error> {
        Err(wrong_json_type_error("object", target, cx))
    }

    /// Writes the value; `None` when it has no JSON form, as a number that is not of the enum.
    fn to_json(value: &Self::Output) -> Option<impl Serialize + '_>;
}

/// The error for a value of the wrong JSON type.
pub(super) fn wrong_json_type_error<E: Error>(
    json_type: &str,
    target: TargetField,
    cx: &mut ReadContext,
) -> E {
    cx.record_mismatch(format!(
        "Not expecting a JSON {json_type} for field '{}'",
        target.field
    ))
}

/// A JSON number as the parser gives it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Number {
    Integer(i128),
    Float(f64),
}

impl Number {
    /// Parses a number given as a string.
    fn parse(text: &str) -> Option<Self> {
        match text.parse::<i128>() {
            Ok(integer) => Some(Self::Integer(integer)),
            Err(_) => text.parse::<f64>().ok().map(Self::Float),
        }
    }

    /// The integer part; `None` for NaN or a huge number. Mesos drops the fraction too (`JSON::Number::as` in stout).
    fn truncated(self) -> Option<i128> {
        match self {
            Self::Integer(integer) => Some(integer),
            // The bound is above every field's range, and below the point where the cast would saturate.
            Self::Float(float) if float.abs() < 1e30 => Some(float as i128),
            Self::Float(_) => None,
        }
    }

    fn to_f64(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
            Self::Float(float) => float,
        }
    }
}

fn invalid_value_error<E: Error>(
    expected: &str,
    value: &dyn std::fmt::Display,
    target: TargetField,
    cx: &mut ReadContext,
) -> E {
    cx.record_mismatch(format!(
        "Expecting {expected} for field '{}', not '{value}'",
        target.field
    ))
}

/// `string`.
pub(super) enum Text {}

impl FieldCodec for Text {
    type Output = String;

    fn from_str<E: Error>(
        text: &str,
        _: TargetField,
        _: &mut ReadContext,
    ) -> Result<Option<String>, E> {
        Ok(Some(text.to_owned()))
    }

    fn to_json(value: &String) -> Option<impl Serialize + '_> {
        Some(value)
    }
}

/// Takes base64 with `=` at its end and without.
const WITH_ANY_PADDING: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// `bytes`.
pub(super) enum Blob {}

impl FieldCodec for Blob {
    type Output = Bytes;

    fn from_str<E: Error>(
        text: &str,
        target: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<Bytes>, E> {
        // Some clients wrap the lines; Mesos ignores white space.
        let compact = if text.contains(char::is_whitespace) {
            Cow::Owned(text.split_ascii_whitespace().collect())
        } else {
            Cow::Borrowed(text)
        };
        match WITH_ANY_PADDING.decode(&*compact) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) => Err(cx.record_mismatch(format!(
                "Expecting base64 for field '{}': {error}",
                target.field
            ))),
        }
    }

    fn to_json(value: &Bytes) -> Option<impl Serialize + '_> {
        Some(AsBase64(value))
    }
}

struct AsBase64<'a>(&'a Bytes);

impl Serialize for AsBase64<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(self.0))
    }
}

/// `bool`.
pub(super) enum Bool {}

impl FieldCodec for Bool {
    type Output = bool;

    fn from_bool<E: Error>(
        value: bool,
        _: TargetField,
        _: &mut ReadContext,
    ) -> Result<Option<bool>, E> {
        Ok(Some(value))
    }

    fn from_str<E: Error>(
        text: &str,
        target: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<bool>, E> {
        match text {
            "true" => Ok(Some(true)),
            "false" => Ok(Some(false)),
            other => Err(invalid_value_error("a boolean", &other, target, cx)),
        }
    }

    fn to_json(value: &bool) -> Option<impl Serialize + '_> {
        Some(value)
    }
}

macro_rules! integer_codec {
    ($codec:ident, $type:ty, $name:literal) => {
        #[doc = concat!("`", $name, "`.")]
        pub(super) enum $codec {}

        impl FieldCodec for $codec {
            type Output = $type;

            fn from_number<E: Error>(
                number: Number,
                target: TargetField,
                cx: &mut ReadContext,
            ) -> Result<Option<$type>, E> {
                match number
                    .truncated()
                    .and_then(|integer| integer.try_into().ok())
                {
                    Some(value) => Ok(Some(value)),
                    None => Err(match number {
                        Number::Integer(integer) => {
                            invalid_value_error(concat!("a ", $name), &integer, target, cx)
                        }
                        Number::Float(float) => {
                            invalid_value_error(concat!("a ", $name), &float, target, cx)
                        }
                    }),
                }
            }

            fn from_str<E: Error>(
                text: &str,
                target: TargetField,
                cx: &mut ReadContext,
            ) -> Result<Option<$type>, E> {
                match Number::parse(text) {
                    Some(number) => Self::from_number(number, target, cx),
                    None => Err(invalid_value_error(concat!("a ", $name), &text, target, cx)),
                }
            }

            fn to_json(value: &$type) -> Option<impl Serialize + '_> {
                Some(value)
            }
        }
    };
}

integer_codec!(I32, i32, "32-bit integer");
integer_codec!(I64, i64, "64-bit integer");
integer_codec!(U32, u32, "32-bit unsigned integer");
integer_codec!(U64, u64, "64-bit unsigned integer");

/// `double`.
pub(super) enum F64 {}

impl FieldCodec for F64 {
    type Output = f64;

    fn from_number<E: Error>(
        number: Number,
        _: TargetField,
        _: &mut ReadContext,
    ) -> Result<Option<f64>, E> {
        Ok(Some(number.to_f64()))
    }

    fn from_str<E: Error>(
        text: &str,
        target: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<f64>, E> {
        match Number::parse(text) {
            Some(number) => Ok(Some(number.to_f64())),
            None => Err(invalid_value_error("a number", &text, target, cx)),
        }
    }

    fn to_json(value: &f64) -> Option<impl Serialize + '_> {
        Some(AsFloat(*value))
    }
}

struct AsFloat(f64);

impl Serialize for AsFloat {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.is_finite() {
            serializer.serialize_f64(self.0)
        } else if self.0.is_nan() {
            serializer.serialize_str("NaN")
        } else if self.0 > 0.0 {
            serializer.serialize_str("Infinity")
        } else {
            serializer.serialize_str("-Infinity")
        }
    }
}

/// An enum, held as its number.
pub(super) struct EnumOf<E>(PhantomData<E>);

impl<W: WireEnum> FieldCodec for EnumOf<W> {
    type Output = i32;

    fn from_str<E: Error>(
        name: &str,
        target: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<i32>, E> {
        match W::number_of(name) {
            None if target.required => Err(cx.record_mismatch(format!(
                "Unknown name '{name}' for required field '{}'",
                target.field
            ))),
            number => Ok(number),
        }
    }

    fn to_json(value: &i32) -> Option<impl Serialize + '_> {
        W::name_of(*value)
    }
}

/// A message.
pub(super) struct MessageOf<M>(PhantomData<M>);

impl<M: WireMessage> FieldCodec for MessageOf<M> {
    type Output = M;

    fn from_map<'de, A: MapAccess<'de>>(
        map: A,
        _: TargetField,
        cx: &mut ReadContext,
    ) -> Result<Option<M>, A::Error> {
        let mut message = M::default();
        read::object(&mut message, map, cx)?;
        Ok(Some(message))
    }

    fn to_json(value: &M) -> Option<impl Serialize + '_> {
        Some(AsJson(value))
    }
}
