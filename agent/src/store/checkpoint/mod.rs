//! The checkpoint log: an append-only file of the records of `regency-agent-core`, in the format of
//! `regency-agent-stored`.
//!
//! A batch of records is one frame, durable as a whole or not at all. [`Log::write`] returns once the batch is on disk;
//! no action may rely on a record before that. On a full disk `preallocation` leaves some space; after that a write
//! fails and may be retried.
//!
//! At the start [`Log::open`] reads the log back. A torn tail, which nothing relied on, is cut off and reported. Damage
//! anywhere else refuses the start, because going on with partial state could start a task twice.
//!
//! When the log has grown to a multiple of its state, it is compacted: a snapshot is written beside it, and replaces it
//! by a rename. The same happens at the first write to a log of an earlier release, so an upgrade is atomic, and until
//! then that release can still read the log.

mod frame;
mod log;
mod preallocation;

pub(crate) use log::RecoveredLog;
pub(crate) use log::{Log, WriteError};
