//! Validation of the role names in quotas and weights, by feature level.
//!
//! All masters must give an entry the same verdict, including those of older versions. So `validate_legacy`, the rule
//! of those versions, applies until the cluster's feature level shows that none of them is left.

use regency_resources::role::{self, BYTES_MAX, DEFAULT, Error};

use super::InvalidRoleConfig;

/// The first level with the rule of Mesos.
const FEATURE_LEVEL_MESOS_ROLE_NAMES: u32 = 3;

/// Checks that a role of this name may have a quota or a weight at this feature level.
pub(super) fn check(name: &str, level: u32) -> Result<(), InvalidRoleConfig> {
    let checked = if level >= FEATURE_LEVEL_MESOS_ROLE_NAMES {
        role::validate(name)
    } else {
        validate_legacy(name)
    };
    checked.map_err(|error| InvalidRoleConfig(format!("'role' is invalid: {error}")))
}

/// Whether the name is valid at any feature level.
pub(crate) fn is_valid_at_any_level(name: &str) -> bool {
    role::validate(name).is_ok() || validate_legacy(name).is_ok()
}

fn validate_legacy(name: &str) -> Result<(), Error> {
    let full_name = || name.to_owned();
    let is_forbidden = |c: char| c.is_whitespace() || c.is_control() || c == '\\';
    match name {
        DEFAULT => return Ok(()),
        "" => return Err(Error::Empty),
        _ if name.len() > BYTES_MAX => return Err(Error::TooLong(name.len())),
        _ if name.starts_with('-') => return Err(Error::StartsWithDash(full_name())),
        _ if name.starts_with('/') => return Err(Error::StartsWithSlash(full_name())),
        _ => {}
    }
    for component in name.split('/') {
        match component {
            _ if component.contains(is_forbidden) => {
                return Err(Error::BadCharacter(component.to_owned()));
            }
            "" => return Err(Error::EmptyComponent(full_name())),
            "." | ".." | "*" => {
                let component = component.to_owned();
                let role = full_name();
                return Err(Error::ReservedComponent { role, component });
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_of_mesos_begins_with_its_level() {
        for (name, before, since) in [
            ("eng/web", true, true),
            ("a b", false, false),
            ("a\\b", false, true),
            ("eng/-x", true, false),
        ] {
            assert_eq!(
                check(name, FEATURE_LEVEL_MESOS_ROLE_NAMES - 1).is_ok(),
                before,
                "{name}"
            );
            assert_eq!(
                check(name, FEATURE_LEVEL_MESOS_ROLE_NAMES).is_ok(),
                since,
                "{name}"
            );
            assert_eq!(is_valid_at_any_level(name), before || since, "{name}");
        }
    }

    #[test]
    fn the_error_messages_of_older_masters_stay_exactly_the_same() {
        for (name, expected) in [
            ("", "'role' is invalid: a role must not be empty"),
            (
                "-a",
                "'role' is invalid: role '-a' must not start with a dash",
            ),
            (
                "/a",
                "'role' is invalid: Role '/a' cannot start with a slash",
            ),
            (
                "x/a b",
                "'role' is invalid: Role component 'a b' is invalid because it contains backspace or \
                 whitespace",
            ),
            (
                "a//b",
                "'role' is invalid: role 'a//b' must not end with a slash or contain two in a row",
            ),
            (
                "a/..",
                "'role' is invalid: role 'a/..' must not have the component '..'",
            ),
        ] {
            assert_eq!(check(name, 2), Err(InvalidRoleConfig(expected.to_owned())));
        }
    }
}
