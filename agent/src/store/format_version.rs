//! The version field of the JSON that the agent stores or sends to shims, and the rules of compatibility.
//!
//! Another release may read this JSON: a new agent finds the containers and shims of any old one, and an agent of the
//! previous release whose executable was replaced starts new shims. So a field keeps its name and meaning for ever, a new
//! field has a default (`#[serde(default)]`) that means the earlier behaviour, and readers skip unknown fields. Only a
//! change that an older reader must not skip raises the [`Version`]; such a reader then refuses the document.

use serde::{Deserialize, Serialize};

/// The highest version that this program reads.
const KNOWN: u32 = 1;

/// The lowest version that a reader must know. The first release, which wrote none, has version 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub(crate) struct Version(u32);

/// Written for a later release.
#[derive(Debug, thiserror::Error)]
#[error("it needs a later release: it has version {0}, and this one reads up to version {KNOWN}")]
pub(crate) struct TooNew(u32);

impl Default for Version {
    fn default() -> Self {
        Self(1)
    }
}

impl TryFrom<u32> for Version {
    type Error = TooNew;
    fn try_from(version: u32) -> Result<Self, TooNew> {
        match version {
            ..=KNOWN => Ok(Self(version)),
            _ => Err(TooNew(version)),
        }
    }
}

impl From<Version> for u32 {
    fn from(version: Version) -> Self {
        version.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Serialize, Deserialize)]
    struct Document {
        #[serde(default)]
        version: Version,
        text: String,
    }

    #[test]
    fn what_needs_a_later_release_is_refused_and_what_is_only_more_is_not() {
        let read = |json| serde_json::from_str::<Document>(json);
        let first = read(r#"{"text": "a"}"#).expect("of the first release");
        assert_eq!(first.version, Version(1));
        let json = serde_json::to_string(&first).expect("JSON");
        assert_eq!(json, r#"{"version":1,"text":"a"}"#);
        assert!(read(r#"{"version": 1, "text": "a", "later": 1}"#).is_ok());
        let error = read(r#"{"version": 2, "text": "a"}"#).expect_err("a later one");
        assert!(
            error.to_string().contains("needs a later release"),
            "{error}"
        );
    }
}
