//! Scripted clusters for tests of services, jobs, pools and scaling: the real state and engines, with agents and a clock
//! that the test controls. Nothing here is compiled into the product.
//!
//! - [`cluster`], [`jobs`] and [`pools`] are fixtures, each built on the one before.
//! - [`simulation`] runs random histories of all features together.
//! - [`planning`] and [`shrink`] are shared with the model test.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

pub mod builtin;
pub mod cluster;
pub mod job_engine;
pub mod jobs;
pub mod planning;
pub mod pools;
pub mod service_engine;
pub mod shrink;
pub mod simulation;
mod violation;

pub use violation::{CheckResult, Violation};
