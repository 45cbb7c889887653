//! Estimate of the decoded size of JSON or form data whose schema is unknown.

use crate::layout::LONG_TEXT_FACTOR;

/// A node of a `BTreeMap` of `serde_json::Value`s has 632 bytes and a message up to 1,024; both get copied.
const OBJECT_BYTES: usize = 2048;
const LIST_BYTES: usize = 512;
const ELEMENT_BYTES: usize = 256;

/// The memory of `bytes` and of what is decoded from them. Punctuation counts also within strings and when it is
/// percent-encoded, since forms hold JSON. Counting stops as soon as the estimate exceeds `limit`.
#[must_use]
pub fn text(bytes: &[u8], limit: usize) -> usize {
    // The whole input may be one string.
    let mut total = LONG_TEXT_FACTOR * bytes.len();
    let mut rest = bytes;
    while let [first, after @ ..] = rest
        && total <= limit
    {
        // `%7B`, `%5B` and `%2C` are the percent-encoded `{`, `[` and `,`.
        total += match (first, after) {
            (b'{', _) | (b'%', [b'7', b'B' | b'b', ..]) => OBJECT_BYTES,
            (b'[', _) | (b'%', [b'5', b'B' | b'b', ..]) => LIST_BYTES,
            (b',' | b'&', _) | (b'%', [b'2', b'C' | b'c', ..]) => ELEMENT_BYTES,
            _ => 0,
        };
        rest = after;
    }
    total
}
