//! The driver's disk operations, checkpoint writes and volume destruction, and their retries after a failure.
//!
//! The driver is the agent's event loop. A *step* is the output of the state machine: records, which must be durable in
//! the checkpoint log, and then actions. An *outage* lasts from a failed write until the whole state is written again.
//! During it the agent stops tasks and starts none; see [`CheckpointOutage`].

use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use regency_agent_core::{Action, CheckpointCursors, CheckpointOutage, Record};
use regency_runtime::{IdGenerator, RandomIds};
use tokio::time::Instant;

use super::Driver;
use super::slow_write::keep_alive_during;
use crate::containerizer::gc::sandboxes;
use crate::containerizer::volumes::VolumeError;
use crate::metrics;
use crate::session::host::Host;
use crate::state::faults::Fault;
use crate::store::checkpoint::{Log, WriteError};

/// The pause between two tries to write on a full disk.
const SPACE_INTERVAL: Duration = Duration::from_millis(200);
/// Longest wait for space before an outage begins. Masters give a stream up after 6 s of silence.
const SPACE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two tries to end an outage.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

/// An outage of the checkpoints, and the time of the next try to end it.
pub(super) struct DiskOutage {
    /// Decides which actions are performed, put off or failed while their records cannot be written.
    rules: CheckpointOutage,
    next_repair: Instant,
}

/// The result of a write. A failure begins or prolongs an outage, whereas an `anyhow` error ends the agent.
#[must_use]
enum WriteOutcome {
    Written,
    Failed(DiskError),
}

/// A failure of the disk that the agent outlives.
#[derive(Debug, thiserror::Error)]
enum DiskError {
    #[error(transparent)]
    Checkpoint(WriteError),
    #[error(transparent)]
    Volume(VolumeError),
}

impl DiskError {
    /// Whether a write that was first tried at `begun` is worth another try.
    fn may_retry(&self, begun: Instant) -> bool {
        self.is_disk_full() && begun.elapsed() < SPACE_TIMEOUT
    }

    fn is_disk_full(&self) -> bool {
        match self {
            Self::Checkpoint(error) => matches!(error, WriteError::Full { .. }),
            Self::Volume(error) => error.is_disk_full(),
        }
    }
}

impl<H: Host> Driver<H> {
    /// Destroys the volumes of a step and makes its records durable. Returns the actions that may follow: all of them,
    /// unless the disk has failed.
    ///
    /// # Errors
    /// When the records are too large for the log, or a write was interrupted.
    pub(super) async fn checkpoint(
        &mut self,
        volumes_to_destroy: Vec<Bytes>,
        mut records: Vec<Record>,
        actions: Vec<Action>,
    ) -> anyhow::Result<Vec<Action>> {
        self.volumes_to_destroy.extend(volumes_to_destroy);
        if self.outage.is_none() {
            // A step that only records acknowledgements of status updates is not written now. `due` keeps its records,
            // and returns them with those of a later step.
            records = self.deferred.due(records, &actions);
            if !records.is_empty()
                && let WriteOutcome::Failed(error) = self.write_step(&mut records).await?
            {
                self.begin_outage(error);
            }
        }
        let Some(outage) = &mut self.outage else {
            return Ok(actions);
        };
        let step = outage.rules.restrict(&self.core, &records, actions);
        self.postponed_inputs.extend(step.failures);
        Ok(step.actions)
    }

    fn begin_outage(&mut self, error: DiskError) {
        self.report_failure(error);
        self.outage = Some(DiskOutage {
            rules: CheckpointOutage::new(self.written_cursors),
            next_repair: Instant::now() + REPAIR_INTERVAL,
        });
    }

    /// Ends an outage if the disk takes the whole state. That goes into a new file, because the content of the old one
    /// is unknown.
    ///
    /// # Errors
    /// Why the agent must end.
    pub(super) async fn repair_checkpoints(&mut self) -> anyhow::Result<()> {
        let is_repair_due = |outage: &mut DiskOutage| outage.next_repair <= Instant::now();
        let Some(mut outage) = self.outage.take_if(is_repair_due) else {
            return Ok(());
        };
        if let WriteOutcome::Failed(error) = self.write_whole_state().await? {
            self.report_failure(error);
            outage.next_repair = Instant::now() + REPAIR_INTERVAL;
            self.outage = Some(outage);
            return Ok(());
        }
        self.constants.faults.set(Fault::DiskWriteFailed, None);
        // Attaching again sends the reports that were withheld during the outage.
        if let Some((stream, _)) = self.stream {
            self.leave_stream(stream, "checkpoints are written again".to_owned(), None);
        }
        let deferred_actions = outage.rules.end();
        for action in deferred_actions {
            self.perform_action(action)?;
        }
        Ok(())
    }

    /// Destroys the queued volumes, and replaces the log with a snapshot of the state.
    async fn write_whole_state(&mut self) -> anyhow::Result<WriteOutcome> {
        if let Err(error) = self.destroy_volumes() {
            return Ok(WriteOutcome::Failed(error));
        }
        let durable = self.core.durable().clone();
        let written = self.with_log(move |log| log.rewrite(durable)).await?;
        self.classify_write_result(written)
    }

    /// Destroys the queued volumes, assigns GPUs and resources, and writes `records`. On a full disk it retries for up
    /// to `SPACE_TIMEOUT`.
    async fn write_step(&mut self, records: &mut Vec<Record>) -> anyhow::Result<WriteOutcome> {
        let begun = Instant::now();
        while let Err(error) = self.destroy_volumes() {
            if !error.may_retry(begun) {
                return Ok(WriteOutcome::Failed(error));
            }
            self.wait_for_space(&error).await;
        }
        // The records may launch or end tasks. The step's actions follow this write and hand new tasks to their
        // executors, so the GPUs are reassigned here, and each executor gets the limits and volumes of its new tasks.
        self.host.assign_gpus(self.core.durable());
        self.grant_resources(records);
        while let WriteOutcome::Failed(error) = self.write_records_once(records).await? {
            if !error.may_retry(begun) {
                return Ok(WriteOutcome::Failed(error));
            }
            self.wait_for_space(&error).await;
        }
        ::metrics::histogram!(metrics::CHECKPOINT_SYNC_SECONDS).record(begun.elapsed());
        Ok(WriteOutcome::Written)
    }

    /// The records are moved to the writing thread and put back unchanged.
    async fn write_records_once(
        &mut self,
        records: &mut Vec<Record>,
    ) -> anyhow::Result<WriteOutcome> {
        // A log that has grown long is replaced with a snapshot. That is the state right after this step, because
        // the state machine does not run during the write.
        let wants_rewrite = self.log.as_ref().is_some_and(Log::wants_rewrite);
        let snapshot = wants_rewrite.then(|| self.core.durable().clone());
        let batch = std::mem::take(records);
        let (written, batch) = self
            .with_log(move |log| (log.write(&batch, snapshot), batch))
            .await?;
        *records = batch;
        self.classify_write_result(written)
    }

    /// Lends the log to `write` on a blocking thread, and keeps the stream to the master alive until it returns.
    async fn with_log<T: Send + 'static>(
        &mut self,
        write: impl FnOnce(&mut Log) -> T + Send + 'static,
    ) -> anyhow::Result<T> {
        let mut log = self
            .log
            .take()
            .context("an earlier checkpoint was interrupted")?;
        let writing = regency_runtime::spawn_blocking(move || (write(&mut log), log));
        let (result, log) =
            keep_alive_during(writing, self.attached_stream(), self.keep_alive_pong())
                .await
                .context("a checkpoint was interrupted")?;
        ::metrics::gauge!(metrics::CHECKPOINT_BYTES).set(log.len_bytes() as f64);
        self.log = Some(log);
        Ok(result)
    }

    /// Remembers the position of a successful write. Of the errors, only records that are too large end the agent.
    fn classify_write_result(
        &mut self,
        written: Result<(), WriteError>,
    ) -> anyhow::Result<WriteOutcome> {
        match written {
            Ok(()) => {
                self.written_cursors = CheckpointCursors::from(self.core.durable());
                self.clear_disk_full();
                Ok(WriteOutcome::Written)
            }
            Err(error @ WriteError::TooLarge { .. }) => Err(error.into()),
            Err(error) => Ok(WriteOutcome::Failed(DiskError::Checkpoint(error))),
        }
    }

    fn destroy_volumes(&mut self) -> Result<(), DiskError> {
        while let Some(volume) = self.volumes_to_destroy.front() {
            self.host
                .destroy_volume(volume, RandomIds.uuid())
                .map_err(DiskError::Volume)?;
            self.volumes_to_destroy.pop_front();
        }
        Ok(())
    }

    fn report_failure(&mut self, error: DiskError) {
        if error.is_disk_full() {
            self.free_space(&error);
        }
        let cause = format!("{:#}", anyhow::Error::from(error));
        self.constants
            .faults
            .set(Fault::DiskWriteFailed, Some(cause));
    }

    /// Frees disk space and pauses.
    async fn wait_for_space(&mut self, error: &DiskError) {
        self.free_space(error);
        tokio::time::sleep(SPACE_INTERVAL).await;
    }

    fn free_space(&mut self, error: &DiskError) {
        if !self.disk_full {
            self.disk_full = true;
            ::metrics::gauge!(metrics::DISK_FULL).set(1.0);
            tracing::error!(
                %error,
                "disk full; removing the sandboxes of what ended, and waiting for space"
            );
        }
        self.host.free_disk(sandboxes::in_use(self.core.durable()));
    }

    fn clear_disk_full(&mut self) {
        if self.disk_full {
            self.disk_full = false;
            ::metrics::gauge!(metrics::DISK_FULL).set(0.0);
            tracing::info!("the disk has space again");
        }
    }
}
