//! Labels, and the messages about them.

use std::fmt::{self, Display};

use crate::error::LabelError;

const MAX_QUOTED_CHARACTERS: usize = 120;
const MAX_MESSAGES: usize = 32;
/// Parts of keys whose values may be credentials. Mistyped keys count too, so the schema cannot decide this.
const SECRET_KEYS: &[&str] = &[
    "auth", "user", "passw", "secret", "token", "key", "head", "plugin", "redis", "_options", "url",
];
/// Parts of password hashes, and of rules that compare a token.
const SECRET_VALUES: &[&str] = &[":$", "{sha}", "header", "query"];

/// A label of an app or port. It is displayed escaped, shortened, and without a value that may be secret.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Label<'a> {
    pub(crate) key: &'a str,
    pub(crate) value: &'a str,
}

impl Label<'_> {
    /// The message that `subject` is not published because of this label.
    pub(crate) fn rejection_message(self, subject: impl Display, error: &LabelError) -> String {
        format!("{subject} is left out: {self}: {error}")
    }

    fn may_be_secret(self) -> bool {
        let key = self.key.to_ascii_lowercase();
        let value = self.value.to_ascii_lowercase();
        let parts: Vec<&str> = key.splitn(5, '.').collect();
        // In `traefik.PROTOCOL.KIND.NAME.FIELD` only the field counts: a router may well be named `auth`.
        let field = match parts[..] {
            [_, _, "routers" | "services" | "middlewares", _, field] => field,
            _ => &key,
        };
        SECRET_KEYS.iter().any(|part| field.contains(part))
            || SECRET_VALUES.iter().any(|part| value.contains(part))
    }
}

impl Display for Label<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = quote(self.key);
        if self.may_be_secret() {
            write!(formatter, "label {key} (value hidden)")
        } else {
            write!(formatter, "label {key} = {}", quote(self.value))
        }
    }
}

/// The messages about the labels of one app.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Diagnostics {
    /// Messages about labels that have no effect, or may have none.
    pub(crate) warnings: Vec<String>,
    /// Messages about labels because of which a route or VIP is left out.
    pub(crate) errors: Vec<String>,
}

impl Diagnostics {
    pub(crate) fn warn_no_effect(&mut self, label: Label<'_>, reason: impl Display) {
        self.warnings
            .push(format!("{label} has no effect: {reason}"));
    }

    pub(crate) fn reject(&mut self, subject: impl Display, label: Label<'_>, error: &LabelError) {
        self.errors.push(label.rejection_message(subject, error));
    }
}

/// A user's text in quotation marks, escaped and shortened.
pub(crate) fn quote(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED_CHARACTERS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// Replaces the end of a long list by its count.
pub(crate) fn limit_messages(messages: &mut Vec<String>) {
    if messages.len() > MAX_MESSAGES {
        let omitted = messages.len() - MAX_MESSAGES;
        messages.truncate(MAX_MESSAGES);
        messages.push(format!(
            "and {omitted} more about labels; correct the others first"
        ));
    }
}
