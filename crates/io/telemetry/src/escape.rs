//! Escaping of control characters in user-supplied text, for terminals and logs.

use std::borrow::Cow;
use std::fmt;

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Controls, separators of lines, the characters that reorder text (Unicode Standard Annex #9), and the invisible ones
/// that come with pasted text: the zero-width space and the byte-order mark.
fn is_special(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200b}' | '\u{feff}')
}

fn escape(text: &str, is_escaped: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match c {
            _ if !is_escaped(c) => escaped.push(c),
            '\n' => escaped.push_str("\\n"),
            '\t' => escaped.push_str("\\t"),
            _ => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    Cow::Owned(escaped)
}

/// The text as one line without terminal control sequences.
#[must_use]
pub fn printable(text: &str) -> Cow<'_, str> {
    escape(text, is_special)
}

/// Escapes control characters except newlines. The escapes are those of JSON, so a JSON text keeps its value.
#[must_use]
pub fn printable_lines(text: &str) -> Cow<'_, str> {
    escape(text, |c| c != '\n' && is_special(c))
}

/// The message and fields of a log line in text. tracing-subscriber escapes only messages and errors, and no line ends
/// (`src/fmt/format/escape.rs`).
pub(crate) struct PrintableFields;

impl<'w> FormatFields<'w> for PrintableFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "é\x1b[2J\u{9b}\u{202e}\r\nx";

    #[test]
    fn control_characters_are_escaped_and_json_keeps_its_value() {
        assert_eq!(printable(NAME), r"é\u001b[2J\u009b\u202e\u000d\nx");
        assert_eq!(printable_lines(NAME).lines().count(), 2);
        let json = serde_json::to_string_pretty(&[NAME]).unwrap();
        let escaped = printable_lines(&json);
        assert!(!escaped.contains('\u{9b}'));
        assert_eq!(
            serde_json::from_str::<[String; 1]>(&escaped).unwrap(),
            [NAME]
        );
    }
}
