//! Routes, requests and responses of the masters' own HTTP API, `/regency/*`. No I/O.
//!
//! Masters write these types and clients read them, so a changed field must compile on both sides.
//!
//! # Compatibility
//!
//! During an upgrade a client talks to masters of two releases. Therefore, in responses:
//!
//! - A field that the previous release lacks has a default, or is an `Option`.
//! - Unknown fields are ignored. An unknown value of an enum is read as its variant `Other`; sets of values that only
//!   the master interprets are strings.
//! - Fields are written in the order of their declaration. Keep it, and never rename or remove one.
//! - A field keeps its type, and never becomes `null` if it was not optional. Compiled frameworks parse the status.
//!
//! Bodies of requests are strict: a master refuses a field that it does not know.

pub mod audit;
pub mod clusters;
pub mod endpoints;
pub mod error;
pub mod exec;
pub mod explain;
pub mod jobs;
pub mod leader_history;
pub mod login;
pub mod members;
pub mod names;
pub mod plan;
pub mod pools;
pub mod problems;
pub mod restore;
pub mod routes;
pub mod scaling;
pub mod secrets;
pub mod short_id;
pub mod snapshot;
pub mod status;
pub mod stores;
pub mod targets;
pub mod tokens;
pub mod usage;
pub mod volumes;

#[cfg(test)]
mod tests;
