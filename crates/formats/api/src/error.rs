//! The error response of the routes for members. Other routes respond to errors in plain text.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The reason why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorResponse {
    /// A code for programs; [`code`] has some.
    pub error: String,
    /// A sentence for people.
    pub message: String,
}

/// Values of [`ErrorResponse::error`] that clients act on, and those of the HTTP edge. `MemberError::code` of
/// `regency-raft-store` has the others.
pub mod code {
    /// 400: the body is invalid.
    pub const MALFORMED: &str = "malformed";
    /// 403: the caller may not change members.
    pub const UNAUTHORIZED: &str = "unauthorized";
    /// 409: a member has not caught up yet.
    pub const BEHIND: &str = "behind";
    /// 409: a master does not respond.
    pub const SILENT: &str = "silent";
    /// 409: too few of the voters that would remain respond.
    pub const WOULD_LOSE_QUORUM: &str = "would_lose_quorum";
    /// 409: another change of the membership has not ended.
    pub const IN_PROGRESS: &str = "in_progress";
    /// 409: an id is not that of a member.
    pub const UNKNOWN_MEMBER: &str = "unknown_member";
    /// 409: leadership is not where a transfer was to move it.
    pub const NOT_HANDED_OVER: &str = "not_handed_over";
    /// 503: no leader is known, and nothing was changed.
    pub const NO_LEADER: &str = "no_leader";
    /// 503: the change may or may not have been made.
    pub const OUTCOME_UNKNOWN: &str = "outcome_unknown";
}
