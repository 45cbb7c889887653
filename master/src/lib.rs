//! The master: the edges that speak protocols, the duties of a leader, and the queries.
//!
//! Suggested reading order: [`flags`] and `run` for the wiring; `leader` for what only the leading
//! master does; `api` for clients' HTTP, `rpc` for agents' gRPC; `query` for reads. What is true
//! is decided in `regency-state`; nothing here may tell anybody anything that is not committed.

mod access;
mod advertised;
pub mod api;
mod backlog;
pub mod counters;
pub mod failpoint;
mod figures;
pub mod flags;
mod http_server;
mod journal;
mod leader;
mod leader_metrics;
pub mod metrics;
mod offer_constraints;
mod offer_filters;
mod open_files;
mod problems;
pub mod query;
mod rpc;
mod run;
mod services;
mod starving;
mod web;
mod write_outage;
mod zk_facade;

pub use flags::{MasterFlags, Peer};
pub use run::run;
