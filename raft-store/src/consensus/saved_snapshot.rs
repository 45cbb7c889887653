//! On-demand snapshots for backups, which any master can provide.

use std::time::Duration;

use bytes::Bytes;
use openraft::metrics::WaitError;
use regency_types::{ClusterId, Term};

use super::handle::Consensus;
use super::read::ReadError;
use crate::snapshot::SnapshotFile;

/// Timeout for writing a snapshot.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before a snapshot is triggered again: a trigger is lost while another snapshot is being written.
const TRIGGER_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The reason that no snapshot can be provided.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SaveError {
    /// This master belongs to no cluster, or has applied nothing of it.
    #[error("this master has applied nothing yet")]
    Empty,
    /// A consistent snapshot was requested, and no leader confirmed the commit index.
    #[error("what is committed cannot be confirmed")]
    NotConfirmed(#[source] ReadError),
    /// Writing it takes too long.
    #[error("the snapshot was not written within {} s", WRITE_TIMEOUT.as_secs())]
    Timeout,
    /// This master stopped taking part.
    #[error("this master has stopped: {0}")]
    Stopped(String),
}

/// A snapshot that can be read. It stays readable when newer ones replace it.
#[derive(Debug, Clone)]
pub struct SavedSnapshot {
    file: SnapshotFile,
    cluster: ClusterId,
    index: u64,
    term: Term,
}

impl SavedSnapshot {
    /// Returns the cluster that the state belongs to.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Index of the last entry in it.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Term of that entry.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// Size of the file in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.file.bytes()
    }

    /// Up to `len` bytes of the file from `offset` on; fewer only at the end.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn read_at(&self, offset: u64, len: usize) -> std::io::Result<Bytes> {
        let file = self.file.clone();
        regency_runtime::spawn_blocking(move || file.read_at(offset, len)).await?
    }
}

impl Consensus {
    /// A snapshot that holds at least what this master had applied before the call; with
    /// `consistent`, everything that was committed anywhere before the call. Several callers at
    /// once share one that is being written.
    ///
    /// # Errors
    /// When there is nothing to save, it takes too long, or this master has stopped.
    pub async fn saved_snapshot(&self, consistent: bool) -> Result<SavedSnapshot, SaveError> {
        let cluster = self.cluster_id().ok_or(SaveError::Empty)?;
        let required_index = if consistent {
            let barrier = self.read_barrier().await;
            barrier.map_err(SaveError::NotConfirmed)?
        } else {
            self.state().get().index
        };
        if self.status().applied_index.is_none() {
            return Err(SaveError::Empty);
        }
        let deadline = tokio::time::Instant::now() + WRITE_TIMEOUT;
        loop {
            if let Some((meta, file)) = self.outgoing().newest()
                && let Some(log_id) = meta.last_log_id
                && log_id.index >= required_index
            {
                return Ok(SavedSnapshot {
                    file,
                    cluster,
                    index: log_id.index,
                    term: Term(log_id.leader_id.term),
                });
            }
            if tokio::time::Instant::now() >= deadline {
                return Err(SaveError::Timeout);
            }
            self.trigger_snapshot_and_wait(required_index).await?;
        }
    }

    /// Returns once a snapshot includes `required_index`, or after [`TRIGGER_RETRY_DELAY`].
    async fn trigger_snapshot_and_wait(&self, required_index: u64) -> Result<(), SaveError> {
        let raft = self.raft();
        let stopped = |error: &dyn std::fmt::Display| SaveError::Stopped(error.to_string());
        // A large snapshot is normally put off until the log has grown by its size. This one must not be.
        self.outgoing().schedule.forbid_next_deferral();
        let trigger_result = raft.trigger().snapshot().await;
        trigger_result.map_err(|error| stopped(&error))?;
        let wait = raft.wait(Some(TRIGGER_RETRY_DELAY));
        let written = wait.metrics(
            |metrics| {
                metrics
                    .snapshot
                    .is_some_and(|log_id| log_id.index >= required_index)
            },
            "a snapshot is written",
        );
        match written.await {
            Ok(_) | Err(WaitError::Timeout(..)) => Ok(()),
            Err(error @ WaitError::ShuttingDown) => Err(stopped(&error)),
        }
    }
}
