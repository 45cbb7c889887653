//! The harness of the chaos tests: clusters of real processes, fault injection, and the model test.
//!
//! [`model`] and [`invariants`] run the pure crates through millions of failures, without processes. Everything else is
//! black-box: it uses processes of the one binary, started by `regency local --json --no-demo --no-restart`, signals,
//! files that tasks write, and the public APIs.
//!
//! - [`binary`] finds or builds the binary; [`cluster`] starts, kills and restarts its processes.
//! - [`extra_masters`] starts masters that join a cluster; [`docker`] starts a private Docker engine.
//! - [`operator`] runs commands; [`watcher`] records operator events; [`writes`] is a write load.
//! - [`scheduler`] is a framework that records its events; [`ledger`] records the starts of tasks.
//! - [`metrics`] parses the list of metrics; [`doc_commands`] runs the commands of documentation pages.
//! - [`mutant_patches`] adds mutants to a copy of the tree.
//! - [`threads`] stops single threads.

pub mod binary;
pub mod cluster;
pub mod doc_commands;
pub mod docker;
pub mod extra_masters;
pub mod invariants;
pub mod ledger;
pub mod metrics;
pub mod model;
pub mod mutant_patches;
pub mod operator;
pub mod scheduler;
pub mod threads;
pub mod watcher;
pub mod writes;
