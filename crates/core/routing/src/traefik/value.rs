//! The conversion of a label's value to the type of its field.
//!
//! Parsing also collects the value's *requirements*: the hosts that the app must own, the services and
//! middlewares that must exist, and the privilege that it needs. A *provider* is a source of Traefik's
//! configuration; `NAME@PROVIDER` refers to something that it defines.

use serde_json::{Value, json};

use super::field::FieldType;
use super::key::{MAX_NAME_BYTES, ObjectKey, ObjectKind, Protocol};
use super::object::{Privilege, Requirements};
use super::rule::Rule;
use super::schema::Scalar;
use crate::dns::{is_word, literal_host};
use crate::error::LabelError;

const MAX_VALUE_BYTES: usize = 8 * 1024;
/// Well below the 292 years at which Go's durations overflow.
const MAX_DURATION_SECONDS: f64 = 365.0 * 86_400.0;
const MIN_INTERVAL_SECONDS: f64 = 0.1;
/// Traefik's name for the provider that reads our document.
const OWN_PROVIDER: &str = "http";

/// A parser that notes what the value requires.
pub(super) struct ValueParser<'a> {
    pub(super) protocol: Protocol,
    pub(super) requirements: &'a mut Requirements,
}

impl ValueParser<'_> {
    /// Converts the text of a label to JSON. A switch such as `tls` becomes `{}` if it is on, and null if it
    /// is off.
    pub(super) fn parse(&mut self, field_type: FieldType, text: &str) -> Result<Value, LabelError> {
        if text.len() > MAX_VALUE_BYTES {
            return Err(LabelError::OverLimit(MAX_VALUE_BYTES, "bytes of a value"));
        }
        if let Some(character) = text.chars().find(|character| !is_readable(*character)) {
            return Err(LabelError::UnreadableCharacter(character));
        }
        match field_type {
            FieldType::One(scalar) => self.parse_scalar(scalar, text),
            FieldType::List(scalar) => text
                .split(',')
                .map(str::trim)
                .filter(|item| !item.is_empty())
                .map(|item| self.parse_scalar(scalar, item))
                .collect(),
            FieldType::Switch if text.is_empty() || parse_boolean(text)? => Ok(json!({})),
            FieldType::Switch => Ok(Value::Null),
        }
    }

    fn parse_scalar(&mut self, scalar: Scalar, untrimmed: &str) -> Result<Value, LabelError> {
        let text = untrimmed.trim();
        let accept_text_if = |is_valid: bool, expected| {
            if is_valid {
                Ok(Value::from(text))
            } else {
                Err(LabelError::Expected(expected))
            }
        };
        match scalar {
            Scalar::Text => Ok(untrimmed.into()),
            Scalar::Boolean => parse_boolean(text).map(Value::from),
            Scalar::Integer(min, max) => {
                let number = text
                    .parse::<i64>()
                    .ok()
                    .filter(|number| (min..=max).contains(number));
                number
                    .map(Value::from)
                    .ok_or(LabelError::OutOfRange(min, max))
            }
            Scalar::Duration => accept_text_if(
                parse_seconds(text.strip_prefix('-').unwrap_or(text)).is_some(),
                "a duration such as 500ms or 1m30s, of at most a year",
            ),
            Scalar::Interval => accept_text_if(
                parse_seconds(text).is_some_and(|seconds| seconds >= MIN_INTERVAL_SECONDS),
                "a duration from 100ms to a year",
            ),
            Scalar::Choice(choices) => {
                let choice = choices
                    .iter()
                    .find(|choice| choice.eq_ignore_ascii_case(text));
                choice
                    .map(|choice| Value::from(*choice))
                    .ok_or(LabelError::UnknownChoice(choices))
            }
            Scalar::Path => accept_text_if(
                text.starts_with('/') && !text.starts_with("//"),
                "a path that begins with one /",
            ),
            Scalar::Rule => self.parse_rule(text),
            Scalar::Host => self.require_host(text).map(|()| text.into()),
            Scalar::Reference(kind) => self.parse_reference(kind, text),
            // The name of something that labels cannot define: Traefik's default, or that of another provider.
            Scalar::External if text == "default" => Ok(text.into()),
            Scalar::External => {
                self.requirements.privilege = Some(Privilege::OtherProvider);
                let (_, provider) = split_provider(text)?;
                accept_text_if(
                    provider != OWN_PROVIDER,
                    "NAME@PROVIDER, such as modern@file: labels cannot define it",
                )
            }
        }
    }

    fn parse_rule(&mut self, text: &str) -> Result<Value, LabelError> {
        let rule = Rule::parse(self.protocol, text)?;
        if !rule.matches_only_named_hosts {
            self.requirements.privilege = Some(Privilege::AnyHost);
        }
        for host in &rule.hosts {
            self.require_host(host)?;
        }
        Ok(rule.text.into())
    }

    fn require_host(&mut self, text: &str) -> Result<(), LabelError> {
        if let Some(host) = literal_host(text) {
            self.requirements.hosts.push(host);
        } else if text == "*" || text.strip_prefix("*.").and_then(literal_host).is_some() {
            self.requirements.privilege = Some(Privilege::AnyHost);
        } else {
            return Err(LabelError::Expected(
                "host names in ASCII, without scheme, port or path",
            ));
        }
        Ok(())
    }

    fn parse_reference(&mut self, kind: ObjectKind, text: &str) -> Result<Value, LabelError> {
        let (name, provider) = split_provider(text)?;
        if provider != OWN_PROVIDER {
            self.requirements.privilege = Some(Privilege::OtherProvider);
            return Ok(text.into());
        }
        let name = name.to_ascii_lowercase();
        self.requirements.references.push(ObjectKey {
            protocol: self.protocol,
            kind,
            name: name.clone(),
        });
        Ok(name.into())
    }
}

/// Whether a character reaches Traefik unchanged. Traefik reads JSON with a YAML parser, which refuses or
/// folds some characters that JSON does not escape. It then joins the items of each list with U+2551, and
/// splits them again (`file/raw_node.go` of traefik/paerser).
fn is_readable(character: char) -> bool {
    match character {
        '\t' | '\n' | '\r' => true,
        '\u{2028}' | '\u{2029}' | '\u{2551}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => false,
        _ => !character.is_control(),
    }
}

pub(super) fn parse_boolean(text: &str) -> Result<bool, LabelError> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Ok(true),
        "false" | "f" | "0" => Ok(false),
        _ => Err(LabelError::Expected("true or false")),
    }
}

fn split_provider(text: &str) -> Result<(&str, &str), LabelError> {
    let (name, provider) = text.split_once('@').unwrap_or((text, OWN_PROVIDER));
    // Names that are derived from the id of an app also have `.` and `~`.
    if name.len() > MAX_NAME_BYTES || !name.split(['.', '~']).all(is_word) || !is_word(provider) {
        return Err(LabelError::InvalidName(MAX_NAME_BYTES));
    }
    Ok((name, provider))
}

/// Parses whole seconds (`90`), or an unsigned duration in Go's format (`1m30s`).
fn parse_seconds(text: &str) -> Option<f64> {
    let seconds: f64 = if text.bytes().all(|byte| byte.is_ascii_digit()) {
        text.parse().ok()?
    } else {
        go_duration_seconds(text)?
    };
    (seconds <= MAX_DURATION_SECONDS).then_some(seconds)
}

fn go_duration_seconds(text: &str) -> Option<f64> {
    let is_numeric = |character: char| character.is_ascii_digit() || character == '.';
    let mut seconds = 0.0;
    let mut rest = text;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|character| !is_numeric(character))?);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let unit_seconds = match unit {
            "ns" => 1e-9,
            "us" | "µs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        seconds += number.parse::<f64>().ok()? * unit_seconds;
        rest = tail;
    }
    Some(seconds)
}
