//! Memory layouts of protobuf messages: struct sizes, and the fields that take more memory than bytes on the wire.
//!
//! This crate uses the layouts to estimate how much memory a request will take, before the request is decoded.

/// The memory of a string or number in a list.
const SCALAR_BYTES: usize = 32;
/// Strings up to this length count as ordinary ids and names, whose copies are not counted.
const SHORT_TEXT_BYTES_MAX: usize = 256;
/// The estimated bytes of memory for each byte of a long string. The string is copied several times, into commands,
/// errors and events, and in a JSON copy one control character takes six bytes.
pub(crate) const LONG_TEXT_FACTOR: usize = 16;

/// The growth of a `Vec` (`RawVecInner::grow_amortized` in Rust's `alloc`).
const VEC_INITIAL_CAPACITY: usize = 4;
const VEC_GROWTH_FACTOR: usize = 2;

/// A message as prost holds it.
pub struct Layout {
    /// The size of its struct.
    pub size: usize,
    /// Its messages, lists and strings.
    pub fields: &'static [Field],
}

/// A field that is a message, a list or a string.
pub struct Field {
    /// Its number in protobuf.
    pub number: u32,
    /// Its name in JSON.
    pub name: &'static str,
    /// Whether it is a list or a map.
    pub is_repeated: bool,
    /// The type of a single value.
    pub kind: Kind,
}

/// The type of a field.
#[derive(Clone, Copy)]
pub enum Kind {
    /// A number, a boolean or an enum; lists of them may be packed.
    Number,
    /// A string.
    Text,
    /// Data that is passed on unread.
    Bytes,
    /// A message.
    Message(&'static Layout),
    /// An entry of a map: its value has the number 2.
    MapEntry(&'static Layout),
}

/// A generated message.
pub trait HasLayout {
    /// Its layout.
    const LAYOUT: &'static Layout;
}

/// Layouts contain themselves, so this shows no fields.
impl std::fmt::Debug for Layout {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Layout({} bytes)", self.size)
    }
}

impl Field {
    /// The memory of one value, including the spare capacity of its list. A message outside a list counts as boxed.
    ///
    /// The first element of a list is charged for the initial capacity. Each further one is charged twice, since a
    /// list that has just grown is half empty.
    pub(crate) fn value_bytes(&self, is_first: bool) -> usize {
        let size = match self.kind {
            // A single string is already part of the size of its message's struct. Single numbers and byte strings need
            // no such case, because a layout has only lists of them.
            Kind::Text if !self.is_repeated => 0,
            Kind::Number | Kind::Text | Kind::Bytes => SCALAR_BYTES,
            Kind::Message(layout) | Kind::MapEntry(layout) => layout.size,
        };
        if !self.is_repeated {
            size
        } else if is_first {
            VEC_INITIAL_CAPACITY * size
        } else {
            VEC_GROWTH_FACTOR * size
        }
    }

    /// The memory of the copies of a value with this length.
    pub(crate) fn copies_bytes(&self, length: usize) -> usize {
        match self.kind {
            Kind::Text => LONG_TEXT_FACTOR * length.saturating_sub(SHORT_TEXT_BYTES_MAX),
            _ => 0,
        }
    }
}
