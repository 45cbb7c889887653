//! Requests to the log writer thread, and the group of requests that share one sync.

use std::io;

use openraft::storage::IOFlushed;
use regency_log_engine::{LogEngine, Position, Record, Vote};
use tokio::sync::oneshot;

use crate::types::TypeConfig;

/// The channel on which a requester receives its result.
pub(super) type ResultSender = oneshot::Sender<io::Result<()>>;

/// A request to the writer thread.
pub(super) enum WriteRequest {
    Append {
        records: Vec<Record>,
        /// The commit position before these records, if it has changed.
        committed: Option<Position>,
        flushed: IOFlushed<TypeConfig>,
    },
    Vote(Vote, ResultSender),
    /// Removes the entries from this index on.
    Truncate(u64, ResultSender),
    /// Removes the entries up to and including this position.
    Purge(Position),
}

impl WriteRequest {
    /// Fails the request without executing it.
    pub(super) fn refuse(self, error: &io::Error) {
        let error = io::Error::other(error.to_string());
        match self {
            Self::Append { flushed, .. } => flushed.io_completed(Err(error)),
            Self::Vote(_, done) | Self::Truncate(_, done) => {
                let _ = done.send(Err(error));
            }
            Self::Purge(_) => {}
        }
    }
}

/// The requests that wait for the next sync, and the engine calls since the last one.
#[derive(Default)]
pub(super) struct WriteGroup {
    /// The callbacks that tell openraft that an append is durable.
    pub(super) flushed: Vec<IOFlushed<TypeConfig>>,
    /// The requesters that wait for a vote to be durable.
    pub(super) votes: Vec<ResultSender>,
    /// The engine calls, kept so that they can be repeated if the disk is full.
    pub(super) ops: Vec<EngineOp>,
    pub(super) entries: usize,
    pub(super) bytes: usize,
    /// The index after the last appended entry. The sync makes all entries below it durable.
    pub(super) durable_below: u64,
}

/// The facts about a finished group that decide the writer's next step.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct GroupOutcome {
    /// Whether entries were purged, whose space must now be freed.
    pub(super) purged: bool,
    /// Number of entries that shared the group's sync, from which the writer derives how long to wait for more next
    /// time. It is 0 for a full group, after which the writer must not wait.
    pub(super) batched_entries: usize,
}

impl WriteGroup {
    /// Adds a request. A truncation is acknowledged before it is executed, so that the Raft core does not wait. Entries
    /// that a crash leaves behind are removed again after the restart.
    pub(super) fn add(&mut self, request: WriteRequest) {
        match request {
            WriteRequest::Append {
                records,
                committed,
                flushed,
            } => {
                self.flushed.push(flushed);
                self.entries += records.len();
                self.bytes += records.iter().map(Record::encoded_bytes).sum::<usize>();
                if let Some(last) = records.last() {
                    self.durable_below = last.at.index + 1;
                }
                self.ops.push(EngineOp::Append { records, committed });
            }
            WriteRequest::Vote(vote, done) => {
                self.votes.push(done);
                self.ops.push(EngineOp::Vote(vote));
            }
            WriteRequest::Truncate(from, done) => {
                self.ops.push(EngineOp::Truncate(from));
                let _ = done.send(Ok(()));
            }
            WriteRequest::Purge(at) => self.ops.push(EngineOp::Purge(at)),
        }
    }

    pub(super) fn fail(&mut self, error: &io::Error) {
        for flushed in self.flushed.drain(..) {
            flushed.io_completed(Err(io::Error::other(error.to_string())));
        }
        for done in self.votes.drain(..) {
            let _ = done.send(Err(io::Error::other(error.to_string())));
        }
    }
}

/// One call of the engine.
pub(super) enum EngineOp {
    Append {
        records: Vec<Record>,
        /// The commit position before these records.
        committed: Option<Position>,
    },
    Vote(Vote),
    Truncate(u64),
    Purge(Position),
}

impl EngineOp {
    pub(super) fn execute(&self, engine: &mut dyn LogEngine) -> io::Result<()> {
        match self {
            Self::Append { records, committed } => {
                if let Some(at) = committed {
                    engine.save_committed(*at)?;
                }
                engine.append(records)
            }
            Self::Vote(vote) => engine.save_vote(vote),
            Self::Truncate(from) => engine.truncate_from(*from),
            Self::Purge(at) => engine.purge_upto(*at),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Append { records, .. } => {
                let bytes = records.iter().map(Record::encoded_bytes).sum::<usize>();
                u64::try_from(bytes).unwrap_or(u64::MAX)
            }
            Self::Vote(_) | Self::Truncate(_) | Self::Purge(_) => 0,
        }
    }
}
