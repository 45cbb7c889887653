//! The JSON reader of Mesos messages: serde visitors of a message and of any field.

use std::borrow::Cow;
use std::fmt;

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor,
};

use super::codec::{Number, TargetField, Token};
use super::context::{MISSING_REPORTED_MAX, NESTING_MAX, ReadContext, SeenFields};
use super::fields::{Field, JsonObject, Layout};
use crate::message::WireMessage;

/// Reads a message through serde, as a part of some other value.
///
/// # Errors
/// As [`super::from_slice`].
pub fn deserialize<'de, M: WireMessage, D: Deserializer<'de>>(reader: D) -> Result<M, D::Error> {
    let mut cx = ReadContext::default();
    let mut message = M::default();
    RootVisitor::new(&mut message, &mut cx).deserialize(reader)?;
    match cx.into_error_text() {
        None => Ok(message),
        Some(fault) => Err(D::Error::custom(fault)),
    }
}

/// Reads the fields of a message from a JSON object and records missing required fields.
fn object<'de, A: MapAccess<'de>>(
    message: &mut dyn JsonObject,
    mut map: A,
    cx: &mut ReadContext,
) -> Result<(), A::Error> {
    let mut seen = SeenFields::default();
    let insert_at = cx.missing.len();
    while let Some(Key(key)) = map.next_key()? {
        let mut result = None;
        message.read_field(&key, seen, &mut |target, field| {
            let visitor = FieldVisitor {
                layout: field.reset(),
                field,
                target,
                key: "",
                element: None,
                cx,
            };
            let is_set = map.next_value_seed(visitor);
            if let Some(bit) = target.bit {
                seen.set(bit, matches!(is_set, Ok(true)));
            }
            result = Some(is_set.map(drop));
        });
        result.unwrap_or_else(|| map.next_value::<IgnoredAny>().map(drop))?;
    }
    let paths = seen.missing_paths(message.required_fields(), &cx.path);
    // A message's own fields are reported before those of its parts.
    cx.missing.splice(insert_at..insert_at, paths);
    if cx.missing.len() < MISSING_REPORTED_MAX {
        Ok(())
    } else {
        Err(A::Error::custom("too many required fields are missing"))
    }
}

/// A key, borrowed from the text unless it holds escapes.
struct Key<'de>(Cow<'de, str>);

impl<'de> Deserialize<'de> for Key<'de> {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_str(KeyVisitor)
    }
}

struct KeyVisitor;

impl<'de> Visitor<'de> for KeyVisitor {
    type Value = Key<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_borrowed_str<E: Error>(self, key: &'de str) -> Result<Key<'de>, E> {
        Ok(Key(Cow::Borrowed(key)))
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<Key<'de>, E> {
        Ok(Key(Cow::Owned(key.to_owned())))
    }
}

/// Visitor of the root message.
pub(super) struct RootVisitor<'a> {
    message: &'a mut dyn JsonObject,
    cx: &'a mut ReadContext,
}

impl<'a> RootVisitor<'a> {
    pub(super) fn new(message: &'a mut dyn JsonObject, cx: &'a mut ReadContext) -> Self {
        Self { message, cx }
    }

    fn not_an_object<E: Error>(self) -> Result<(), E> {
        Err(self
            .cx
            .record_mismatch("Expecting a JSON object".to_owned()))
    }
}

impl<'de> DeserializeSeed<'de> for RootVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for RootVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        object(self.message, map, self.cx)
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        self.not_an_object()
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        self.not_an_object()
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        self.not_an_object()
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        self.not_an_object()
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        self.not_an_object()
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.not_an_object()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, _: A) -> Result<(), A::Error> {
        self.not_an_object()
    }
}

/// Visitor of a field, or of one part of a list or map. It returns whether there was a value: `null` and an unknown
/// name of an enum are none.
struct FieldVisitor<'a> {
    field: &'a mut dyn Field,
    target: &'a TargetField,
    layout: Layout,
    /// The key of a map's entry.
    key: &'a str,
    /// The index in a list, for the path in errors.
    element: Option<usize>,
    cx: &'a mut ReadContext,
}

impl FieldVisitor<'_> {
    fn part<'a>(&'a mut self, key: &'a str, element: Option<usize>) -> FieldVisitor<'a> {
        FieldVisitor {
            field: self.field,
            target: self.target,
            layout: Layout::Single,
            key,
            element,
            cx: self.cx,
        }
    }

    fn put<E: Error>(self, token: Token<'_>) -> Result<bool, E> {
        let is_set = match self.layout {
            Layout::Map => Err(token.refusal(self.target)),
            Layout::Single | Layout::List => self.field.put(self.key, token, self.target),
        };
        is_set.map_err(|text| self.cx.record_mismatch(text))
    }

    fn message<'de, A: MapAccess<'de>>(self, map: A) -> Result<bool, A::Error> {
        let name = self.target.name;
        if self.cx.path.is_at_nesting_limit() {
            let text = format!("Field '{name}' is nested more than {NESTING_MAX} levels deep");
            return Err(self.cx.record_mismatch(text));
        }
        let Some(message) = self.field.open(self.key) else {
            return Err(self.cx.record_mismatch(self.target.wrong_type("object")));
        };
        self.cx.path.enter(name, self.element);
        let result = object(message, map, self.cx);
        self.cx.path.leave();
        result.map(|()| true)
    }
}

impl<'de> DeserializeSeed<'de> for FieldVisitor<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<bool, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for FieldVisitor<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value for field '{}'", self.target.name)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<bool, E> {
        self.put(Token::Bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<bool, E> {
        self.put(Token::Number(Number::Integer(value.into())))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<bool, E> {
        self.put(Token::Number(Number::Integer(value.into())))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<bool, E> {
        self.put(Token::Number(Number::Float(value)))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<bool, E> {
        self.put(Token::Text(value))
    }

    fn visit_unit<E: Error>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<bool, A::Error> {
        if self.layout != Layout::List {
            return Err(self.cx.record_mismatch(self.target.wrong_type("array")));
        }
        let mut length = 0;
        while let Some(is_set) = list.next_element_seed(self.part("", Some(length)))? {
            length += usize::from(is_set);
        }
        Ok(true)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<bool, A::Error> {
        match self.layout {
            Layout::Single => self.message(map),
            Layout::List => self.part("", Some(0)).message(map),
            Layout::Map => {
                while let Some(Key(key)) = map.next_key()? {
                    map.next_value_seed(self.part(&key, None))?;
                }
                Ok(true)
            }
        }
    }
}
