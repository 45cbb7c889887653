//! Versions of apps, groups and deployments: unique timestamps in Marathon's format.

use std::fmt;
use std::str::FromStr;
use std::time::UNIX_EPOCH;

use regency_types::WallTime;
use regency_workload::json::timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The time of a change, which also identifies it: no two changes have the same.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[schemars(inline)]
#[serde(try_from = "String", into = "String")]
pub struct Version(pub WallTime);

impl Version {
    /// The version after this one, also if the clock went back.
    pub(crate) fn next(self, now: WallTime) -> Self {
        Self(now.max(WallTime(self.0.0 + 1)))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&timestamp(self.0))
    }
}

/// A text that is not a [`Version`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not a version such as 2026-12-24T07:01:02.345Z")]
pub struct InvalidVersion {
    text: String,
}

impl FromStr for Version {
    type Err = InvalidVersion;

    fn from_str(text: &str) -> Result<Self, InvalidVersion> {
        let time = humantime::parse_rfc3339(text).ok();
        time.and_then(|time| time.duration_since(UNIX_EPOCH).ok())
            .and_then(|since| u64::try_from(since.as_millis()).ok())
            .map(|ms| Self(WallTime(ms)))
            .ok_or_else(|| InvalidVersion {
                text: text.to_owned(),
            })
    }
}

impl TryFrom<String> for Version {
    type Error = InvalidVersion;

    fn try_from(text: String) -> Result<Self, InvalidVersion> {
        text.parse()
    }
}

impl From<Version> for String {
    fn from(version: Version) -> Self {
        version.to_string()
    }
}
