//! Watcher for a full or read-only work directory. It raises a fault, and frees space by removing old sandboxes and by
//! evicting the container that fills the disk.
//!
//! A *fault* stops the agent from taking new tasks. The *reserve* is the space, or the number of inodes, that must stay
//! free. The *excess* of a sandbox is its size beyond its `disk` resource. Example: on a disk of 100 GB with a reserve
//! of 64 MB, a *shortage* begins below 64 MB of free space and ends at 128 MB. Only a container with an excess of at
//! least 1 GB, a hundredth of the disk, is evicted.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use nix::sys::statvfs::statvfs;
use regency_agent_core::Input;
use tokio::sync::{mpsc, oneshot};

use super::disk_usage::{self, ContainerQuota, SandboxSize};
use super::gc;
use super::tasks::TaskEvent;
use crate::os::{files, removal};
use crate::state::faults::{Fault, Faults};
use crate::state::view::ViewRequest;
use crate::store::work_dir::Paths;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after an attempt to free space that found nothing to do.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The reserve is at most the disk's size divided by this.
const RESERVE_DIVISOR: u64 = 20;
const RESERVE_INODES: u64 = 1000;
/// A sandbox whose excess is less than the disk's size divided by this is not evicted.
const EXCESS_DIVISOR: u64 = 100;

/// Total, free and reserved bytes or inodes of a disk.
#[derive(Debug, Clone, Copy)]
struct DiskCapacity {
    total: u64,
    /// For users other than root.
    free: u64,
    reserve: u64,
}

impl DiskCapacity {
    /// A file system that makes inodes as it needs them has a `total` of 0, and so no reserve.
    fn new(total: u64, free: u64, reserve_max: u64) -> Self {
        let reserve = reserve_max.min(total / RESERVE_DIVISOR);
        Self {
            total,
            free,
            reserve,
        }
    }

    /// A shortage ends at twice the reserve, so that offers do not come and go.
    fn free_to_end_shortage(self) -> u64 {
        2 * self.reserve
    }

    fn is_short(self, was_short: bool) -> bool {
        let needed = if was_short {
            self.free_to_end_shortage()
        } else {
            self.reserve
        };
        self.free < needed
    }

    /// The least excess for which a container is ended: it must end the shortage.
    fn excess_min(self) -> u64 {
        self.free_to_end_shortage().max(self.total / EXCESS_DIVISOR)
    }
}

#[derive(Debug, Clone, Copy)]
enum Shortage {
    Bytes(DiskCapacity),
    Inodes(DiskCapacity),
}

impl Shortage {
    fn find(root: &Path, reserve_bytes: u64, was_short: bool) -> io::Result<Option<Self>> {
        let disk = statvfs(root)?;
        let block = disk.fragment_size();
        let bytes = DiskCapacity::new(
            disk.blocks() * block,
            disk.blocks_available() * block,
            reserve_bytes,
        );
        // A reserve of 0 bytes turns off the reserve of inodes too.
        let inodes = DiskCapacity::new(
            disk.files(),
            disk.files_available(),
            RESERVE_INODES.min(reserve_bytes),
        );
        if bytes.is_short(was_short) {
            return Ok(Some(Self::Bytes(bytes)));
        }
        Ok(inodes.is_short(was_short).then_some(Self::Inodes(inodes)))
    }

    fn describe(self) -> String {
        let (capacity, unit) = match self {
            Self::Bytes(capacity) => (capacity, "bytes"),
            Self::Inodes(capacity) => (capacity, "inodes"),
        };
        format!(
            "{} {unit} are free on the disk of --work-dir, {} are needed",
            capacity.free,
            capacity.free_to_end_shortage()
        )
    }

    /// Returns by how much a sandbox exceeds its allocation, if that is enough to evict its container. No resource
    /// allocates inodes, so all its files count as excess.
    fn evictable_excess(self, size: SandboxSize, quota_bytes: u64) -> Option<u64> {
        let (capacity, excess) = match self {
            Self::Bytes(capacity) => (capacity, size.bytes.saturating_sub(quota_bytes)),
            Self::Inodes(capacity) => (capacity, size.n_files),
        };
        (excess >= capacity.excess_min()).then_some(excess)
    }
}

/// Watches the disk.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    pub(crate) paths: Paths,
    pub(crate) reserve_bytes: u64,
    /// Whether containers are ended for space.
    pub(crate) evicts: bool,
    pub(crate) faults: Arc<Faults>,
    pub(crate) view_requests: mpsc::Sender<ViewRequest>,
    pub(crate) events: mpsc::Sender<TaskEvent>,
}

impl DiskWatch {
    /// Runs until the agent exits. Reporting is a loop of its own, since freeing space may take long.
    pub(crate) async fn run(self) {
        tokio::join!(self.keep_faults_updated(), self.free_space_while_full());
    }

    async fn shortage(&self) -> anyhow::Result<Option<Shortage>> {
        let root = self.paths.root().to_owned();
        let reserve = self.reserve_bytes;
        let was_short = self.faults.has(Fault::DiskFull);
        let result = tokio::task::spawn_blocking(move || Shortage::find(&root, reserve, was_short));
        result.await?.context("cannot tell how full the disk is")
    }

    /// Keeps the faults for a read-only and for a full disk up to date.
    async fn keep_faults_updated(&self) {
        loop {
            // The mount flags are unreliable: after an error ext4 refuses writes without changing them.
            let probe = tokio::fs::File::options()
                .write(true)
                .open(self.paths.lock())
                .await;
            let write_error = probe.err().filter(files::is_read_only);
            let cause = write_error.map(|error| format!("cannot write in --work-dir: {error}"));
            self.faults.set(Fault::DiskReadOnly, cause);
            match self.shortage().await {
                Ok(shortage) => self
                    .faults
                    .set(Fault::DiskFull, shortage.map(Shortage::describe)),
                // The self-test reports a disk that fails.
                Err(error) => {
                    tracing::debug!(error = format!("{error:#}"), "cannot watch the disk")
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Frees space for as long as the disk is full.
    async fn free_space_while_full(&self) {
        let mut next_try = Instant::now();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if !self.faults.has(Fault::DiskFull) {
                next_try = Instant::now();
            } else if Instant::now() >= next_try {
                let has_acted = self.make_space().await.unwrap_or_else(|error| {
                    tracing::warn!(error = format!("{error:#}"), "cannot free the disk");
                    false
                });
                if !has_acted {
                    next_try = Instant::now() + RETRY_INTERVAL;
                }
            }
        }
    }

    /// Takes one step to free space, and returns whether there was one to take. An evicted container stays the largest
    /// until its sandbox is removed, so no other is evicted for the same shortage.
    async fn make_space(&self) -> anyhow::Result<bool> {
        gc::remove_ended(&self.paths, &self.view_requests).await?;
        let Some(shortage) = self.shortage().await? else {
            return Ok(false);
        };
        if !self.evicts {
            return Ok(false);
        }
        let Some((container, size)) = self.choose_eviction_target(shortage).await? else {
            return Ok(false);
        };
        if container.has_ended {
            // `remove_ended` has spared this sandbox, because the end of its container is not acknowledged yet.
            tokio::task::spawn_blocking(move || removal::remove(&container.sandbox)).await??;
            return Ok(true);
        }
        // Check again before killing: while sandboxes were measured, a container that was evicted earlier may have
        // ended, and removing its sandbox may end the shortage.
        gc::remove_ended(&self.paths, &self.view_requests).await?;
        if self.shortage().await?.is_none() {
            return Ok(false);
        }
        self.evict(&container, size).await?;
        Ok(true)
    }

    /// Measures all sandboxes, and returns the container whose sandbox should go first.
    async fn choose_eviction_target(
        &self,
        shortage: Shortage,
    ) -> anyhow::Result<Option<(ContainerQuota, SandboxSize)>> {
        let (request, view) = oneshot::channel();
        self.view_requests
            .send(request)
            .await
            .context("the agent ends")?;
        let mut candidates = Vec::new();
        for container in disk_usage::container_quotas(&view.await?, &self.paths) {
            // The sandbox of a container that has just ended may be gone.
            if let Ok(size) = disk_usage::measure(&container.sandbox).await
                && let Some(excess) =
                    shortage.evictable_excess(size, container.quota_bytes().unwrap_or(0))
            {
                candidates.push((excess, size, container));
            }
        }
        // Containers that have ended go first, and among equals the one with the largest excess.
        let largest = candidates
            .into_iter()
            .max_by_key(|(excess, _, container)| (container.has_ended, *excess));
        Ok(largest.map(|(_, size, container)| (container, size)))
    }

    /// Has the state machine kill a container for its disk usage.
    async fn evict(&self, container: &ContainerQuota, size: SandboxSize) -> anyhow::Result<()> {
        let message = format!(
            "The disk of the agent is full, and this sandbox holds {} MB in {} files, with {} MB of 'disk' given",
            size.bytes >> 20,
            size.n_files,
            container.quota_bytes().unwrap_or(0) >> 20
        );
        tracing::warn!(launch = %container.id, cause = message, "evicting container");
        let input = Input::LimitExceeded(container.id.clone(), container.limitation(message));
        self.events
            .send(TaskEvent::Input(input))
            .await
            .context("the agent ends")?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn a_shortage_begins_at_the_reserve_and_ends_at_twice_that() {
        let with = |free| DiskCapacity::new(100_000 * MB, free * MB, 64 * MB);
        assert!(with(63).is_short(false) && !with(64).is_short(false));
        assert!(with(127).is_short(true) && !with(128).is_short(true));
        assert!(
            !DiskCapacity::new(20 * MB, MB, 64 * MB).is_short(false),
            "a small disk"
        );
        assert!(
            !DiskCapacity::new(0, 0, RESERVE_INODES).is_short(true),
            "inodes as needed"
        );
    }

    #[test]
    fn only_what_fills_the_disk_beyond_its_request_is_a_culprit() {
        let shortage = Shortage::Bytes(DiskCapacity::new(100_000 * MB, 0, 64 * MB));
        let excess = |used, quota| {
            shortage.evictable_excess(
                SandboxSize {
                    bytes: used * MB,
                    n_files: 1,
                },
                quota * MB,
            )
        };
        assert_eq!(excess(5000, 1000), Some(4000 * MB));
        assert_eq!(excess(5000, 5000), None);
        assert_eq!(excess(200, 0), None, "something else filled it");
    }
}
