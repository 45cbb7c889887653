//! Passwords and tokens: parsing of their files, and lookup of principals. No error or `Debug` output quotes a secret.

use std::collections::BTreeMap;
use std::fmt;

use ring::digest::{Digest, SHA256, digest};
use serde_json::Value;

/// Principals by the SHA-256 digest of what they present. The time of a look-up depends on the digest alone, so it
/// reveals nothing about a secret, or whether a principal exists.
#[derive(Clone, Default)]
pub(crate) struct Secrets(BTreeMap<Vec<u8>, String>);

/// The SHA-256 digest of a secret that a caller presented.
#[derive(Clone)]
pub struct SecretDigest(Digest);

impl SecretDigest {
    /// The digest of these bytes.
    #[must_use]
    pub fn new(presented: &[u8]) -> Self {
        Self(digest(&SHA256, presented))
    }

    /// Its 64 digits.
    #[must_use]
    pub fn to_hex(&self) -> String {
        self.0
            .as_ref()
            .iter()
            .map(|it| format!("{it:02x}"))
            .collect()
    }
}

impl fmt::Debug for SecretDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.values()).finish()
    }
}

/// The reason that a file of credentials or tokens is invalid. `hint` shows the expected form.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ParseError {
    #[error("invalid JSON: {error}; {hint}")]
    Json {
        error: serde_json::Error,
        hint: String,
    },
    #[error("has no list \"{list}\"; {hint}")]
    NoList { list: &'static str, hint: String },
    #[error("{location}: has no principal; {hint}")]
    NoPrincipal { location: String, hint: String },
    #[error("{location}: {principal:?} has the same {key} as {other:?}; give each its own")]
    SharedSecret {
        location: String,
        principal: String,
        key: &'static str,
        other: String,
    },
    #[error("{location}: the {key} of {principal:?} is not a string; put it in quotes")]
    NotAString {
        location: String,
        principal: String,
        key: &'static str,
    },
}

impl Secrets {
    /// From a file of `--credentials`, with warnings. Callers present `principal:secret`.
    pub(crate) fn from_credentials(text: &str) -> Result<(Self, Vec<String>), ParseError> {
        Self::parse(text, "credentials", "secret", |principal, secret| {
            Some(format!("{principal}:{secret}"))
        })
    }

    /// From a file of `--tokens`, with warnings.
    pub(crate) fn from_tokens(text: &str) -> Result<(Self, Vec<String>), ParseError> {
        Self::parse(text, "tokens", "token", |_, token| {
            let is_printable = token
                .bytes()
                .all(|byte| byte == b' ' || byte.is_ascii_graphic());
            (is_printable && token.trim() == token).then(|| token.to_owned())
        })
    }

    /// Parses `{LIST: [{"principal": …, KEY: …}]}`, and returns the secrets with warnings. A principal may have several
    /// entries, so that a secret can be changed without a failed call. `to_presented` maps a principal and its secret to
    /// the text that a caller sends, or to `None` if no header can carry that.
    fn parse(
        text: &str,
        list: &'static str,
        key: &'static str,
        to_presented: fn(&str, &str) -> Option<String>,
    ) -> Result<(Self, Vec<String>), ParseError> {
        let hint = format!(r#"write {{"{list}": [{{"principal": "…", "{key}": "…"}}]}}"#);
        let mut secrets = Self::default();
        let mut warnings = Vec::new();
        if text.trim().is_empty() {
            return Ok((secrets, vec![format!("is empty; {hint}")]));
        }
        // Parsed as a `Value`, because serde's errors for a struct would quote secrets.
        let file: Value = serde_json::from_str(text).map_err(|error| ParseError::Json {
            error,
            hint: hint.clone(),
        })?;
        let entries = file[list].as_array().ok_or_else(|| ParseError::NoList {
            list,
            hint: hint.clone(),
        })?;
        for (position, entry) in entries.iter().enumerate() {
            let location = format!("{list}[{position}]");
            let principal = entry["principal"].as_str().filter(|name| !name.is_empty());
            let principal = principal.ok_or_else(|| ParseError::NoPrincipal {
                location: location.clone(),
                hint: hint.clone(),
            })?;
            if principal.trim() != principal {
                warnings.push(format!(
                    "{location}: the blanks around {principal:?} are part of its name; remove them"
                ));
            }
            let secret = match &entry[key] {
                Value::String(secret) => secret.as_str(),
                Value::Null => "",
                _ => {
                    return Err(ParseError::NotAString {
                        location,
                        principal: principal.to_owned(),
                        key,
                    });
                }
            };
            if secret.is_empty() {
                warnings.push(format!(
                    "{location}: {principal:?} cannot authenticate; give it a {key}"
                ));
                continue;
            }
            let Some(presented) = to_presented(principal, secret) else {
                warnings.push(format!(
                    "{location}: {principal:?} cannot send its {key}; write printable ASCII, without blanks or a line end around it"
                ));
                continue;
            };
            if let Some(other) = secrets.insert(&presented, principal)
                && other != principal
            {
                return Err(ParseError::SharedSecret {
                    location,
                    principal: principal.to_owned(),
                    key,
                    other,
                });
            }
        }
        Ok((secrets, warnings))
    }

    /// Returns the principal that had this secret before, if any.
    fn insert(&mut self, presented: &str, principal: &str) -> Option<String> {
        let digest = digest(&SHA256, presented.as_bytes());
        self.0
            .insert(digest.as_ref().to_vec(), principal.to_owned())
    }

    pub(crate) fn principal(&self, presented: &SecretDigest) -> Option<&str> {
        self.0.get(presented.0.as_ref()).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn blanks_around_a_principal_are_a_warning() {
        let file = json!({"credentials": [{"principal": "ops ", "secret": "4711"}]}).to_string();
        let (_, warnings) = Secrets::from_credentials(&file).expect("a valid file");
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].contains("blanks"), "{warnings:?}");
    }

    #[test]
    fn a_token_that_cannot_be_sent_is_a_warning_that_does_not_quote_it() {
        let tokens = ["4711", "4711\n", " 4711", "4711é"];
        let tokens = tokens.map(|token| json!({"principal": "ci", "token": token}));
        let file = json!({"tokens": tokens}).to_string();
        let (secrets, warnings) = Secrets::from_tokens(&file).expect("a valid file");
        assert_eq!(secrets.principal(&SecretDigest::new(b"4711")), Some("ci"));
        assert_eq!(warnings.len(), 3, "{warnings:?}");
        assert!(warnings[0].starts_with("tokens[1]: "), "{warnings:?}");
        assert!(!warnings.concat().contains("4711"), "{warnings:?}");
    }
}
