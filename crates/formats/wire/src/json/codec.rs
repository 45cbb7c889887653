//! JSON conversion for each protobuf field type: strings, bytes, booleans, numbers, enums, messages.

use std::borrow::Cow;
use std::fmt::Display;

use base64::Engine;
use base64::alphabet;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;

use super::fields::{Entries, JsonObject};

/// The field that a value is read for.
#[derive(Debug)]
pub struct TargetField {
    pub(super) name: &'static str,
    /// Its bit, if it is required.
    pub(super) bit: Option<u32>,
    /// The number of a name, if it holds an enum.
    pub(super) number_of: Option<fn(&str) -> Option<i32>>,
}

impl TargetField {
    /// The error for a value of the wrong JSON type.
    pub(super) fn wrong_type(&self, json_type: &str) -> String {
        format!("Not expecting a JSON {json_type} for field '{}'", self.name)
    }

    fn invalid_value(&self, expected: &str, value: &dyn Display) -> String {
        format!(
            "Expecting {expected} for field '{}', not '{value}'",
            self.name
        )
    }
}

/// A value that was read, other than `null`, an array or an object.
#[derive(Debug, Clone, Copy)]
pub enum Token<'a> {
    /// A string.
    Text(&'a str),
    /// A boolean.
    Bool(bool),
    /// A number.
    Number(Number),
}

impl Token<'_> {
    pub(super) fn refusal(self, target: &TargetField) -> String {
        target.wrong_type(match self {
            Self::Text(_) => "string",
            Self::Bool(_) => "boolean",
            Self::Number(_) => "number",
        })
    }

    /// A number may come as a string.
    fn number(self, expected: &str, target: &TargetField) -> Result<Number, String> {
        match self {
            Self::Number(number) => Ok(number),
            Self::Text(text) => {
                Number::parse(text).ok_or_else(|| target.invalid_value(expected, &text))
            }
            Self::Bool(_) => Err(self.refusal(target)),
        }
    }

    fn integer<T: TryFrom<i128>>(
        self,
        expected: &str,
        target: &TargetField,
    ) -> Result<Option<T>, String> {
        let number = self.number(expected, target)?;
        match (number.truncated().and_then(|it| it.try_into().ok()), number) {
            (Some(value), _) => Ok(Some(value)),
            (None, Number::Integer(integer)) => Err(target.invalid_value(expected, &integer)),
            (None, Number::Float(float)) => Err(target.invalid_value(expected, &float)),
        }
    }
}

/// A JSON number as the parser gives it.
#[derive(Debug, Clone, Copy)]
pub enum Number {
    /// One without a fraction or an exponent.
    Integer(i128),
    /// Any other.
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

/// A value to write.
#[derive(Clone, Copy)]
pub enum JsonValue<'a> {
    /// A string, or the name of an enum's number.
    Text(&'a str),
    /// Bytes, as base64.
    Blob(&'a [u8]),
    /// A boolean.
    Bool(bool),
    /// A signed integer.
    Signed(i64),
    /// An unsigned integer.
    Unsigned(u64),
    /// A double.
    Float(f64),
    /// A message or a map.
    Object(&'a dyn Entries),
    /// A list.
    List(&'a dyn Entries),
}

/// The Rust type of one value of a field.
pub(super) trait Element: Default {
    /// `None` means that the field is left unset.
    fn from_token(token: Token<'_>, target: &TargetField) -> Result<Option<Self>, String>;

    fn as_object(&mut self) -> Option<&mut dyn JsonObject> {
        None
    }

    fn to_json(&self) -> JsonValue<'_>;
}

impl<M: JsonObject + Default> Element for M {
    fn from_token(token: Token<'_>, target: &TargetField) -> Result<Option<M>, String> {
        Err(token.refusal(target))
    }

    fn as_object(&mut self) -> Option<&mut dyn JsonObject> {
        Some(self)
    }

    fn to_json(&self) -> JsonValue<'_> {
        JsonValue::Object(self)
    }
}

impl Element for String {
    fn from_token(token: Token<'_>, target: &TargetField) -> Result<Option<Self>, String> {
        match token {
            Token::Text(text) => Ok(Some(text.to_owned())),
            _ => Err(token.refusal(target)),
        }
    }

    fn to_json(&self) -> JsonValue<'_> {
        JsonValue::Text(self)
    }
}

/// Takes base64 with `=` at its end and without.
const WITH_ANY_PADDING: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

impl Element for Bytes {
    fn from_token(token: Token<'_>, target: &TargetField) -> Result<Option<Self>, String> {
        let Token::Text(text) = token else {
            return Err(token.refusal(target));
        };
        // Some clients wrap the lines; Mesos ignores white space.
        let compact = if text.contains(char::is_whitespace) {
            Cow::Owned(text.split_ascii_whitespace().collect())
        } else {
            Cow::Borrowed(text)
        };
        match WITH_ANY_PADDING.decode(&*compact) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) => Err(format!(
                "Expecting base64 for field '{}': {error}",
                target.name
            )),
        }
    }

    fn to_json(&self) -> JsonValue<'_> {
        JsonValue::Blob(self)
    }
}

impl Element for bool {
    fn from_token(token: Token<'_>, target: &TargetField) -> Result<Option<Self>, String> {
        match token {
            Token::Bool(value) => Ok(Some(value)),
            Token::Text("true") => Ok(Some(true)),
            Token::Text("false") => Ok(Some(false)),
            Token::Text(other) => Err(target.invalid_value("a boolean", &other)),
            Token::Number(_) => Err(token.refusal(target)),
        }
    }

    fn to_json(&self) -> JsonValue<'_> {
        JsonValue::Bool(*self)
    }
}

/// Also an enum, which is held as its number.
impl Element for i32 {
    fn from_token(token: Token<'_>, target: &TargetField) -> Result<Option<Self>, String> {
        match (target.number_of, token) {
            (None, _) => token.integer("a 32-bit integer", target),
            (Some(number_of), Token::Text(name)) => match number_of(name) {
                None if target.bit.is_some() => Err(format!(
                    "Unknown name '{name}' for required field '{}'",
                    target.name
                )),
                number => Ok(number),
            },
            (Some(_), _) => Err(token.refusal(target)),
        }
    }

    fn to_json(&self) -> JsonValue<'_> {
        JsonValue::Signed((*self).into())
    }
}

macro_rules! integer {
    ($type:ty, $variant:ident, $expected:literal) => {
        impl Element for $type {
            fn from_token(token: Token<'_>, target: &TargetField) -> Result<Option<Self>, String> {
                token.integer($expected, target)
            }

            fn to_json(&self) -> JsonValue<'_> {
                JsonValue::$variant((*self).into())
            }
        }
    };
}

integer!(i64, Signed, "a 64-bit integer");
integer!(u32, Unsigned, "a 32-bit unsigned integer");
integer!(u64, Unsigned, "a 64-bit unsigned integer");

impl Element for f64 {
    fn from_token(token: Token<'_>, target: &TargetField) -> Result<Option<Self>, String> {
        Ok(Some(token.number("a number", target)?.to_f64()))
    }

    fn to_json(&self) -> JsonValue<'_> {
        JsonValue::Float(*self)
    }
}
