//! The log writer in the simulator, which has no threads.
//!
//! Normally an async task executes the queued write requests, after the delay of the simulated disk. A disk can instead
//! be set to *sync inline*: the caller that submits a request then executes it immediately, without waiting for the
//! task.

use std::future::poll_fn;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_log_engine::simulation;

use super::request::WriteRequest;
use super::writer::Writer;

/// The writer, shared by its task and the callers that submit requests.
#[derive(Clone)]
pub(super) struct TaskWriter {
    /// The data directory on whose disk it writes.
    disk: Option<PathBuf>,
    inner: Arc<Mutex<WriterState>>,
}

struct WriterState {
    pub(crate) writer: Writer,
    /// The request that the task dequeued and holds during the simulated disk delay.
    dequeued_request: Option<WriteRequest>,
    /// The error that stopped all writes.
    failure: Option<io::Error>,
}

impl TaskWriter {
    pub(super) fn new(writer: Writer, disk: Option<PathBuf>) -> Self {
        let inner = WriterState {
            writer,
            dequeued_request: None,
            failure: None,
        };
        Self {
            disk,
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    fn inner(&self) -> MutexGuard<'_, WriterState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Executes requests until the queue is closed, like [`Writer::run`]. A killed process loses the requests still
    /// queued.
    pub(super) async fn run(self) {
        while let Some(request) =
            poll_fn(|context| self.inner().writer.queue.poll_recv(context)).await
        {
            self.inner().hold_during_delay(request);
            if let Some(disk) = &self.disk {
                let delay = simulation::delay(disk);
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
            }
            self.inner().execute_group();
        }
        self.inner().close();
    }

    /// On a disk that syncs inline, executes all queued requests before returning.
    pub(super) fn execute_inline(&self) {
        let inline = self.disk.as_deref().is_some_and(simulation::syncs_inline);
        while inline && self.inner().execute_group() {}
    }
}

impl WriterState {
    fn hold_during_delay(&mut self, request: WriteRequest) {
        // Starts the timer that detects a stalled disk, so that the simulated delay counts as part of the write.
        self.writer.shared.watch.write_requested();
        self.dequeued_request = Some(request);
    }

    /// Executes the oldest request, with the queued ones that share its sync. Returns `false` if the queue is empty.
    fn execute_group(&mut self) -> bool {
        let next = self.dequeued_request.take();
        let Some(request) = next.or_else(|| self.writer.queue.try_recv().ok()) else {
            return false;
        };
        if let Some(error) = &self.failure {
            request.refuse(error);
        } else if let Err(error) = self.writer.write_group_and_tidy(request) {
            self.fail(error);
        }
        true
    }

    fn close(&mut self) {
        if self.failure.is_none()
            && let Err(error) = self.writer.close()
        {
            self.fail(error);
        }
    }

    fn fail(&mut self, error: io::Error) {
        tracing::error!(%error, "cannot write log; stopping");
        self.failure = Some(error);
    }
}

impl Writer {
    /// Writes a request with the queued ones that share its sync. If they purged entries, the engine then *tidies*: it
    /// frees the storage of those entries, in small steps, until none is left.
    fn write_group_and_tidy(&mut self, request: WriteRequest) -> io::Result<()> {
        let mut needs_tidying = self.write_group(request)?.purged;
        self.note_write_finished();
        while needs_tidying {
            needs_tidying = self.engine()?.tidy()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use openraft::storage::RaftLogStorage as _;
    use regency_log_engine as engine;
    use regency_log_engine::EngineKind;
    use regency_log_engine::simulation::DiskBehavior;

    use super::*;
    use crate::disk::DiskMonitor;
    use crate::log::shared::LogBounds;
    use crate::log::store::LogStore;
    use crate::log::writer::ReopenContext;
    use crate::types::Vote;

    #[tokio::test]
    async fn a_disk_that_syncs_inline_makes_no_caller_wait() {
        regency_runtime::simulation::simulate();
        let root = tempfile::tempdir().expect("a directory");
        let dir = root.path().to_path_buf();
        simulation::add_disk(&dir).expect("empty");
        let path = dir.clone();
        let open = move || engine::open(EngineKind::Segment, &path);
        let (engine, recovered) = open().expect("opens");
        let reopen = ReopenContext {
            open: Box::new(open),
            disk_monitor: DiskMonitor::new(&dir, 0),
        };
        let bounds = LogBounds {
            cache_bytes_max: 1024,
            append_bytes_max: 1024,
        };
        let (mut log, _end) =
            LogStore::new(engine, &recovered, bounds, Some(reopen)).expect("begins");
        let by_a_task = log.save_vote(&Vote::new(1, 1)).now_or_never();
        assert!(by_a_task.is_none(), "it ran before anybody waited for it");

        let inline = DiskBehavior {
            inline: true,
            ..DiskBehavior::default()
        };
        simulation::set_disk_behavior(&dir, inline);
        let within = log.save_vote(&Vote::new(2, 1)).now_or_never();
        within.expect("it is done").expect("written");
        assert_eq!(simulation::disk_counts(&dir).inline, 1);
    }
}
