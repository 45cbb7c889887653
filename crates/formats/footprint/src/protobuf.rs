//! An estimate of the memory that a binary protobuf message will take once it is decoded.
//!
//! A small request can decode to a very large value, so a server makes this estimate before it decodes one. The
//! estimate walks over the encoded fields, and looks up their cost in a `Layout`, which describes the Rust struct of
//! the message.

use prost::encoding::{WireType, decode_key, decode_varint};

use crate::layout::{Kind, Layout};

/// prost decodes no deeper (`RECURSION_LIMIT`).
const DEPTH_MAX: usize = 100;
/// The most memory that one byte of any message can decode to. This worst case is assumed for a malformed message,
/// because counting stops at the defect while prost may go further: it decodes a field that overruns its message, and
/// only then fails (`merge_loop` in its `src/encoding.rs`).
const MALFORMED_FACTOR: usize = 1024;
/// For each byte of a packed list: a number of eight bytes, in a `Vec` that doubles.
const PACKED_FACTOR: usize = 16;

/// The memory of `bytes` and of the message that is decoded from them. Counting stops once it exceeds `limit`.
#[must_use]
pub fn protobuf(layout: &Layout, bytes: &[u8], limit: usize) -> usize {
    // The bytes count twice: once as the input, and once for the strings that are copied out of it.
    let mut total = 2 * bytes.len() + layout.size;
    match count_fields(layout, bytes, 0, &mut total, limit) {
        Some(()) => total,
        None => total.max(bytes.len().saturating_mul(MALFORMED_FACTOR)),
    }
}

/// Adds the memory of a message's fields to `total`, until that exceeds `limit`. Returns `None` if the message is
/// malformed.
fn count_fields(
    layout: &Layout,
    mut bytes: &[u8],
    depth: usize,
    total: &mut usize,
    limit: usize,
) -> Option<()> {
    // The first element of a list costs more than later ones.
    let mut occurred_fields = FieldSet::default();
    while !bytes.is_empty() && *total <= limit {
        let (number, content) = next_field(&mut bytes)?;
        let Some(position) = layout
            .fields
            .iter()
            .position(|field| field.number == number)
        else {
            continue;
        };
        let field = &layout.fields[position];
        let is_first = occurred_fields.insert(position);
        *total += field.value_bytes(is_first);
        match field.kind {
            // Only a packed list of numbers has content.
            Kind::Number => *total += PACKED_FACTOR * content.len(),
            // The decoded string itself is already counted. This adds the copies of a long string that are made later,
            // in commands, errors and events.
            Kind::Text | Kind::Bytes => *total += field.copies_bytes(content.len()),
            Kind::Message(_) | Kind::MapEntry(_) if depth == DEPTH_MAX => return None,
            Kind::Message(inner) | Kind::MapEntry(inner) => {
                count_fields(inner, content, depth + 1, total, limit)?;
            }
        }
    }
    Some(())
}

/// Positions of fields in a layout, one bit for each. In a layout with more than 128 fields, some share a bit.
#[derive(Default)]
struct FieldSet(u128);

impl FieldSet {
    /// Returns whether the position is new.
    fn insert(&mut self, position: usize) -> bool {
        let bit = 1_u128 << (position % 128);
        let is_new = self.0 & bit == 0;
        self.0 |= bit;
        is_new
    }
}

/// The number of the next field, and its content if it has a length. Fields within a group count as outside of it.
fn next_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (number, wire_type) = decode_key(bytes).ok()?;
    let bytes_to_skip = match wire_type {
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(bytes).ok()?).ok()?;
            return Some((number, bytes.split_off(..length)?));
        }
        WireType::Varint => {
            decode_varint(bytes).ok()?;
            0
        }
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::StartGroup | WireType::EndGroup => 0,
    };
    let _skipped = bytes.split_off(..bytes_to_skip)?;
    Some((number, &[]))
}
