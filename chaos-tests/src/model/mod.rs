//! The model test: a fast randomized test of the product's replicated state, allocator, leader decisions and agent
//! state machines, inside a model of everything else.
//!
//! Real code: [`regency_state::State`], [`regency_allocator`], [`regency_leader_core`],
//! [`regency_agent_core`]. Modelled: the log of the masters ([`log`]: it loses, delays and
//! reorders proposals, and leaders die or are deposed between any two steps), the leader's runtime
//! ([`leader`]), the network, the agents' driver and processes
//! ([`regency_state_testkit::agent`]), and the frameworks ([`framework`]), which play by the rules of Mesos.
//!
//! A history is a list of [`Op`]s drawn from a seed. Running it is deterministic, also when steps are
//! left out, which is how a failing one is shrunk. After the last step faults end and everything must
//! heal (`heal`). The checks are in [`crate::invariants`].

mod agent_identity;
mod agents;
mod batches;
pub mod campaign;
mod connection;
mod convert;
mod coverage;
mod duties;
mod entry_coverage;
pub mod framework;
mod heal;
pub mod leader;
mod leader_churn;
pub mod log;
mod machine_maintenance;
pub mod mutants;
mod op;
mod operator;
mod ordered_calls;
mod run;
mod scheduler_api;
mod session;
mod shrink;
mod trace;
mod world;

pub use coverage::{Coverage, Fault};
pub use op::{Kind, Op, history};
pub use run::{FailingSeed, Failure, N_STEPS_MAX, Outcome, run_history, run_seed, trace_of};
pub use shrink::shrink;
pub use world::World;

/// The default silence after which masters mark an agent unreachable.
pub const AGENT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(75);
/// The default time to wait for frameworks before their offers are rescinded.
pub const OFFER_GRACE: std::time::Duration = std::time::Duration::from_secs(30);
/// The default time to wait for frameworks before they count as disconnected.
pub const FRAMEWORK_GRACE: std::time::Duration = std::time::Duration::from_secs(75);
