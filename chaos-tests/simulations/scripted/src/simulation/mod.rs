//! The simulation of workloads: seeded histories of all that users and faults can combine, on the real state, sessions,
//! allocator, engines and scalers. See `docs/contributing/testing-workloads.md`.
//!
//! | module | holds |
//! |---|---|
//! | `definitions`, `step`, `profile`, `generator` | the apps and jobs of users, the steps of a history, and their random choice |
//! | `requests`, `workflow_requests`, `operations`, `restores` | the effect of users' steps, and of operators' steps and faults |
//! | `machine`, `agent` | the ledger of processes and data, and the agent's side of a session |
//! | `masters`, `duties`, `provider`, `outside` | the state with the leader's memory, its rounds, the machine program, another framework |
//! | `world`, `history`, `inspection` | the clock and the order of all these, the phases of one history, and the wait for what lasts |
//! | `federation` | three such clusters as peers, the links between them, and their rules |
//! | `reports` | the product's reasons for waiting work |
//! | `checkers`, `comparison`, `coverage`, `campaign`, `mutants` | the rules, the situations that must occur, many histories, and the defects that they must find |
//! | `failed_seeds` | the histories that once broke a rule |

mod agent;
mod applications;
mod campaign;
mod checkers;
mod client;
mod comparison;
mod coverage;
mod definitions;
mod duties;
mod failed_seeds;
mod federation;
mod generator;
mod history;
mod inspection;
mod machine;
mod masters;
mod mutants;
mod operations;
mod outside;
mod profile;
mod provider;
mod reports;
mod requests;
mod restores;
mod routes;
mod step;
mod watch;
mod workflow_requests;
mod world;

pub use campaign::{Campaign, trace};
pub use coverage::Coverage;
pub use failed_seeds::FailedSeed;
pub use mutants::hunt;
pub use profile::Profile;
