//! Long-running services with the API of Marathon: app model, deployments and scheduling, without I/O.
//!
//! | module | from | to |
//! |---|---|---|
//! | [`Catalog`] | the replicated state | apps with their instances, groups, deployments |
//! | [`request`] | a catalog and a client's request | one write of documents |
//! | [`engine`] | a catalog, the attached agents and the time | scheduler calls and writes of documents |
//! | [`autoscaler`] | a catalog and samples of load | writes of the counts of apps |
//! | [`before_deploy`] | a catalog and the jobs | the start of a run, or the record of its end |
//! | [`restore`] | a restored catalog | reviews of apps, and their holds |
//! | [`discovery`] | a catalog | the names, routes and upstreams of apps |
//! | [`problems`] | a catalog | the problems of apps |
//! | [`view`] | a catalog | the JSON of `/v2` |
//! | [`events`] | two catalogs | the events of `/v2/events` |
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | app | the fields that a user has given |
//! | version, [`Definition`] | an app as one request stored it, identified by the time of that request |
//! | configuration | the versions that differ only in what needs no restart, identified by the first of them |
//! | [`Service`] | all that exists under one id: versions, instances and volumes |
//! | active instance | not ended, and not being killed |
//! | serving instance | passes its checks, and has run for the minimum uptime (its *warm-up*) |
//! | stable, candidate | the last version whose replacement was complete, and the newest until its own is |
//! | gate | a step before a candidate replaces anything: the wait for dependencies, `beforeDeploy`, canary |
//! | fallback | the old version, which replaces its own instances until the candidate can |
//! | orphan | an instance or volume whose app has no definition |
//! | hold | the freeze of an app whose restored definition contradicts the agents' reports |
//!
//! Documents hold what clients asked for, and the rollout of each app. Instances and locks are
//! derived from them and from the tasks in the state, so every master shows the same and a new leader has nothing to
//! recover.
//! This crate knows no clock, no randomness and no socket.

pub mod app;
pub mod auto_rollback;
pub mod autoscaler;
pub mod before_deploy;
mod catalog;
mod dependencies;
mod deployment;
pub mod discovery;
mod document;
pub mod engine;
pub mod evacuation;
pub mod events;
mod every_agent;
mod failure_history;
mod failures;
mod history;
mod id;
mod instance;
mod open_faults;
mod orphan;
pub mod outcomes;
pub mod problems;
pub mod request;
pub mod restore;
mod revision;
mod rollout;
mod service;
mod shape;
mod task_info;
mod version;
pub mod view;
mod volume;
mod warnings;

pub use catalog::{Catalog, Group};
pub use deployment::{Action, AppChange, Deployment, DeploymentEnd};
pub use document::{DOCUMENT_KINDS, VERSIONS_PREFIX};
pub use failure_history::FailureRecord;
pub use failures::Failures;
pub use id::{PathId, PathIdError};
pub use instance::Instance;
pub use regency_workload::fit::AcceptedRoles;
pub use regency_workload::{Error, FieldError, Rights, RunAs, Unrestricted};
pub use service::{Counts, Definition, Service, Status};
pub use version::{InvalidVersion, Version};
