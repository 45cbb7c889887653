//! Parser of JSON and YAML definitions, into a tree that keeps line numbers and the original spelling of scalars.

use std::path::Path;

use anyhow::Context as _;
use serde_json::Value;

use crate::foreign_formats::refuse_hcl;
use crate::yaml_reader::read_yaml;

/// A JSON or YAML value.
#[derive(Debug, Clone, PartialEq)]
pub enum Node {
    /// A scalar, with its spelling in the file if it is a number or a boolean: `1.50`, `01234`.
    Scalar(Value, Option<String>),
    /// A sequence.
    List(Vec<Node>),
    /// A mapping, in the order of the text.
    Object(Vec<Member>),
}

/// A field of an object.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// Its name.
    pub key: String,
    /// The line of its key, counted from 1; 0 if it is not known.
    pub line: u64,
    /// Its value.
    pub value: Node,
}

/// As [`parse`], but a file whose name ends in `.json` must be JSON: YAML would give some mistakes a meaning.
///
/// # Errors
/// A message with the position of the mistake.
pub fn parse_file(path: &Path, text: &str) -> anyhow::Result<Vec<Node>> {
    if path.extension().is_some_and(|it| it == "json") {
        let value = serde_json::from_str(text).context("invalid JSON")?;
        return Ok(json_with_lines(text, value));
    }
    parse(text)
}

/// Parses a text into one node for each document. An object or list in valid JSON is read as JSON, all else as YAML.
///
/// # Errors
/// A message with the position of the mistake.
pub fn parse(text: &str) -> anyhow::Result<Vec<Node>> {
    refuse_hcl(text)?;
    if let Ok(value @ (Value::Object(_) | Value::Array(_))) = serde_json::from_str(text) {
        return Ok(json_with_lines(text, value));
    }
    read_yaml(text).map_err(|error| {
        // The parser's advice on duplicate keys is for programmers, not for the author of the file.
        let message = error
            .to_string()
            .replace(", set DuplicateKeyPolicy in Options if acceptable", "");
        let remedy = remedy(text).map(|it| format!("\n{it}")).unwrap_or_default();
        anyhow::anyhow!("invalid YAML: {message}{remedy}")
    })
}

/// Only the YAML parser reports lines and spellings. It reads nearly all JSON, so its tree is used whenever it has the
/// same values.
fn json_with_lines(text: &str, value: Value) -> Vec<Node> {
    match read_yaml(text) {
        Ok(documents) if documents.len() == 1 && documents[0].equals_json(&value) => documents,
        _ => vec![Node::from_json(value)],
    }
}

/// Advice for the common mistakes that the parser describes in the terms of its grammar.
fn remedy(text: &str) -> Option<String> {
    text.lines().zip(1..).find_map(|(line, number)| {
        let value = line
            .split_once(": ")
            .map_or("", |(_, value)| value.trim_start());
        let advice = if line.contains(":\u{a0}") {
            "replace the no-break space after the colon with a space"
        } else if needs_quotes(value) {
            "put a value that begins with * or @ in quotes"
        } else if number == 1 && line.starts_with("//") {
            "remove the comment, or begin it with #"
        } else {
            return None;
        };
        Some(format!("in line {number}, {advice}"))
    })
}

/// Whether a value, such as a cron expression, begins with a character that YAML reserves.
fn needs_quotes(value: &str) -> bool {
    let prefixes = ["@", "* ", "*/", "*."];
    value == "*" || prefixes.iter().any(|prefix| value.starts_with(prefix))
}

impl Node {
    pub(crate) fn from_json(value: Value) -> Self {
        let member = |(key, value)| Member {
            key,
            line: 0,
            value: Self::from_json(value),
        };
        match value {
            Value::Array(items) => Self::List(items.into_iter().map(Self::from_json).collect()),
            Value::Object(members) => Self::Object(members.into_iter().map(member).collect()),
            scalar => Self::Scalar(scalar, None),
        }
    }

    fn equals_json(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Scalar(own, _), _) => own == value,
            (Self::List(own), Value::Array(items)) => {
                own.len() == items.len()
                    && own.iter().zip(items).all(|(own, it)| own.equals_json(it))
            }
            (Self::Object(own), Value::Object(members)) => {
                let has_equal_value = |member: &Member| {
                    let other = members.get(&member.key);
                    other.is_some_and(|other| member.value.equals_json(other))
                };
                own.len() == members.len() && own.iter().all(has_equal_value)
            }
            _ => false,
        }
    }

    /// The line of the field at a path of keys and indexes; for a missing field, the first line of its object.
    pub fn line_of<'a>(&self, mut path: impl Iterator<Item = &'a str>) -> Option<u64> {
        let line = match (self, path.next()?) {
            (Self::Scalar(..), _) => return None,
            (Self::List(items), index) => {
                let item = items.get(index.parse::<usize>().ok()?)?;
                item.line_of(path).or_else(|| match item {
                    Self::Object(members) => members.first().map(|it| it.line),
                    _ => None,
                })?
            }
            (Self::Object(members), key) => match members.iter().find(|it| it.key == key) {
                Some(member) => member.value.line_of(path).unwrap_or(member.line),
                None => members.first()?.line,
            },
        };
        (line != 0).then_some(line)
    }

    /// The value of a field, if this is an object that has it.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        match self {
            Self::Object(members) => members.iter().find(|it| it.key == key).map(|it| &it.value),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_may_be_written_as_json() {
        for text in [
            "{\"id\": \"a\"}\n---\n{\"id\": \"b\"}",
            "{\"id\": \"a\"}\r\n--- # second\r\n{\"id\": \"b\"}\r\n---\r\n",
            "{\"id\": \"a\"}\n---\nid: b\n",
            "{\"id\": \"a\"}\r---\r{\"id\": \"b\"}\r",
            "{\"id\": \"a\"}\n--- {\n\t\"id\":\"b\"\n}\n...\n",
        ] {
            let lines: Vec<_> = parse(text)
                .unwrap()
                .iter()
                .map(|it| it.line_of(["id"].into_iter()))
                .collect();
            assert_eq!(lines, [Some(1), Some(3)], "{text}");
        }
    }

    #[test]
    fn flow_style_may_begin_with_any_key() {
        assert_eq!(
            parse("{cmd: x,\n id: web}").unwrap(),
            parse("cmd: x\nid: web").unwrap()
        );
    }

    #[test]
    fn a_comment_may_follow_json() {
        assert_eq!(
            parse(r#"{"id": "a"} # web"#).unwrap(),
            parse("id: a").unwrap()
        );
    }

    #[test]
    fn a_mistake_in_a_json_file_is_not_read_as_yaml() {
        let text = "{\"id\": \"a\", \"cmd\": sleep}";
        assert_eq!(
            parse_file("a.yaml".as_ref(), text).unwrap(),
            parse("{id: a, cmd: sleep}").unwrap()
        );
        let error = parse_file("a.json".as_ref(), text).unwrap_err();
        assert_eq!(error.to_string(), "invalid JSON");
    }

    #[test]
    fn common_mistakes_get_their_remedy() {
        for (text, remedy) in [
            ("id: a\ncron: */5 * * * *", "line 2, put"),
            ("cron: @daily", "in quotes"),
            ("id: a\ncmd:\u{a0}x\nmem: 1", "no-break space"),
            ("// web\n{\n\"id\": \"a\"\n}", "remove the comment"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(remedy), "{error}");
        }
    }

    #[test]
    fn an_element_of_a_list_has_its_own_line() {
        let documents = parse("init:\n- name: a\n- name: b\n  cmd: c").unwrap();
        assert_eq!(documents[0].line_of(["init", "1"].into_iter()), Some(3));
        assert_eq!(
            documents[0].line_of(["init", "1", "cmd"].into_iter()),
            Some(4)
        );
    }
}
