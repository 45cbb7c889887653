//! Routes for cluster administration below `/regency`: members, snapshots, and the audit log.
//!
//! | path | content | module |
//! |---|---|---|
//! | `/regency/members` and below | the Raft membership, and changes of it | `members` |
//! | `/regency/snapshot` | the whole state as a file | `snapshot` |
//! | `/regency/last-backup` | the report of a stored backup | `last_backup` |
//! | `/regency/audit` | operators' changes, and refused requests | `audit` |
//! | `/regency/audit/log-level` | a follower's change of its log level, for the audit trail | `log_level` |

pub(super) mod audit;
pub(super) mod last_backup;
pub(super) mod log_level;
pub(super) mod members;
mod readiness;
pub(super) mod snapshot;
mod transfer_receipt;

pub(crate) use self::log_level::record_log_level;
