//! The storage format of masters: encoding and decoding of Raft log entries and snapshots.
//!
//! The messages are those of `proto/stored/stored.proto`; this crate converts between them and
//! the types of `regency-state`, one file per noun. It knows nothing of files, checksums or raft.
//!
//! Guarantees: what was written can be read, by this version and by every later one; equal
//! states give equal bytes, because records are written in the order of their ids, derived values
//! are left out, and there is one way to write each value; what cannot be understood completely is
//! an error and never half a command. Damage ([`StoredError::Malformed`]) is distinguished from what
//! a newer program wrote ([`StoredError::Unknown`], [`StoredError::TooNew`]).

mod access;
mod agent;
mod command;
mod digest;
mod document;
mod executor;
mod framework;
mod leader_change;
mod maintenance;
mod offer;
mod operation;
mod outbox;
mod pool;
mod proposal;
mod proto;
mod resources;
mod role;
mod state;
mod task;
mod term;
mod verdict;

pub use digest::{DIGEST_VERSION, RunningDigest, StateDigester, state_digest};
pub use proposal::{COMMAND_MIN_READER_VERSION, COMMAND_VERSION, decode_proposal, encode_proposal};
pub use regency_stored_field::StoredError;
pub use state::{
    STATE_MIN_READER_VERSION, STATE_READER_VERSION, STATE_VERSION, decode_state, encode_state,
    write_state,
};
