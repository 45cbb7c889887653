//! A definition as a YAML document that reads back the same, and is safe for a terminal.

use anyhow::Context as _;
use regency_workload::schema::FieldType;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::fields::convert;
use crate::syntax;

/// The fields that are written first. The others follow in alphabetical order.
const LEADING_FIELDS: [&str; 11] = [
    "id",
    "name",
    "path",
    "description",
    "cmd",
    "args",
    "instances",
    "cpus",
    "mem",
    "disk",
    "gpus",
];

/// Writes a definition in the first style that is printable and parses to the same values: YAML
/// with blocks of text, YAML with quoted text, or JSON in ASCII. The last two are for control
/// characters, which can be escaped only within quotes.
///
/// # Errors
/// If no style reads back as `definition`.
pub fn document(definition: &Value) -> anyhow::Result<String> {
    let ordered = OrderedValue(definition);
    let blocks = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX / 2 };
    let quotes = serde_saphyr::ser_options! { prefer_block_scalars: false };
    let styles = [
        serde_saphyr::to_string_with_options(&ordered, blocks)?,
        serde_saphyr::to_string_with_options(&ordered, quotes)?,
        ascii_json(&ordered)?,
    ];
    let expected = json!(ordered);
    let mut styles = styles.into_iter();
    styles
        .find(|text| is_printable(text) && reads_as(text, &expected))
        .with_context(|| format!("cannot write {} as YAML; use --json", definition["id"]))
}

/// Whether a terminal shows the text as it is. Tabs are harmless, and common in config files.
fn is_printable(text: &str) -> bool {
    text.chars().all(|character| match character {
        '\t' | '\n' => true,
        // Separators of lines, and the characters that reorder text (Unicode Standard Annex #9).
        '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => false,
        _ => !character.is_control(),
    })
}

/// JSON with the escapes of YAML (1.2.2, 5.7) for all but printable ASCII.
fn ascii_json(definition: &OrderedValue<'_>) -> serde_json::Result<String> {
    let text = serde_json::to_string_pretty(definition)?;
    let escaped = text.chars().map(|character| match character {
        ..='~' => character.to_string(),
        _ => format!("\\U{:08x}", u32::from(character)),
    });
    Ok(format!(
        "# With escapes, because of control characters.\n{}\n",
        String::from_iter(escaped)
    ))
}

fn reads_as(text: &str, expected: &Value) -> bool {
    let documents = syntax::parse(text);
    let Ok([node]) = documents.as_deref() else {
        return false;
    };
    convert(node, &FieldType::Any, "", &mut Vec::new()) == *expected
}

/// A value with the [`LEADING_FIELDS`] first, and whole numbers without a fraction.
struct OrderedValue<'a>(&'a Value);

impl Serialize for OrderedValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(items) => serializer.collect_seq(items.iter().map(OrderedValue)),
            Value::Object(fields) => {
                let mut fields =
                    Vec::from_iter(fields.iter().map(|(key, value)| (key, OrderedValue(value))));
                fields.sort_by_key(|(key, _)| {
                    LEADING_FIELDS
                        .iter()
                        .position(|it| it == key)
                        .unwrap_or(usize::MAX)
                });
                serializer.collect_map(fields)
            }
            Value::Number(number) => match whole_float(number) {
                Some(integer) => serializer.serialize_i64(integer),
                None => number.serialize(serializer),
            },
            scalar => scalar.serialize(serializer),
        }
    }
}

/// The integer of a number that would be written with `.0`.
fn whole_float(number: &serde_json::Number) -> Option<i64> {
    number.to_string().strip_suffix(".0")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_comes_first_and_a_script_keeps_its_lines() {
        let app = json!({"id": "/web", "backoffFactor": 1.5, "mem": 32.0, "cmd": "cd /\nls\n"});
        assert_eq!(
            document(&app).unwrap(),
            "id: /web\ncmd: |\n  cd /\n  ls\nmem: 32\nbackoffFactor: 1.5\n"
        );
    }

    #[test]
    fn any_text_reads_back_as_a_key_and_as_a_value() {
        let parts = [
            "",
            " ",
            "\n",
            "\t",
            "\r",
            "---",
            "<<",
            "~",
            "null",
            "1.10",
            "0x1F",
            "#",
            ": ",
            "'",
            "\"",
            "\\",
            "*a",
            "é",
            "\u{1f600}",
            "\0",
            "\x1b[2J",
            "\u{85}",
            "\u{202e}",
            "\u{2028}",
            "\u{feff}",
        ];
        for first in parts {
            for text in parts.map(|second| format!("{first}{second}")) {
                let app = json!({"id": text, "labels": {&text: text}});
                let written = document(&app).unwrap();
                assert!(is_printable(&written), "{written:?}");
                let documents = syntax::parse(&format!("{written}---\nid: next")).unwrap();
                assert_eq!(
                    convert(&documents[0], &FieldType::Any, "", &mut Vec::new()),
                    app,
                    "{written}"
                );
            }
        }
    }
}
