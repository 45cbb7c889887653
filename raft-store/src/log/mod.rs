//! The Raft log storage for openraft, on top of either log engine.
//!
//! All writes, including votes, go through one thread in request order. The thread takes everything that is queued,
//! writes it, syncs once, and then acknowledges each append in order: group commit without added delay. Recent entries
//! stay in memory, so replicating and applying them needs no disk reads.

mod entry;
mod gauge;
mod group;
mod memory;
mod read_ahead;
mod reader;
mod request;
mod retry;
mod shared;
mod simulated;
mod store;
mod writer;

pub(crate) use self::gauge::{HighWater, LogGauge};
pub(crate) use self::shared::{LogBounds, QUEUE_MAX};
pub(crate) use self::store::LogStore;
pub(crate) use self::writer::{ReopenContext, WriterHandle};
