//! Reading of user-supplied text: files in UTF-8 or UTF-16, and flag values that may be `file://` paths.

use std::io::{self, ErrorKind};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

/// Reads a text file in UTF-8, or in UTF-16 with a byte-order mark, which is removed.
///
/// # Errors
/// When the file cannot be read, or is no text in one of these; the error explains how to save it.
pub fn read_file(path: &Path) -> io::Result<String> {
    decode_text(&std::fs::read(path)?)
}

/// The value of a flag, or the content of the file in `file://PATH`.
///
/// # Errors
/// As [`read_file`].
pub fn value_or_file(value: &str) -> io::Result<String> {
    match value.trim().strip_prefix("file://") {
        Some(path) => read_file(Path::new(path)),
        // A value that the shell read from a file may begin with a byte-order mark.
        None => Ok(value.trim_start_matches('\u{feff}').to_owned()),
    }
}

/// The trimmed value of a flag, or `None` if it is blank: scripts may fill it from an unset variable.
#[must_use]
pub fn non_blank(value: Option<&str>) -> Option<&str> {
    value.map(str::trim).filter(|value| !value.is_empty())
}

/// The text in the bytes of a file.
///
/// # Errors
/// When they are neither UTF-8 nor UTF-16 with a byte-order mark.
pub fn decode_text(bytes: &[u8]) -> io::Result<String> {
    let (text, is_malformed) = decode(bytes);
    let (character, problem) = if is_malformed {
        (char::REPLACEMENT_CHARACTER, "bytes that are not valid text")
    } else {
        ('\0', "a zero byte, as in UTF-16 without a byte-order mark")
    };
    match text.split('\n').position(|line| line.contains(character)) {
        None => Ok(text),
        Some(index) => Err(io::Error::new(
            ErrorKind::InvalidData,
            format!("line {} has {problem}; save the file as UTF-8", index + 1),
        )),
    }
}

/// As [`decode_text`], with U+FFFD for invalid bytes, for formats that allow any data around their own.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    decode(bytes).0
}

/// Whether the bytes begin with a byte-order mark.
#[must_use]
pub fn has_byte_order_mark(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some()
}

/// The text, and whether invalid bytes were replaced.
fn decode(bytes: &[u8]) -> (String, bool) {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    // Files that were joined may each have begun with a mark.
    (text.replace("\n\u{feff}", "\n"), is_malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "rack:r1;city:Köln\r\n";

    fn utf16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        "\u{feff}"
            .encode_utf16()
            .chain(text.encode_utf16())
            .flat_map(bytes)
            .collect()
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        for bytes in [
            TEXT.as_bytes().to_vec(),
            format!("\u{feff}{TEXT}").into_bytes(),
            utf16_of(TEXT, u16::to_le_bytes),
            utf16_of(TEXT, u16::to_be_bytes),
        ] {
            assert_eq!(decode_text(&bytes).expect("a text"), TEXT, "{bytes:?}");
        }
    }

    #[test]
    fn joined_files_lose_the_mark_of_each() {
        let joined = format!("\u{feff}{TEXT}").repeat(2);
        assert_eq!(
            decode_text(joined.as_bytes()).expect("a text"),
            TEXT.repeat(2)
        );
    }

    #[test]
    fn an_invalid_encoding_is_refused_with_its_line_and_advice() {
        let without_mark = &utf16_of("cpus:1", u16::to_le_bytes)[2..];
        for (bytes, cause) in [
            (b"a\r\nK\xf6ln".as_slice(), "line 2 has bytes that"),
            (without_mark, "line 1 has a zero byte"),
            (b"\xff\xfea", "line 1 has bytes that"),
        ] {
            let error = decode_text(bytes).expect_err("no text").to_string();
            assert!(
                error.starts_with(cause) && error.ends_with("as UTF-8"),
                "{error}"
            );
        }
    }
}
