//! The master: replicates the cluster's state, serves the Mesos APIs, and as leader makes offers and watches agents.
//!
//! The rules are in `regency-state`; nothing here sends what is not committed. A module imports only those below it:
//!
//! | module | holds |
//! |---|---|
//! | `run` | start-up and shutdown |
//! | `http_server` | the listener for clients, and the router of all routes |
//! | `web` | HTML pages |
//! | [`api`], `rpc`, `zk_facade` | protocols: HTTP for clients, gRPC for agents, ZooKeeper for leader discovery |
//! | `problems`, `event_log` | what operators read in the status and in the log |
//! | `leader_loss` | whether this master has been without a leader for too long |
//! | `context` | the handles that request handlers share |
//! | `write_queue`, `documents` | the entries that requests share; the list of document kinds, and receipts |
//! | [`backups`] | pure: the record of the last backup, and the counts of what one contains |
//! | `endpoints` | the streams of endpoints, and the leader's loop for stable ports |
//! | `clusters` | the list of peer clusters, the connections to them, and the leader's loop that places runs there |
//! | `scaling` | the leader's loops that scale apps and agent groups |
//! | `services`, `jobs` | the built-in frameworks, which run Marathon apps and batch jobs; `jobs` links both to the planner |
//! | `workload` | what those share: the driver of their rounds, and rights |
//! | `scheduler` | scheduler calls, without HTTP |
//! | `leader` | one term of leadership: its memory, its duties and their supervisor |
//! | `batcher` | the queue of commands for the log, in which they share entries |
//! | `secrets`, `tokens` | the secrets of apps and jobs; tokens that expire |
//! | [`flags`], `access`, `files`, `slots` | settings, authorization, files that clients may read, limits of streams |
//! | [`metrics`] | Prometheus metrics and Mesos' metric keys |
//! | [`query`], `convert` | pure: from the state to answers, and from Mesos messages to domain types |

mod access;
mod advertised_ip;
pub mod api;
pub mod backups;
mod batcher;
mod clusters;
mod context;
mod convert;
mod documents;
mod endpoints;
mod event_log;
pub mod failpoint;
mod files;
pub mod flags;
mod http_server;
mod jobs;
mod leader;
mod leader_loss;
pub mod metrics;
mod open_files;
mod problems;
mod processors;
pub mod query;
mod rpc;
mod run;
mod scaling;
mod scheduler;
mod secrets;
mod services;
mod slots;
mod stream_buffer;
mod tokens;
mod web;
mod workload;
mod write_queue;
mod zk_facade;

pub use flags::{MasterFlags, Peer};
pub use run::run;
