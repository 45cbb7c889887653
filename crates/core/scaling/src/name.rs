//! The names of groups and machines. Requests and listings check them; stored ones are taken as they are.

use std::borrow::Borrow;
use std::fmt;

use serde::{Deserialize, Serialize};

const NAME_BYTES_MAX: usize = 40;
/// Hexadecimal digits in the name of a machine, after that of the cluster.
const NAME_DIGITS: usize = 12;

macro_rules! name_type {
    ($(#[$doc:meta])* $visibility:vis $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(transparent)]
        $visibility struct $name(String);

        impl $name {
            pub(crate) fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(text.to_owned())
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                self.as_str()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

name_type!(
    /// The name of an agent group.
    pub(crate) GroupName
);
name_type!(
    /// The name of a machine, as passed to the operator's program that creates and destroys machines.
    pub MachineName
);

/// A name such as `prod-3fa4c2d19b07`, from the highest bits of `random`. Each digit takes four bits.
pub(crate) fn machine_name(cluster: &str, random: u64) -> MachineName {
    let digits = random >> (64 - 4 * NAME_DIGITS);
    format!("{cluster}-{digits:0NAME_DIGITS$x}").as_str().into()
}

/// The cluster in a [`machine_name`]; `None` if the text is no such name.
pub(crate) fn cluster_in_machine_name(text: &str) -> Option<&str> {
    let (cluster, digits) = text.rsplit_once('-')?;
    let is_valid = check_name(cluster).is_ok()
        && digits.len() == NAME_DIGITS
        && digits.chars().all(|digit| digit.is_ascii_hexdigit());
    if is_valid { Some(cluster) } else { None }
}

/// A text that cannot be the name of a group or cluster.
#[derive(Debug, thiserror::Error)]
#[error(
    "got '{0:.60}', expected up to {NAME_BYTES_MAX} lower-case letters, digits and hyphens, a letter first"
)]
pub struct NameError(String);

/// Checks the name of a group or cluster, which becomes part of attributes, arguments and host names.
///
/// # Errors
/// What such a name must be like.
pub fn check_name(name: &str) -> Result<(), NameError> {
    let is_plain = name.starts_with(|it: char| it.is_ascii_lowercase())
        && name
            .chars()
            .all(|it| matches!(it, 'a'..='z' | '0'..='9' | '-'));
    // In an attribute, a name such as `inf` or `nan` would look like a number.
    let is_valid = is_plain && name.len() <= NAME_BYTES_MAX && name.parse::<f64>().is_err();
    if is_valid {
        Ok(())
    } else {
        Err(NameError(name.to_owned()))
    }
}
