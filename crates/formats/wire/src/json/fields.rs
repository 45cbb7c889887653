//! The fields of generated messages, as the JSON reader and writer reach them.
//!
//! They go through trait objects, so that a message's code is compiled once, and not again for each serde format in
//! each crate that uses it.

use std::collections::BTreeMap;

use super::codec::{Element, JsonValue, TargetField, Token};
use super::context::SeenFields;

/// Reads the value that follows a key into a field.
pub(super) type FieldReader<'a> = &'a mut dyn FnMut(&TargetField, &mut dyn Field);
/// Writes a key and its value.
pub(super) type EntryWriter<'a> = &'a mut dyn FnMut(&str, JsonValue<'_>);

/// A message, list or map that can be written.
pub trait Entries {
    /// Writes its parts. Those of a list have an empty key.
    fn write_entries(&self, write: EntryWriter<'_>);
}

/// A generated message.
pub trait JsonObject: Entries {
    /// The names of its required fields, by their bits.
    fn required_fields(&self) -> &'static [&'static str];

    /// Calls `read` once if the key names a field.
    fn read_field(&mut self, key: &str, seen: SeenFields, read: FieldReader<'_>);
}

impl<M: Entries> Entries for Box<M> {
    fn write_entries(&self, write: EntryWriter<'_>) {
        M::write_entries(self, write);
    }
}

impl<M: JsonObject> JsonObject for Box<M> {
    fn required_fields(&self) -> &'static [&'static str] {
        M::required_fields(self)
    }

    fn read_field(&mut self, key: &str, seen: SeenFields, read: FieldReader<'_>) {
        M::read_field(self, key, seen, read);
    }
}

impl<T: Element> Entries for Vec<T> {
    fn write_entries(&self, write: EntryWriter<'_>) {
        for value in self {
            write("", value.to_json());
        }
    }
}

impl<T: Element> Entries for BTreeMap<String, T> {
    fn write_entries(&self, write: EntryWriter<'_>) {
        for (key, value) in self {
            write(key, value.to_json());
        }
    }
}

/// A list of an enum's numbers, with their names. A number that has none is left out.
pub(super) struct EnumList<'a>(
    pub(super) &'a [i32],
    pub(super) fn(i32) -> Option<&'static str>,
);

impl Entries for EnumList<'_> {
    fn write_entries(&self, write: EntryWriter<'_>) {
        for name in self.0.iter().copied().filter_map(self.1) {
            write("", JsonValue::Text(name));
        }
    }
}

/// The JSON form of a whole field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// One value.
    Single,
    /// An array, or one value for a list of one.
    List,
    /// An object with any keys.
    Map,
}

/// A field that values are read into. Only a map uses their `key`.
pub trait Field {
    /// Empties it.
    fn reset(&mut self) -> Layout;

    /// Stores a value that is no object. Returns `false` if the token stands for none.
    ///
    /// # Errors
    /// The text of a mismatch.
    fn put(&mut self, key: &str, token: Token<'_>, target: &TargetField) -> Result<bool, String>;

    /// Stores an empty message, for the reader to fill. `None` if the field holds no messages.
    fn open(&mut self, key: &str) -> Option<&mut dyn JsonObject>;
}

/// A container of values.
trait Holder: Default {
    type Value: Element;
    const LAYOUT: Layout = Layout::Single;

    fn store(&mut self, key: &str, value: Self::Value) -> &mut Self::Value;
}

impl<T: Element> Holder for T {
    type Value = T;

    fn store(&mut self, _: &str, value: T) -> &mut T {
        *self = value;
        self
    }
}

impl<T: Element> Holder for Option<T> {
    type Value = T;

    fn store(&mut self, _: &str, value: T) -> &mut T {
        self.insert(value)
    }
}

impl<T: Element> Holder for Vec<T> {
    type Value = T;
    const LAYOUT: Layout = Layout::List;

    fn store(&mut self, _: &str, value: T) -> &mut T {
        self.push_mut(value)
    }
}

impl<T: Element> Holder for BTreeMap<String, T> {
    type Value = T;
    const LAYOUT: Layout = Layout::Map;

    fn store(&mut self, key: &str, value: T) -> &mut T {
        self.entry(key.to_owned()).insert_entry(value).into_mut()
    }
}

impl<H: Holder> Field for H {
    fn reset(&mut self) -> Layout {
        *self = H::default();
        H::LAYOUT
    }

    fn put(&mut self, key: &str, token: Token<'_>, target: &TargetField) -> Result<bool, String> {
        match H::Value::from_token(token, target)? {
            Some(value) => self.store(key, value),
            None => return Ok(false),
        };
        Ok(true)
    }

    fn open(&mut self, key: &str) -> Option<&mut dyn JsonObject> {
        self.store(key, H::Value::default()).as_object()
    }
}
