//! Query and response headers of [`SNAPSHOT`](routes::SNAPSHOT), whose body is a snapshot file.
//!
//! The index of the snapshot's last entry is in the same header as that of every other read.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::routes;

/// Query parameter: with `true`, the snapshot has every write that was committed before the request.
pub const CONSISTENT: &str = "consistent";
/// Response header: the term of the last entry in the snapshot.
pub const TERM_HEADER: &str = "x-regency-term";
/// Response header: the id of the cluster.
pub const CLUSTER_HEADER: &str = "x-regency-cluster";

/// Path and query of a request.
#[must_use]
pub fn path(consistent: bool) -> String {
    format!("{}?{CONSISTENT}={consistent}", routes::SNAPSHOT)
}

/// A client's report that it has stored a snapshot. The response has the newest that was reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupReport {
    /// The time of the snapshot's last entry, in milliseconds since 1970.
    pub saved_ms: u64,
}
