//! The JSON reader of Mesos messages: serde visitors for single values, lists and maps of any field type.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor,
};

use super::codec::{FieldCodec, Number, TargetField, wrong_json_type_error};
use super::context::{MISSING_REPORTED_MAX, NESTING_MAX, ReadContext, SeenFields};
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
pub(super) fn object<'de, M: WireMessage, A: MapAccess<'de>>(
    message: &mut M,
    mut map: A,
    cx: &mut ReadContext,
) -> Result<(), A::Error> {
    let mut seen = SeenFields::default();
    let insert_at = cx.missing.len();
    while let Some(Key(key)) = map.next_key()? {
        message.read_field(&key, &mut map, &mut seen, cx)?;
    }
    let paths = seen.missing_paths(M::shape().required, &cx.path);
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
pub(super) struct RootVisitor<'a, M> {
    message: &'a mut M,
    cx: &'a mut ReadContext,
}

impl<'a, M> RootVisitor<'a, M> {
    pub(super) fn new(message: &'a mut M, cx: &'a mut ReadContext) -> Self {
        Self { message, cx }
    }

    fn not_an_object<E: Error>(self) -> Result<(), E> {
        Err(self
            .cx
            .record_mismatch("Expecting a JSON object".to_owned()))
    }
}

impl<'de, M: WireMessage> DeserializeSeed<'de> for RootVisitor<'_, M> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de, M: WireMessage> Visitor<'de> for RootVisitor<'_, M> {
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

/// Visitor of one value of a field; `null` and an unknown enum name give `None`.
struct SingleVisitor<'a, C> {
    target: TargetField,
    /// The value's index in a repeated field, for the path in errors.
    element: Option<usize>,
    cx: &'a mut ReadContext,
    codec: PhantomData<C>,
}

impl<'a, C: FieldCodec> SingleVisitor<'a, C> {
    fn new(target: TargetField, element: Option<usize>, cx: &'a mut ReadContext) -> Self {
        Self {
            target,
            element,
            cx,
            codec: PhantomData,
        }
    }
}

impl<'de, C: FieldCodec> DeserializeSeed<'de> for SingleVisitor<'_, C> {
    type Value = Option<C::Output>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de, C: FieldCodec> Visitor<'de> for SingleVisitor<'_, C> {
    type Value = Option<C::Output>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value for field '{}'", self.target.field)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        C::from_bool(value, self.target, self.cx)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        C::from_number(Number::Integer(value.into()), self.target, self.cx)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        C::from_number(Number::Integer(value.into()), self.target, self.cx)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Self::Value, E> {
        C::from_number(Number::Float(value), self.target, self.cx)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Self::Value, E> {
        C::from_str(value, self.target, self.cx)
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, _: A) -> Result<Self::Value, A::Error> {
        Err(wrong_json_type_error("array", self.target, self.cx))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        if self.cx.path.is_at_nesting_limit() {
            return Err(self.cx.record_mismatch(format!(
                "Field '{}' is nested more than {NESTING_MAX} levels deep",
                self.target.field
            )));
        }
        self.cx.path.enter(self.target.field, self.element);
        let value = C::from_map(map, self.target, self.cx);
        self.cx.path.leave();
        value
    }
}

/// Visitor of a repeated field; a single value is read as a list of one.
struct ListVisitor<'a, C: FieldCodec> {
    values: &'a mut Vec<C::Output>,
    target: TargetField,
    cx: &'a mut ReadContext,
}

impl<C: FieldCodec> ListVisitor<'_, C> {
    fn read_as_only_element<E>(
        self,
        read: impl FnOnce(SingleVisitor<'_, C>) -> Result<Option<C::Output>, E>,
    ) -> Result<(), E> {
        let value = read(SingleVisitor::new(self.target, Some(0), self.cx))?;
        self.values.extend(value);
        Ok(())
    }
}

impl<'de, C: FieldCodec> DeserializeSeed<'de> for ListVisitor<'_, C> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de, C: FieldCodec> Visitor<'de> for ListVisitor<'_, C> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list for field '{}'", self.target.field)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        loop {
            let single = SingleVisitor::<C>::new(self.target, Some(self.values.len()), self.cx);
            match list.next_element_seed(single)? {
                Some(value) => self.values.extend(value),
                None => return Ok(()),
            }
        }
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.read_as_only_element(|single| single.visit_bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.read_as_only_element(|single| single.visit_i64(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.read_as_only_element(|single| single.visit_u64(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.read_as_only_element(|single| single.visit_f64(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.read_as_only_element(|single| single.visit_str(value))
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        self.read_as_only_element(|single| single.visit_map(map))
    }
}

/// Visitor of the entries of a map field.
struct MapVisitor<'a, C: FieldCodec> {
    values: &'a mut BTreeMap<String, C::Output>,
    target: TargetField,
    cx: &'a mut ReadContext,
}

impl<'de, C: FieldCodec> DeserializeSeed<'de> for MapVisitor<'_, C> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de, C: FieldCodec> Visitor<'de> for MapVisitor<'_, C> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a map for field '{}'", self.target.field)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(Key(key)) = map.next_key()? {
            let single = SingleVisitor::<C>::new(self.target, None, self.cx);
            if let Some(value) = map.next_value_seed(single)? {
                self.values.insert(key.into_owned(), value);
            }
        }
        Ok(())
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        Err(wrong_json_type_error("boolean", self.target, self.cx))
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        Err(wrong_json_type_error("number", self.target, self.cx))
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        Err(wrong_json_type_error("number", self.target, self.cx))
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        Err(wrong_json_type_error("number", self.target, self.cx))
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Err(wrong_json_type_error("string", self.target, self.cx))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, _: A) -> Result<(), A::Error> {
        Err(wrong_json_type_error("array", self.target, self.cx))
    }
}

// What the generated code calls, one function for each way a field can occur.

pub(super) fn skip_value<'de, A: MapAccess<'de>>(map: &mut A) -> Result<(), A::Error> {
    map.next_value::<IgnoredAny>().map(|_| ())
}

pub(super) fn value<'de, C: FieldCodec, A: MapAccess<'de>>(
    field: &'static str,
    required: bool,
    map: &mut A,
    cx: &mut ReadContext,
) -> Result<Option<C::Output>, A::Error> {
    map.next_value_seed(SingleVisitor::<C>::new(
        TargetField { field, required },
        None,
        cx,
    ))
}

/// Reads a required field, and records at `bit` of `seen` whether it had a value.
pub(super) fn required<'de, C: FieldCodec, A: MapAccess<'de>>(
    destination: &mut C::Output,
    bit: u32,
    seen: &mut SeenFields,
    field: &'static str,
    map: &mut A,
    cx: &mut ReadContext,
) -> Result<(), A::Error> {
    let value = value::<C, A>(field, true, map, cx)?;
    seen.set(bit, value.is_some());
    *destination = value.unwrap_or_default();
    Ok(())
}

/// Reads a field with implicit presence, for which no value means the default.
pub(super) fn implicit<'de, C: FieldCodec, A: MapAccess<'de>>(
    destination: &mut C::Output,
    field: &'static str,
    map: &mut A,
    cx: &mut ReadContext,
) -> Result<(), A::Error> {
    *destination = value::<C, A>(field, false, map, cx)?.unwrap_or_default();
    Ok(())
}

pub(super) fn optional<'de, C: FieldCodec, A: MapAccess<'de>>(
    destination: &mut Option<C::Output>,
    field: &'static str,
    map: &mut A,
    cx: &mut ReadContext,
) -> Result<(), A::Error> {
    *destination = value::<C, A>(field, false, map, cx)?;
    Ok(())
}

pub(super) fn boxed<'de, C: FieldCodec, A: MapAccess<'de>>(
    destination: &mut Option<Box<C::Output>>,
    field: &'static str,
    map: &mut A,
    cx: &mut ReadContext,
) -> Result<(), A::Error> {
    *destination = value::<C, A>(field, false, map, cx)?.map(Box::new);
    Ok(())
}

pub(super) fn list<'de, C: FieldCodec, A: MapAccess<'de>>(
    destination: &mut Vec<C::Output>,
    field: &'static str,
    map: &mut A,
    cx: &mut ReadContext,
) -> Result<(), A::Error> {
    destination.clear();
    map.next_value_seed(ListVisitor::<C> {
        values: destination,
        target: TargetField {
            field,
            required: false,
        },
        cx,
    })
}

pub(super) fn map_field<'de, C: FieldCodec, A: MapAccess<'de>>(
    destination: &mut BTreeMap<String, C::Output>,
    field: &'static str,
    map: &mut A,
    cx: &mut ReadContext,
) -> Result<(), A::Error> {
    destination.clear();
    map.next_value_seed(MapVisitor::<C> {
        values: destination,
        target: TargetField {
            field,
            required: false,
        },
        cx,
    })
}
