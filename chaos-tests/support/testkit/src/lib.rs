//! Test utilities shared by several crates.
//!
//! - [`Rng`]: seeded random numbers.
//! - [`arbitrary`]: arbitrary values of the replicated state machine's types.
//! - [`Workload`]: a small simulated cluster that proposes realistic commands.
//! - [`agent`]: a harness around the real agent state machine.
//! - [`inventory_task`]: a task as its agent reports it after a restore.
//! - [`rules`]: invariants that span log entries.
//! - [`malformed`]: HTTP requests with one defect each.
//! - [`Proxy`]: TCP connections that a test can break.
//! - [`CampaignProgress`]: the progress of a long campaign.
//! - [`prerequisites`]: checks for root and for programs.
//! - [`wait`], [`Latch`] and [`loopback`]: the means against races in tests with processes and sockets.
//!
//! Nothing here is compiled into the product.

pub mod agent;
pub mod arbitrary;
mod inventory;
mod latch;
pub mod loopback;
pub mod malformed;
pub mod prerequisites;
mod progress;
mod proxy;
mod rng;
pub mod rules;
pub mod wait;
pub mod workload;

pub use inventory::inventory_task;
pub use latch::Latch;
pub use progress::CampaignProgress;
pub use proxy::Proxy;
pub use rng::Rng;
pub use workload::Workload;
