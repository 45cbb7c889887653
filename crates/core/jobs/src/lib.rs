//! Batch jobs with the API of Metronome: definitions, runs, schedules and their scheduler, without I/O.
//!
//! | module | from | to |
//! |---|---|---|
//! | [`spec`] | the JSON of a request | a valid definition |
//! | [`Catalog`] | the replicated state | jobs, runs and their tasks |
//! | [`request`] | a catalog and a client's request | one write of documents |
//! | [`engine`] | a catalog, the attached agents and the time | one transaction, and calls about offers |
//! | [`planning`] | the queue; a plan | the demands of runs for the planner; the records of its prices and preemptions |
//! | [`federation`] | a catalog, and the messages of peer clusters | messages, and one write of documents |
//! | `market` | bids and budgets | prices and charges |
//! | [`view`] | a catalog | the JSON of `/regency/jobs` and `/v1/jobs`, and the problems of jobs |
//!
//! A *job* is a definition. A *run* executes it once, for each *index* of its array. An *attempt* is one task for one
//! index. Jobs that are joined by dependencies are a *workflow*.
//!
//! Each launch, kill and acknowledgement is committed together with the document that records it, and each write of
//! documents is refused if another was committed since its decision. So nothing starts twice, whatever is lost.

mod catalog;
mod conditions;
pub mod cron;
mod document;
mod draft;
pub mod engine;
pub mod federation;
mod id;
mod job;
mod market;
mod outputs;
mod overlap;
pub mod planning;
mod precondition;
pub mod request;
mod run;
mod run_factory;
mod shell;
pub mod spec;
mod task_info;
pub mod view;
mod workflow;

pub use catalog::Catalog;
pub use document::DOCUMENT_KINDS;
pub use draft::Limits;
pub use id::{JobId, JobIdError, RunId, RunKey};
pub use job::Definition;
