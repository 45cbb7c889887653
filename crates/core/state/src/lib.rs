//! The replicated state machine: the state that every master holds, and the one function that changes it.
//!
//! Suggested reading order: [`State`] and the records in [`model`], then [`Command`], then [`State::apply`] and one
//! family below `commands/`, then [`Outcome`], [`Refusal`] and [`Effect`], last [`State::check_invariants`] and
//! [`Change`].
//!
//! This crate deliberately uses no clock, randomness, socket, Raft or protobuf. Mesos messages that no rule reads pass
//! through it as opaque bytes. Applying the same proposals in the same order gives the same state on every master, at
//! every restart.

mod applied;
mod apply;
pub mod bounds;
mod changes;
mod command;
mod commands;
mod completed_task;
mod effect;
mod invariants;
mod level;
pub mod model;
mod outcome;
mod part;
mod state;

pub use applied::ApplyResult;
pub use changes::{Change, Difference, differences};
pub use command::*;
pub use effect::{CloseReason, Effect};
pub use invariants::Violation;
pub use level::{FEATURE_LEVEL, FEATURE_LEVEL_FIRST, FEATURE_LEVEL_FLOOR};
pub use model::{MasterInfo, TermRecord};
pub use outcome::{Outcome, Refusal, Verdict};
pub use part::{DiffSide, Part};
pub use state::access::Visibility;
pub use state::parts::{Parts, PartsError};
pub use state::role::{ConsumedQuota, is_charged, quota_amounts};
pub use state::{Counters, State};
