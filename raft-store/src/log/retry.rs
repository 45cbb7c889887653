//! Retry of log writes that failed for a *shortage*: a full disk, or a lack of file descriptors.
//!
//! A failed write leaves the engine in an unknown state, but everything synced before is intact on disk, as after a
//! crash. So the engine is reopened, checked against what it must hold, truncated after the last acknowledged entry,
//! and given all writes since the last sync again. Nothing is acknowledged during this. A failed sync is not retried:
//! the disk may have dropped data that it accepted, so this master stops.
//!
//! The *engine* stores the log on disk. A *group* is the write requests that share one sync.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use regency_log_engine::durable::is_shortage;
use regency_log_engine::{EngineError, RecoveredLog};
use tokio::sync::mpsc::error::TryRecvError;

use super::request::{EngineOp, WriteGroup};
use super::shared::stopped;
use super::writer::Writer;
use crate::disk::DiskMonitor;
use crate::metrics;

/// Initial and maximum delay before the next attempt.
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_millis(500);
/// Room for the engine's own structures, besides what is to be written.
const OVERHEAD_BYTES: u64 = 1024 * 1024;
/// A record takes up to this many times its size in an engine.
const OVERHEAD_FACTOR: u64 = 3;

impl Writer {
    /// Repeats and syncs all operations since the last sync, after a write failed with `error`.
    ///
    /// # Errors
    /// If the cause is no shortage, or the reopened log has lost synced data.
    pub(super) fn retry_after_shortage(
        &mut self,
        group: &mut WriteGroup,
        mut error: io::Error,
    ) -> io::Result<()> {
        let can_reopen = self.reopen.is_some();
        if !can_reopen || !is_shortage(&error) {
            return Err(error);
        }
        tracing::error!(
            %error,
            free_bytes = self.disk_monitor().map_or(0, |disk_monitor| disk_monitor.disk_space().free_bytes),
            "log writes wait until there is free disk space and a free file descriptor"
        );
        // `shared.watch` detects a stalled disk by the age of the write in progress. Tell it that this wait is for
        // space, because a full disk is reported separately.
        self.shared.watch.set_waiting_for_space(true);
        self.set_write_blocked(true);
        let result = loop {
            match self.reopen_and_rewrite(group, &error) {
                Ok(()) => break Ok(()),
                Err(next) if is_shortage(&next) => error = next,
                Err(fatal) => break Err(fatal),
            }
        };
        self.set_write_blocked(false);
        if result.is_ok() {
            tracing::info!("pending log writes completed");
        }
        self.shared.watch.set_waiting_for_space(false);
        result
    }

    fn disk_monitor(&self) -> Option<&DiskMonitor> {
        self.reopen
            .as_ref()
            .map(|reopen| reopen.disk_monitor.as_ref())
    }

    fn set_write_blocked(&self, is_blocked: bool) {
        if let Some(disk_monitor) = self.disk_monitor() {
            disk_monitor.set_write_blocked(is_blocked);
        }
    }

    /// Reopens the log, waits for disk space, and writes the group. `error` is the failure of the previous attempt; it
    /// is returned only if this writer has no means to reopen its engine.
    fn reopen_and_rewrite(&mut self, group: &mut WriteGroup, error: &io::Error) -> io::Result<()> {
        self.anticipate_truncations(group);
        let recovered = self.reopen_engine(group, error)?;
        self.wait_for_disk_space(group)?;
        self.anticipate_truncations(group);
        // Unsynced entries are cut off and written again. If an unsynced purge has reached the disk, the log may now
        // begin after the first of them.
        let first_index_in_log = recovered.purged.map_or(0, |purged| purged.index + 1);
        let from = self.first_unsynced_index.max(first_index_in_log);
        let Some(engine) = self.engine.as_deref_mut() else {
            return Err(stopped());
        };
        engine.truncate_from(from)?;
        for op in &group.ops {
            op.execute(engine)?;
        }
        engine.sync()
    }

    /// Gives up the entries that the group truncates. A failed attempt may have removed them, so the reopened log need
    /// not have them, and the next attempt must not append behind them.
    fn anticipate_truncations(&mut self, group: &mut WriteGroup) {
        let mut cut = u64::MAX;
        for op in group.ops.iter_mut().rev() {
            match op {
                EngineOp::Truncate(from) => {
                    cut = cut.min(*from);
                    *from = cut;
                }
                EngineOp::Append { records, .. } => records.retain(|it| it.at.index < cut),
                EngineOp::Vote(_) | EngineOp::Purge(_) => {}
            }
        }
        if cut < u64::MAX {
            group
                .ops
                .retain(|op| !matches!(op, EngineOp::Append { records, .. } if records.is_empty()));
        }
        self.first_unsynced_index = self.first_unsynced_index.min(cut);
    }

    /// Closes the engine, and opens it again as soon as there are space and descriptors for that.
    fn reopen_engine(
        &mut self,
        group: &mut WriteGroup,
        cause: &io::Error,
    ) -> io::Result<RecoveredLog> {
        // `shared.disk` is the handle through which other tasks read the log. It is withdrawn too, since it would
        // otherwise keep the old engine's files open.
        self.shared.disk.send_replace(None);
        self.engine = None;
        let mut delay = RETRY_FIRST;
        loop {
            let Some(reopen) = &self.reopen else {
                // Not expected: `retry_after_shortage` has checked that the engine can be reopened.
                return Err(io::Error::new(cause.kind(), cause.to_string()));
            };
            match (reopen.open)() {
                Ok((mut engine, recovered)) => {
                    engine.watched_by(Arc::clone(&self.shared.watch));
                    metrics::log_reopened();
                    self.verify_recovered(&recovered)?;
                    self.shared.disk.send_replace(Some(engine.reader()));
                    self.engine = Some(engine);
                    return Ok(recovered);
                }
                Err(EngineError::Io { source, .. }) if is_shortage(&source) => {}
                Err(error) => return Err(io::Error::other(error)),
            }
            self.sleep_and_collect_requests(group, delay)?;
            delay = (delay * 2).min(RETRY_MAX);
        }
    }

    /// Checks that the reopened log holds everything that was synced.
    fn verify_recovered(&self, recovered: &RecoveredLog) -> io::Result<()> {
        let next = recovered.last.map_or(0, |last| last.index + 1);
        let vote = &self.synced_vote;
        if next < self.first_unsynced_index || recovered.vote < *vote {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "the log was opened again after a failed write, and came back with {:?} and \
                     vote {:?}; entries below {} and vote {vote:?} were durable",
                    recovered.last, recovered.vote, self.first_unsynced_index
                ),
            ));
        }
        Ok(())
    }

    /// Waits until there seems to be disk space for the group, which grows during the wait.
    fn wait_for_disk_space(&mut self, group: &mut WriteGroup) -> io::Result<()> {
        // Wait even if the disk reports free space, as it does when a quota is the limit.
        let mut delay = RETRY_FIRST;
        loop {
            self.sleep_and_collect_requests(group, delay)?;
            let bytes = group.ops.iter().map(EngineOp::bytes).sum::<u64>();
            let required_bytes = bytes
                .saturating_mul(OVERHEAD_FACTOR)
                .saturating_add(OVERHEAD_BYTES);
            let Some(disk_monitor) = self.disk_monitor() else {
                return Ok(());
            };
            disk_monitor.measure();
            if disk_monitor.disk_space().free_bytes >= required_bytes {
                return Ok(());
            }
            delay = (delay * 2).min(RETRY_MAX);
        }
    }

    /// Sleeps, and moves the queued write requests into the group, unacknowledged. A full queue would block Raft, and
    /// with it the heartbeats.
    fn sleep_and_collect_requests(
        &mut self,
        group: &mut WriteGroup,
        delay: Duration,
    ) -> io::Result<()> {
        std::thread::sleep(delay);
        // Reset the detector of stalled disks: requests that arrived during the sleep only wait for space.
        let has_pending_writes = false;
        self.shared.watch.note_write_finished(has_pending_writes);
        loop {
            match self.queue.try_recv() {
                Ok(request) => group.add(request),
                Err(TryRecvError::Empty) => return Ok(()),
                Err(TryRecvError::Disconnected) => {
                    return Err(io::Error::other(
                        "stopped while the log could not be written",
                    ));
                }
            }
        }
    }
}
