//! The log store: Regency's implementation of openraft's `RaftLogStorage`.
//!
//! Appends, truncations and purges change the in-memory log first (`memory`), and are then queued for the writer thread
//! (`writer`). A vote changes in memory only once it is durable. A *truncation* removes entries from the end of the
//! log, and a *purge* removes those at its front that a snapshot covers.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, RwLock};

use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use regency_log_engine::{DiskWatch, LogEngine, Position, RecoveredLog};
use tokio::sync::{mpsc, oneshot, watch};

use super::entry::{record_from_entry, stored_vote, vote_from_stored};
use super::gauge::{LogGauge, PurgeView};
use super::memory::MemoryLog;
use super::reader::LogReader;
use super::request::{ResultSender, WriteRequest};
use super::shared::{LogBounds, QUEUE_MAX, SharedLog, stopped};
use super::simulated::TaskWriter;
use super::writer::{ReopenContext, Writer, WriterHandle};
use crate::types::{Entry, LogId, TypeConfig, Vote, log_id};

/// The log store. Dropping it ends the writer thread after all queued requests are written.
pub(crate) struct LogStore {
    shared: Arc<SharedLog>,
    requests: mpsc::Sender<WriteRequest>,
    /// The writer of a simulated master, which has no writer thread.
    simulated: Option<TaskWriter>,
}

impl LogStore {
    /// Creates the store over a newly opened engine. Without `reopen`, a write that fails on a full disk is fatal.
    pub(crate) fn new(
        mut engine: Box<dyn LogEngine>,
        recovered: &RecoveredLog,
        bounds: LogBounds,
        reopen: Option<ReopenContext>,
    ) -> io::Result<(Self, WriterHandle)> {
        let to_log_id = |at: Position| log_id(at.term, at.index);
        let last = recovered.last.map(to_log_id);
        let next = last.map_or(0, |last| last.index + 1);
        if let Some(vote) = &recovered.vote {
            tracing::debug!(
                term = vote.term,
                node = vote.node,
                committed = vote.committed,
                "opened log"
            );
        }
        let shared = Arc::new(SharedLog {
            log: RwLock::new(MemoryLog {
                purged: recovered.purged.map(to_log_id),
                last,
                vote: recovered.vote.map(vote_from_stored),
                committed: recovered.committed.map(to_log_id),
                unsaved_commit: None,
                cache: VecDeque::new(),
                cached_from: next,
                cached_bytes: 0,
                durable_below: next,
                removals: 0,
            }),
            disk: watch::Sender::new(Some(engine.reader())),
            bounds,
            watch: Arc::default(),
            live_bytes: AtomicU64::new(0),
        });
        engine.watched_by(Arc::clone(&shared.watch));
        let (requests, queue) = mpsc::channel(QUEUE_MAX);
        let writer = Writer {
            engine: Some(engine),
            queue,
            shared,
            reopen,
            first_unsynced_index: next,
            synced_vote: recovered.vote,
        };
        Self::start_writer(writer, requests)
    }

    /// Runs `writer` on its own thread, or as a task in the simulator.
    fn start_writer(
        writer: Writer,
        requests: mpsc::Sender<WriteRequest>,
    ) -> io::Result<(Self, WriterHandle)> {
        let shared = Arc::clone(&writer.shared);
        if regency_runtime::simulated() {
            let disk = writer
                .reopen
                .as_ref()
                .map(|reopen| reopen.disk_monitor.dir().to_path_buf());
            let writer = TaskWriter::new(writer, disk);
            regency_runtime::spawn(writer.clone().run());
            let store = Self {
                shared,
                requests,
                simulated: Some(writer),
            };
            return Ok((store, WriterHandle(Mutex::new(None))));
        }
        let handle = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || writer.run())?;
        let store = Self {
            shared,
            requests,
            simulated: None,
        };
        Ok((store, WriterHandle(Mutex::new(Some(handle)))))
    }

    /// Returns a gauge of the log's memory use.
    pub(crate) fn gauge(&self) -> LogGauge {
        LogGauge {
            shared: Arc::clone(&self.shared),
            requests: self.requests.downgrade(),
        }
    }

    /// Returns a view of how far the log is purged.
    pub(crate) fn purge_view(&self) -> PurgeView {
        PurgeView(Arc::clone(&self.shared))
    }

    /// Returns the watch that detects disk stalls.
    pub(crate) fn disk_watch(&self) -> Arc<DiskWatch> {
        Arc::clone(&self.shared.watch)
    }

    /// Hands work to the writer.
    async fn send(&self, request: WriteRequest) -> io::Result<()> {
        self.requests.send(request).await.map_err(|_| stopped())?;
        if let Some(writer) = &self.simulated {
            writer.execute_inline();
        }
        Ok(())
    }

    async fn send_and_wait(
        &self,
        make_request: impl FnOnce(ResultSender) -> WriteRequest,
    ) -> io::Result<()> {
        let (done, wait) = oneshot::channel();
        self.send(make_request(done)).await?;
        wait.await.map_err(|_| stopped())?
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let log = self.shared.read();
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.last,
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader::new(Arc::clone(&self.shared))
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.send_and_wait(|done| WriteRequest::Vote(stored_vote(vote), done))
            .await?;
        tracing::debug!(
            term = vote.leader_id.term,
            node = vote.leader_id.voted_for,
            committed = vote.committed,
            "vote saved"
        );
        self.shared.write().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let Some(committed) = committed else {
            return Ok(());
        };
        let mut log = self.shared.write();
        log.committed = Some(committed);
        // It becomes durable with the next entries, and is not worth waking the writer thread for.
        log.unsaved_commit = Some(Position {
            term: committed.leader_id.term,
            index: committed.index,
        });
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.shared.read().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut records = Vec::new();
        let committed = {
            let mut log = self.shared.write();
            for entry in entries {
                if entry.log_id.index != log.next_index() {
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidInput,
                        format!(
                            "entry {} does not follow entry {:?}",
                            entry.log_id.index,
                            log.last.map(|last| last.index)
                        ),
                    ));
                }
                records.push(record_from_entry(&entry));
                log.push(entry);
            }
            log.shrink(self.shared.bounds.cache_bytes_max);
            log.unsaved_commit.take()
        };
        self.shared.watch.write_requested();
        self.send(WriteRequest::Append {
            records,
            committed,
            flushed: callback,
        })
        .await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index + 1);
        {
            let mut log = self.shared.write();
            if from >= log.next_index() {
                return Ok(());
            }
            log.truncate_after(last);
        }
        self.send_and_wait(|done| WriteRequest::Truncate(from, done))
            .await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        {
            let mut log = self.shared.write();
            if log.purged.is_some_and(|purged| purged.index >= upto.index) {
                return Ok(());
            }
            log.purge_upto(upto);
        }
        let at = Position {
            term: upto.leader_id.term,
            index: upto.index,
        };
        // Nothing depends on completion, and openraft's main loop must not wait for large appends in the queue.
        self.send(WriteRequest::Purge(at)).await
    }
}

#[cfg(test)]
mod full_tests;
#[cfg(test)]
pub(super) mod tests;
