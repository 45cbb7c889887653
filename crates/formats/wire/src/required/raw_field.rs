//! A reader that splits a binary protobuf message into its fields, without a schema and without allocating.

/// Maximum nesting depth of groups, protobuf's legacy way to group fields. None of our messages has any; a few are
/// skipped as unknown fields.
const GROUP_DEPTH_MAX: u32 = 8;

/// The wire types of protobuf, which are the lowest three bits of a field's key.
mod wire_type {
    pub(super) const VARINT: u64 = 0;
    pub(super) const FIXED_64: u64 = 1;
    pub(super) const LENGTH_DELIMITED: u64 = 2;
    pub(super) const START_GROUP: u64 = 3;
    pub(super) const END_GROUP: u64 = 4;
    pub(super) const FIXED_32: u64 = 5;
}

/// The value of a field as it lies in the bytes.
pub(super) enum RawValue<'a> {
    Number(u64),
    Bytes(&'a [u8]),
    Skipped,
}

/// Takes the next field off `bytes`; `None` if it is truncated or malformed.
pub(super) fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, RawValue<'a>)> {
    take_field_within_depth(bytes, GROUP_DEPTH_MAX)
}

fn take_field_within_depth<'a>(
    bytes: &mut &'a [u8],
    group_depth_left: u32,
) -> Option<(u32, RawValue<'a>)> {
    let key = take_varint(bytes)?;
    let number = u32::try_from(key >> 3).ok()?;
    let value = match key & 7 {
        wire_type::VARINT => RawValue::Number(take_varint(bytes)?),
        wire_type::FIXED_64 => skip(bytes, 8)?,
        wire_type::LENGTH_DELIMITED => {
            let length = usize::try_from(take_varint(bytes)?).ok()?;
            let (value, rest) = bytes.split_at_checked(length)?;
            *bytes = rest;
            RawValue::Bytes(value)
        }
        wire_type::START_GROUP => skip_group(bytes, number, group_depth_left)?,
        wire_type::FIXED_32 => skip(bytes, 4)?,
        _ => return None,
    };
    Some((number, value))
}

/// Skips the fields of the group with this field number, and the key that ends it.
fn skip_group<'a>(bytes: &mut &[u8], number: u32, group_depth_left: u32) -> Option<RawValue<'a>> {
    let end_key = (u64::from(number) << 3) | wire_type::END_GROUP;
    loop {
        let mut ahead = *bytes;
        if take_varint(&mut ahead)? == end_key {
            *bytes = ahead;
            return Some(RawValue::Skipped);
        }
        take_field_within_depth(bytes, group_depth_left.checked_sub(1)?)?;
    }
}

fn skip<'a>(bytes: &mut &[u8], n: usize) -> Option<RawValue<'a>> {
    *bytes = bytes.split_at_checked(n)?.1;
    Some(RawValue::Skipped)
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let (&byte, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
