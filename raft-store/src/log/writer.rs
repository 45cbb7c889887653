//! The log writer thread, which owns the engine: its main loop, batching delays and background cleanup.
//!
//! A *group* is the requests that share one sync (`group`). *Tidying* frees the disk space of purged entries, in small
//! steps between groups.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use regency_log_engine::durable::is_full;
use regency_log_engine::{EngineError, LogEngine, RecoveredLog, Vote};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::time::timeout_at;

use super::request::{GroupOutcome, WriteRequest};
use super::shared::{SharedLog, stopped};
use crate::disk::DiskMonitor;
use crate::metrics;

type Opener = dyn Fn() -> Result<(Box<dyn LogEngine>, RecoveredLog), EngineError> + Send;

/// While there is work, a step of tidying runs at least this often.
const TIDY_INTERVAL: Duration = Duration::from_millis(2);

/// After a group of several entries that was not full, the next group is delayed, so that more entries share its sync.
/// The delay is this much per [`ENTRIES_PER_BATCH_DELAY`] entries: 1 ms after 2 to 8 entries, 2 ms after 16, and 3 ms
/// after 24 or more. A single client and a saturated log never wait. See docs/adr/0022.
const BATCH_DELAY: Duration = Duration::from_millis(1);
const ENTRIES_PER_BATCH_DELAY: usize = 8;
const BATCH_DELAY_MAX: Duration = Duration::from_millis(3);

/// The size of the log is measured this often while there is work, and once after it.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the delay from the start of a group with `entries` entries to the start of the next.
fn batching_delay(entries: usize) -> Duration {
    if entries < 2 {
        return Duration::ZERO;
    }
    let delay = BATCH_DELAY.mul_f64(entries as f64 / ENTRIES_PER_BATCH_DELAY as f64);
    delay.clamp(BATCH_DELAY, BATCH_DELAY_MAX)
}

/// Waits for the end of the writer thread, and with it for the closing of the engine.
pub(crate) struct WriterHandle(pub(super) Mutex<Option<JoinHandle<()>>>);

impl WriterHandle {
    /// Blocks until the thread has ended, or returns false after `timeout`.
    pub(crate) fn ends_within(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        let handle = self.0.lock().unwrap_or_else(|e| e.into_inner());
        while handle.as_ref().is_some_and(|thread| !thread.is_finished()) {
            if Instant::now() >= deadline {
                return false;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        true
    }

    /// Blocks until the engine is closed. The log store must have been dropped before.
    pub(crate) fn join(&self) {
        let handle = self.0.lock().unwrap_or_else(|e| e.into_inner()).take();
        if let Some(handle) = handle
            && handle.join().is_err()
        {
            tracing::error!("panic in log writer");
        }
    }
}

/// The thread that owns the engine.
pub(super) struct Writer {
    /// `None` while it is opened again.
    pub(super) engine: Option<Box<dyn LogEngine>>,
    pub(super) queue: mpsc::Receiver<WriteRequest>,
    pub(super) shared: Arc<SharedLog>,
    pub(super) reopen: Option<ReopenContext>,
    /// All entries below this index are durable, and no later entry was acknowledged.
    pub(super) first_unsynced_index: u64,
    pub(super) synced_vote: Option<Vote>,
}

impl Writer {
    pub(super) fn run(mut self) {
        if let Err(error) = self.serve() {
            // The disk can no longer be trusted. All pending and future requests fail, the core stops, and with it this
            // master.
            tracing::error!(%error, "cannot write log; stopping");
            while let Some(request) = self.queue.blocking_recv() {
                request.refuse(&error);
            }
        }
    }

    /// Serves requests until the queue is closed.
    fn serve(&mut self) -> io::Result<()> {
        let mut schedule = WorkSchedule::new();
        // This runtime is only for `receive_until`, because the queue has no blocking receive with a timeout.
        let timer = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()?;
        loop {
            if schedule.is_measurement_due() {
                self.measure_size()?;
                schedule.note_measured();
            }
            let received = self.receive_request(&schedule, &timer);
            let is_idle = received.is_err();
            match received {
                Ok(request) => self.write_after_batching_delay(request, &mut schedule)?,
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => return self.close(),
            }
            if schedule.is_tidying_due(is_idle) {
                let needs_more_steps = self.tidy_once()?;
                schedule.note_tidied(needs_more_steps);
            }
        }
    }

    fn measure_size(&mut self) -> io::Result<()> {
        let bytes = self.engine()?.bytes()?;
        metrics::log_bytes(bytes.disk, bytes.live);
        self.shared.live_bytes.store(bytes.live, Ordering::Relaxed);
        Ok(())
    }

    /// Waits for a request only as long as there is nothing else to do.
    fn receive_request(
        &mut self,
        schedule: &WorkSchedule,
        timer: &Runtime,
    ) -> Result<WriteRequest, TryRecvError> {
        if schedule.needs_tidying {
            self.queue.try_recv()
        } else if schedule.has_unmeasured_writes
            && let Some(at) = schedule.measured_at
        {
            self.receive_until(at + MEASURE_INTERVAL, timer)
        } else {
            self.queue.blocking_recv().ok_or(TryRecvError::Disconnected)
        }
    }

    fn receive_until(
        &mut self,
        deadline: Instant,
        timer: &Runtime,
    ) -> Result<WriteRequest, TryRecvError> {
        match timer.block_on(async { timeout_at(deadline.into(), self.queue.recv()).await }) {
            Ok(request) => request.ok_or(TryRecvError::Disconnected),
            Err(_elapsed) => Err(TryRecvError::Empty),
        }
    }

    /// Writes the group that begins with `first`.
    fn write_after_batching_delay(
        &mut self,
        first: WriteRequest,
        schedule: &mut WorkSchedule,
    ) -> io::Result<()> {
        if matches!(first, WriteRequest::Append { .. }) {
            std::thread::sleep(schedule.remaining_batching_delay());
        }
        schedule.group_started_at = Instant::now();
        self.shared.watch.write_requested();
        let group = self.write_group(first)?;
        schedule.note_written(group);
        self.note_write_finished();
        Ok(())
    }

    /// Tells the detector of stalled disks that the write in progress has ended.
    pub(super) fn note_write_finished(&self) {
        let has_pending_writes = !self.queue.is_empty();
        self.shared.watch.note_write_finished(has_pending_writes);
    }

    /// Performs one step of tidying. Returns whether more steps are needed.
    fn tidy_once(&mut self) -> io::Result<bool> {
        match self.engine()?.tidy() {
            Ok(needs_tidying) => Ok(needs_tidying),
            Err(error) => {
                // There are no writes to repeat, but after a shortage the engine must be reopened.
                self.retry_ops(Vec::new(), error)?;
                self.note_write_finished();
                Ok(true)
            }
        }
    }

    /// Saves the last commit position and syncs, after the request queue is closed.
    pub(super) fn close(&mut self) -> io::Result<()> {
        let committed = self.shared.write().unsaved_commit.take();
        if let Some(at) = committed {
            self.engine()?.save_committed(at)?;
        }
        match self.engine()?.sync() {
            // Everything that a caller waits for is already synced.
            Err(error) if is_full(&error) => Ok(()),
            result => result,
        }
    }

    pub(super) fn engine(&mut self) -> io::Result<&mut dyn LogEngine> {
        self.engine.as_deref_mut().ok_or_else(stopped)
    }
}

/// The timing of the writer's three kinds of work: writing groups, tidying, and measuring the log's size.
struct WorkSchedule {
    last_group: GroupOutcome,
    group_started_at: Instant,
    needs_tidying: bool,
    tidied_at: Instant,
    /// `None` makes the next measurement due immediately.
    measured_at: Option<Instant>,
    has_unmeasured_writes: bool,
}

impl WorkSchedule {
    fn new() -> Self {
        Self {
            last_group: GroupOutcome::default(),
            group_started_at: Instant::now(),
            needs_tidying: true,
            tidied_at: Instant::now(),
            measured_at: None,
            has_unmeasured_writes: false,
        }
    }

    fn remaining_batching_delay(&self) -> Duration {
        let delay = batching_delay(self.last_group.batched_entries);
        delay.saturating_sub(self.group_started_at.elapsed())
    }

    fn note_written(&mut self, group: GroupOutcome) {
        self.last_group = group;
        self.needs_tidying |= group.purged;
        self.has_unmeasured_writes = true;
    }

    fn is_tidying_due(&self, is_idle: bool) -> bool {
        self.needs_tidying && (is_idle || self.tidied_at.elapsed() >= TIDY_INTERVAL)
    }

    fn note_tidied(&mut self, needs_more_steps: bool) {
        self.needs_tidying = needs_more_steps;
        self.tidied_at = Instant::now();
        if !needs_more_steps {
            // Measure again, or the removed data would be counted until the next write.
            self.measured_at = None;
        }
    }

    fn is_measurement_due(&self) -> bool {
        self.measured_at
            .is_none_or(|at| at.elapsed() >= MEASURE_INTERVAL)
    }

    fn note_measured(&mut self) {
        self.measured_at = Some(Instant::now());
        self.has_unmeasured_writes = false;
    }
}

/// The means to reopen the engine after a write failed for a lack of space or of descriptors.
pub(crate) struct ReopenContext {
    pub(crate) open: Box<Opener>,
    pub(crate) disk_monitor: Arc<DiskMonitor>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_for_a_stuck_writer_ends() {
        let (release, released) = std::sync::mpsc::channel();
        let thread = std::thread::spawn(move || released.recv().expect("it is released"));
        let writer = WriterHandle(Mutex::new(Some(thread)));
        assert!(!writer.ends_within(Duration::from_millis(20)));
        release.send(()).expect("it waits");
        assert!(writer.ends_within(Duration::from_secs(600)));
    }
}
