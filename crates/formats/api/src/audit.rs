//! Queries and the response of [`AUDIT`](routes::AUDIT): changes by operators, and refused requests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::routes;

/// The query of a request for the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AuditQuery {
    /// Only records with a higher log index.
    pub after: Option<u64>,
}

impl AuditQuery {
    /// Path and query of the request.
    #[must_use]
    pub fn path(&self) -> String {
        match self.after {
            Some(after) => format!("{}?after={after}", routes::AUDIT),
            None => routes::AUDIT.to_owned(),
        }
    }
}

/// The audit log as one master has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditLog {
    /// Changes, from the replicated state.
    pub records: Vec<AuditRecord>,
    /// Requests that this master refused.
    pub refusals: Vec<Refusal>,
}

/// One change by an operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditRecord {
    /// The kind of change.
    pub action: String,
    /// Index of its log entry.
    pub index: u64,
    /// The thing that was changed.
    pub object: String,
    /// The authenticated caller.
    pub principal: Option<String>,
    /// Its time, in milliseconds since 1970.
    pub time_ms: u64,
}

/// Refused requests with the same principal, action and object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refusal {
    /// The ACL that decided, or `authenticate`.
    pub action: String,
    /// Number of requests.
    pub count: u64,
    /// False if they were carried out because of `--authorization=report`.
    pub enforced: bool,
    /// The object of the request; for `authenticate`, the caller's address.
    pub object: String,
    /// The authenticated caller.
    pub principal: Option<String>,
}

/// A change of one master's log level, which a follower sends to the leader for the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLevelChange {
    /// Id of the master.
    pub master: u64,
    /// The new verbosity.
    pub level: u32,
    /// For how long it applies.
    pub duration_ms: u64,
}

impl LogLevelChange {
    /// Path and query of the request.
    #[must_use]
    pub fn path(&self) -> String {
        let Self {
            master,
            level,
            duration_ms,
        } = self;
        format!(
            "{}?master={master}&level={level}&duration_ms={duration_ms}",
            routes::AUDIT_LOG_LEVEL
        )
    }
}
