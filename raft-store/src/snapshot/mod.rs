//! Snapshots of the state: plain files that are written under a temporary name, synced, and renamed into place.
//!
//! `format` defines the file, `inspect` summarizes one without a master, `outgoing` holds those being sent, and
//! `receive` stores those being received. More than one is kept by default, so that one damaged file does not force a
//! master to be replaced.

mod error;
mod file;
mod format;
mod incoming;
mod inspect;
mod outgoing;
mod progress;
mod receive;
mod schedule;
mod store;

pub use self::error::SnapshotError;
pub(crate) use self::file::SnapshotFile;
pub(crate) use self::format::{LoadedSnapshot, load};
pub(crate) use self::inspect::load_verified;
pub use self::inspect::{
    SnapshotMember, SnapshotSummary, inspect_snapshot, read_snapshot, verify_snapshot,
};
pub(crate) use self::outgoing::{OutgoingSnapshots, SnapshotTransfer};
pub(crate) use self::progress::ProgressThrottle;
pub use self::progress::SnapshotProgress;
pub(crate) use self::receive::{ReceiveError, SnapshotAnnouncement};
pub(crate) use self::store::SnapshotStore;
