//! Client for the operator APIs of the masters: `/regency/*`, the v1 operator API and `/v2`.
//!
//! There are three ways to send a request. They differ in what they repeat:
//!
//! - [`OperatorClient::request`], and the typed reads on top of it, try each master in turn and follow redirects until
//!   one serves the request. It must be idempotent.
//! - [`OperatorClient::change_members`] and [`OperatorClient::health`] find the leader by the status of all masters,
//!   and retry there until the outcome is known.
//! - [`write_once`] follows redirects and repeats nothing, for callers that record the outcome of each attempt.
//!
//! The first two stop waiting for a frozen master. Streams and downloads do so with [`OperatorClient::search`] and
//! [`OperatorClient::cancel_if_master_silent`].
//!
//! Errors name the flags of the `regency` commands that help.

mod attempt_history;
mod client;
mod denied;
mod failover;
mod members;
mod reads;
mod request;
mod search;
mod single_attempt;

#[cfg(test)]
mod failover_tests;
#[cfg(test)]
mod tests;

pub use client::{CallError, OperatorClient};
pub use denied::Denied;
pub use failover::{Hedged, LeaderReplaced, MasterSilent};
pub use members::MembersError;
pub use reads::{Parsed, master_status};
pub use request::{Request, retry_rate_limited};
pub use search::{MasterSearch, RequestKind};
pub use single_attempt::{WriteOutcome, write_once};
