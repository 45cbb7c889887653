//! Applications: named sets of apps and jobs that are applied together.
//!
//! Each member stores the name. It keeps two pipelines from overwriting each other by mistake; rights come from the ACLs.

use std::fmt::Display;

use serde_json::Value;

use crate::{Error, Violations};

const NAME_CHARS_MAX: usize = 100;

/// A text that cannot be the name of an application.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "is '{0}'; expected up to {NAME_CHARS_MAX} letters, digits, '.', '_' and '-', with a letter or digit at both ends"
)]
pub struct InvalidName(String);

/// Checks a name. The rule for its ends catches `shop-${var.stage}` with an empty stage.
///
/// # Errors
/// If it is invalid.
pub fn check_name(name: &str) -> Result<(), InvalidName> {
    let is_alphanumeric = |it: char| it.is_ascii_alphanumeric();
    let is_valid = name.len() <= NAME_CHARS_MAX
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
        && name
            .chars()
            .all(|it| is_alphanumeric(it) || "._-".contains(it));
    if is_valid {
        return Ok(());
    }
    Err(InvalidName(format!("{name:.NAME_CHARS_MAX$}")))
}

/// Whether the key `application` of a definition is the user's own, since its value can name no application. Marathon
/// and releases before 0.5.0 ignore unknown keys, so such files exist.
#[must_use]
pub fn is_foreign_value(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::String(name) => check_name(name).is_err(),
        _ => true,
    }
}

/// Checks the field `application` of a definition.
pub fn validate(application: Option<&str>, violations: &mut Violations) {
    if let Some(Err(error)) = application.map(check_name) {
        violations.add("/application", error);
    }
}

/// Checks that the application `acting` may change the app or job `id`, which belongs to `owner`.
///
/// # Errors
/// If both are given, and differ.
pub fn check_owner(
    id: impl Display,
    owner: Option<&str>,
    acting: Option<&str>,
) -> Result<(), Error> {
    match owner.zip(acting) {
        Some((owner, acting)) if owner != acting => Err(Error::Conflict(format!(
            "{id} belongs to the application '{owner}', not to '{acting:.NAME_CHARS_MAX$}'; give it another id, or take it over with 'regency apply --force'"
        ))),
        _ => Ok(()),
    }
}

/// Checks that `application` may prune the app or job `id`, which belongs to `owner`.
///
/// # Errors
/// Unless that is its owner.
pub fn check_member(id: impl Display, owner: Option<&str>, application: &str) -> Result<(), Error> {
    if owner == Some(application) {
        return Ok(());
    }
    Err(Error::Conflict(format!(
        "{id} is not removed, since it does not belong to the application '{application:.NAME_CHARS_MAX$}'"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_an_empty_variable_has_cut_short_is_refused() {
        for name in ["shop", "shop-prod", "7", "Team_a.shop"] {
            assert_eq!(check_name(name), Ok(()), "{name}");
        }
        for name in [
            "",
            "shop-",
            "-prod",
            "a b",
            "a/b",
            "a&b=c",
            "größe",
            &"a".repeat(101),
        ] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
