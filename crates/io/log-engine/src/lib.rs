//! Storage engines for the Raft log: numbered entries of bytes, the vote, and the commit and purge markers.
//!
//! Reading order: [`LogEngine`] is the contract, and [`open`] returns an implementation. There are two: `sled`, a
//! database that `verified` checks against a separate metadata file, and `segment`, which uses Regency's own segment
//! files. Both write [`Record`]s. The vote and the markers are in a small file with two slots (`meta`).
//!
//! This is the only crate that depends on sled. It knows nothing of consensus, members or snapshots: it stores what it
//! is given and reports what it finds.

mod checksum_chain;
mod disk_watch;
pub mod durable;
mod engine;
mod error;
pub mod failpoint;
mod meta;
pub mod metrics;
mod open;
mod options;
mod preallocation;
mod progress;
mod record;
mod segment;
pub mod simulation;
mod sled;
mod verified;
mod vote;

pub use disk_watch::DiskWatch;
pub use engine::{LogBytes, LogEngine, LogRead, RecoveredLog};
pub use error::{EngineError, is_damage};
pub use open::{EngineKind, UnknownEngine, expect_log, open, open_with};
pub use options::{Options, RebuildThresholds};
pub use progress::Progress;
pub use record::{Position, Record, RecordKind};
pub use vote::Vote;

#[cfg(test)]
mod bit_flip_tests;
#[cfg(test)]
mod engine_tests;
