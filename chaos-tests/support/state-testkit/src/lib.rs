//! Test utilities for the state machines of masters and agents. They are apart from `regency-testkit`, so that a change
//! of the state does not rebuild the tests of every crate.
//!
//! - [`arbitrary`]: arbitrary values of the replicated state machine's types.
//! - [`Workload`]: a small simulated cluster that proposes realistic commands.
//! - [`agent`]: a harness around the real agent state machine.
//! - [`inventory_task`]: a task as its agent reports it after a restore.
//! - [`rules`]: invariants that span log entries.
//!
//! Nothing here is compiled into the product.

pub mod agent;
pub mod arbitrary;
mod inventory;
pub mod rules;
pub mod workload;

pub use inventory::inventory_task;
pub use workload::Workload;
