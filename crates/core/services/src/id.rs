//! Path ids of Marathon apps and groups, such as `/shop/web`, and UUIDs that are derived from a seed.

use std::fmt;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Longest id. It leaves room for the rest of a task id, which is a file name on the agent.
const BYTES_MAX: usize = 180;

/// An absolute path such as `/shop/web`. The root group is `/`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(try_from = "String")]
pub struct PathId(Arc<str>);

/// The reason why a text is not a [`PathId`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PathIdError {
    /// It has more `..` than there are groups above it.
    #[error("'{text}' leads out of the root group")]
    OutsideRoot {
        /// The text.
        text: String,
    },
    /// A part between slashes is not a DNS name.
    #[error(
        "'{part}' must consist of lowercase letters, digits, hyphens and dots, and begin and \
         end with a letter or digit"
    )]
    InvalidPart {
        /// That part.
        part: String,
    },
    /// The absolute path is too long.
    #[error("has {length} characters; the limit is {BYTES_MAX}")]
    TooLong {
        /// Its length in bytes.
        length: usize,
    },
}

impl PathId {
    /// The group that contains everything.
    #[must_use]
    pub fn root() -> Self {
        Self("/".into())
    }

    /// Reads an id; the leading slash is optional.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn new(text: &str) -> Result<Self, PathIdError> {
        Self::root().join(text)
    }

    /// Reads an id that may be relative to this group.
    ///
    /// # Errors
    /// If it is no path.
    pub fn join(&self, text: &str) -> Result<Self, PathIdError> {
        let base = if text.starts_with('/') { "" } else { &*self.0 };
        let mut parts = Vec::new();
        for part in base.split('/').chain(text.split('/')) {
            match part {
                "" | "." => {}
                ".." if !parts.is_empty() => {
                    parts.pop();
                }
                ".." => {
                    return Err(PathIdError::OutsideRoot {
                        text: text.to_owned(),
                    });
                }
                _ if part.split('.').all(is_dns_label) => parts.push(part),
                _ => {
                    return Err(PathIdError::InvalidPart {
                        part: part.to_owned(),
                    });
                }
            }
        }
        let path = format!("/{}", parts.join("/"));
        match path.len() {
            ..=BYTES_MAX => Ok(Self(path.into())),
            length => Err(PathIdError::TooLong { length }),
        }
    }

    /// Resolves a dependency of an app that this group lists. In Marathon the root is its own parent.
    ///
    /// # Errors
    /// If it is no path.
    pub fn app_dependency(&self, text: &str) -> Result<Self, PathIdError> {
        self.join(if self.is_root() {
            text.trim_start_matches("../")
        } else {
            text
        })
    }

    /// Resolves a dependency of this group. As in Marathon, the path is relative to the group itself: for `/shop/web`,
    /// `../data` is `/shop/data`. A group cannot depend on its own contents, so a path that would lead into it is relative
    /// to its parent instead: `data` is also `/shop/data`.
    ///
    /// # Errors
    /// If it is no path.
    pub fn group_dependency(&self, text: &str) -> Result<Self, PathIdError> {
        let path = self.join(text)?;
        if path.is_within(self) {
            self.parent().join(text)
        } else {
            Ok(path)
        }
    }

    /// With its leading slash.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn is_root(&self) -> bool {
        self.0.len() == 1
    }

    /// The group that contains it; of the root, the root.
    pub(crate) fn parent(&self) -> Self {
        match self.0.rfind('/') {
            Some(0) | None => Self::root(),
            Some(end) => Self(self.0[..end].into()),
        }
    }

    /// The groups around it, from its parent to the root.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = Self> + use<> {
        let up = |id: &Self| (!id.is_root()).then(|| id.parent());
        std::iter::successors(up(self), up)
    }

    /// Whether it is `group` or lies below it.
    #[must_use]
    pub fn is_within(&self, group: &Self) -> bool {
        let rest = self.0.strip_prefix(&*group.0);
        group.is_root() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// `shop_web`, as task ids begin.
    pub(crate) fn with_underscores(&self) -> String {
        self.0[1..].replace('/', "_")
    }

    /// `web.shop`, as tasks are named.
    pub(crate) fn host_name(&self) -> String {
        self.0[1..].rsplit('/').collect::<Vec<_>>().join(".")
    }
}

pub(crate) fn is_dns_label(text: &str) -> bool {
    let allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    !text.is_empty() && text.bytes().all(allowed) && text.trim_matches('-') == text
}

impl TryFrom<String> for PathId {
    type Error = PathIdError;

    fn try_from(text: String) -> Result<Self, PathIdError> {
        Self::new(&text)
    }
}

impl fmt::Display for PathId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A UUID that depends on nothing but these two numbers.
pub(crate) fn derived_uuid(seed: u128, number: u64) -> String {
    let bits = xxhash_rust::xxh3::xxh3_128_with_seed(&seed.to_le_bytes(), number);
    let builder = uuid::Builder::from_random_bytes(bits.to_le_bytes());
    builder.into_uuid().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_ids_are_resolved_in_their_group() {
        let shop = PathId::new("shop/eu/").unwrap();
        for (text, id) in [
            ("web", "/shop/eu/web"),
            ("../db.v2", "/shop/db.v2"),
            ("//a/./b", "/a/b"),
        ] {
            assert_eq!(shop.join(text).unwrap().as_str(), id);
        }
        for text in [
            "Web",
            "a_b",
            "-a",
            "a..b",
            "a@1",
            "../../..",
            &"a".repeat(180),
        ] {
            assert!(shop.join(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_common_beginning_is_no_group() {
        let id = |text| PathId::new(text).unwrap();
        assert!(id("/shop/web").is_within(&id("/shop")));
        assert!(!id("/shop-2/web").is_within(&id("/shop")));
    }
}
