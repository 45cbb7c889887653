//! Estimate of the decoded size of a message in the JSON mapping of Mesos.
//!
//! A serde visitor walks the text without building the message, and adds up the memory of each value. The message's
//! *layout* gives its fields and the sizes of their structs.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::layout::{Field, Kind, Layout};

/// The protobuf field number of the value in an entry of a map; the key has 1.
const MAP_VALUE: u32 = 2;

/// The memory of `bytes` and of the message that is decoded from them. Counting stops once it exceeds `limit`.
#[must_use]
pub fn json(layout: &'static Layout, bytes: &[u8], limit: usize) -> usize {
    let root = Field {
        number: 0,
        name: "",
        is_repeated: false,
        kind: Kind::Message(layout),
    };
    // The text counts twice: once as the input, and once for the strings that are copied out of it.
    let mut total = 2 * bytes.len();
    let value = ValueCounter {
        field: &root,
        is_first_element: true,
        total: &mut total,
        limit,
    };
    match value.deserialize(&mut serde_json::Deserializer::from_slice(bytes)) {
        // The walk failed below the limit. The decoder skips some values that are read here and may get further, so
        // fall back to the estimate for text without a schema.
        Err(_) if total <= limit => total.max(crate::text(bytes, limit)),
        _ => total,
    }
}

/// The value of a field, or one element of it: a single value counts as a list of one.
struct ValueCounter<'a> {
    field: &'a Field,
    /// Whether it is the first element of its list, which causes the list's initial allocation.
    is_first_element: bool,
    /// The bytes counted so far, for the whole message.
    total: &'a mut usize,
    limit: usize,
}

impl ValueCounter<'_> {
    /// Adds this value to the total. Fails above the limit, which ends the walk.
    fn count<E: Error>(&mut self) -> Result<(), E> {
        *self.total += self.field.value_bytes(self.is_first_element);
        if *self.total <= self.limit {
            Ok(())
        } else {
            Err(E::custom("above the limit"))
        }
    }

    fn child<'b>(&'b mut self, field: &'b Field, is_first_element: bool) -> ValueCounter<'b> {
        ValueCounter {
            field,
            is_first_element,
            total: self.total,
            limit: self.limit,
        }
    }

    /// Counts the value of an object's member, or skips it if the layout has no such field.
    fn count_member<'de, A: MapAccess<'de>>(
        &mut self,
        field: Option<&Field>,
        map: &mut A,
    ) -> Result<(), A::Error> {
        match field {
            Some(field) => {
                let is_first_element = true;
                map.next_value_seed(self.child(field, is_first_element))
            }
            None => map.next_value::<IgnoredAny>().map(drop),
        }
    }
}

impl<'de> DeserializeSeed<'de> for ValueCounter<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueCounter<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(mut self, _: bool) -> Result<(), E> {
        self.count()
    }

    fn visit_i64<E: Error>(mut self, _: i64) -> Result<(), E> {
        self.count()
    }

    fn visit_u64<E: Error>(mut self, _: u64) -> Result<(), E> {
        self.count()
    }

    fn visit_f64<E: Error>(mut self, _: f64) -> Result<(), E> {
        self.count()
    }

    fn visit_str<E: Error>(mut self, text: &str) -> Result<(), E> {
        *self.total += self.field.copies_bytes(text.len());
        self.count()
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        let field = self.field;
        let mut is_first_element = true;
        while list
            .next_element_seed(self.child(field, is_first_element))?
            .is_some()
        {
            is_first_element = false;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        self.count()?;
        match self.field.kind {
            Kind::Message(layout) => {
                while let Some(field) = map.next_key_seed(FieldLookup(layout))? {
                    self.count_member(field, &mut map)?;
                }
            }
            Kind::MapEntry(entry) => {
                // The `count` above has included the initial allocation.
                self.is_first_element = false;
                let value = entry.fields.iter().find(|field| field.number == MAP_VALUE);
                while map.next_key::<IgnoredAny>()?.is_some() {
                    self.count()?;
                    self.count_member(value, &mut map)?;
                }
            }
            Kind::Number | Kind::Text | Kind::Bytes => {
                return Err(A::Error::custom("not a scalar"));
            }
        }
        Ok(())
    }
}

/// Finds the field that a key names, also by the older name with `slave` for `agent`.
struct FieldLookup(&'static Layout);

impl<'de> DeserializeSeed<'de> for FieldLookup {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldLookup {
    type Value = Option<&'static Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<Self::Value, E> {
        let find = |name: &str| self.0.fields.iter().find(|field| field.name == name);
        Ok(match find(key) {
            None if key.contains("slave") => find(&key.replace("slave", "agent")),
            field => field,
        })
    }
}
