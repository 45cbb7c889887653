//! Group commit: the writer executes all queued requests with one sync.
//!
//! Appends and votes join the current *group*, until the queue is empty or the group is full. A truncation or a purge
//! first finishes the group so far, and is then made durable separately.

use std::io;

use regency_log_engine::{Position, failpoint};

use super::request::{EngineOp, GroupOutcome, ResultSender, WriteGroup, WriteRequest};
use super::writer::Writer;
use crate::metrics;

impl Writer {
    /// Executes one request and those queued behind it, with one sync.
    pub(super) fn write_group(&mut self, first: WriteRequest) -> io::Result<GroupOutcome> {
        let mut group = WriteGroup::default();
        let mut purged = false;
        let mut next = Some(first);
        while let Some(request) = next {
            let request_result = match request {
                WriteRequest::Truncate(from, done) => {
                    let result = self.sync_and_truncate(&mut group, from);
                    reply(done, result)
                }
                WriteRequest::Purge(at) => {
                    purged = true;
                    self.sync_and_purge(&mut group, at)
                }
                request => {
                    group.add(request);
                    self.execute_last(&mut group)
                }
            };
            if let Err(error) = request_result {
                group.fail(&error);
                return Err(error);
            }
            let bytes_max = self.engine()?.group_bytes_max();
            next = if group.bytes < bytes_max {
                self.queue.try_recv().ok()
            } else {
                None
            };
        }
        let is_full = group.bytes >= self.engine()?.group_bytes_max();
        // After a sync that several entries shared, the writer waits a little to collect more for the next one. A full
        // group cannot grow by waiting, so it reports none.
        let batched_entries = if is_full { 0 } else { group.entries };
        self.sync_and_acknowledge(&mut group)?;
        Ok(GroupOutcome {
            purged,
            batched_entries,
        })
    }

    fn sync_and_truncate(&mut self, group: &mut WriteGroup, from: u64) -> io::Result<()> {
        let result = self.sync_and_acknowledge(group).and_then(|()| {
            failpoint!("log.truncate");
            self.execute_durably(EngineOp::Truncate(from))
        });
        failpoint!("log.truncated");
        result
    }

    fn sync_and_purge(&mut self, group: &mut WriteGroup, at: Position) -> io::Result<()> {
        let result = self.sync_and_acknowledge(group).and_then(|()| {
            failpoint!("log.purge");
            self.execute_durably(EngineOp::Purge(at))
        });
        failpoint!("log.purged");
        result
    }

    /// Executes the group's newest operation in the storage engine, without a sync.
    fn execute_last(&mut self, group: &mut WriteGroup) -> io::Result<()> {
        let Some(op) = group.ops.last() else {
            return Ok(());
        };
        if matches!(op, EngineOp::Append { .. }) {
            failpoint!("log.append");
        }
        if matches!(op, EngineOp::Vote(_)) {
            failpoint!("log.vote");
        }
        match op.execute(self.engine()?) {
            Ok(()) => Ok(()),
            Err(error) => self.retry_after_shortage(group, error),
        }
    }

    /// Executes an operation that the engine syncs itself: a truncation or a purge.
    fn execute_durably(&mut self, op: EngineOp) -> io::Result<()> {
        match op.execute(self.engine()?) {
            Ok(()) => {
                self.note_synced(&[op]);
                Ok(())
            }
            Err(error) => self.retry_ops(vec![op], error),
        }
    }

    /// Retries operations that failed outside a group, if a shortage is the cause. They get a group of their own,
    /// which the requests that arrive during the wait for space join.
    pub(super) fn retry_ops(&mut self, ops: Vec<EngineOp>, error: io::Error) -> io::Result<()> {
        let mut group = WriteGroup {
            ops,
            ..WriteGroup::default()
        };
        match self.retry_after_shortage(&mut group, error) {
            Ok(()) => self.sync_and_acknowledge(&mut group),
            Err(error) => {
                group.fail(&error);
                Err(error)
            }
        }
    }

    /// Records what is durable. After a shortage the log is reopened, and must still have all of that.
    fn note_synced(&mut self, ops: &[EngineOp]) {
        for op in ops {
            match op {
                EngineOp::Append { records, .. } => {
                    if let Some(last) = records.last() {
                        self.first_unsynced_index = last.at.index + 1;
                    }
                }
                EngineOp::Vote(vote) => self.synced_vote = Some(*vote),
                EngineOp::Truncate(from) => {
                    self.first_unsynced_index = self.first_unsynced_index.min(*from)
                }
                EngineOp::Purge(at) => {
                    self.first_unsynced_index = self.first_unsynced_index.max(at.index + 1)
                }
            }
        }
    }

    /// Marks the entries of a synced group as durable in the log that readers see, as far as that log still has them.
    fn mark_durable_and_shrink_cache(&self, group: &WriteGroup) {
        let mut log = self.shared.write();
        let durable_below = group.durable_below.min(log.next_index());
        log.durable_below = log.durable_below.max(durable_below);
        log.shrink(self.shared.bounds.cache_bytes_max);
    }

    /// Syncs, and completes every request in the group.
    fn sync_and_acknowledge(&mut self, group: &mut WriteGroup) -> io::Result<()> {
        let mut group = std::mem::take(group);
        if group.ops.is_empty() {
            return Ok(());
        }
        failpoint!("log.sync");
        let synced = self.engine()?.sync();
        if let Err(error) = synced.or_else(|error| self.retry_after_shortage(&mut group, error)) {
            group.fail(&error);
            return Err(error);
        }
        failpoint!("log.synced");
        if !group.votes.is_empty() {
            failpoint!("log.voted");
        }
        self.note_synced(&group.ops);
        if group.entries > 0 {
            metrics::appended(group.entries);
            self.mark_durable_and_shrink_cache(&group);
        }
        for done in group.votes.drain(..) {
            let _ = done.send(Ok(()));
        }
        for callback in group.flushed.drain(..) {
            callback.io_completed(Ok(()));
        }
        Ok(())
    }
}

/// Sends a copy of the result to the requester, and returns the original.
fn reply(done: ResultSender, result: io::Result<()>) -> io::Result<()> {
    let copy = match &result {
        Ok(()) => Ok(()),
        Err(error) => Err(io::Error::other(error.to_string())),
    };
    // The requester may be gone.
    let _ = done.send(copy);
    result
}
