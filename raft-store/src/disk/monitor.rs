//! The disk space monitor, which polls free space and holds back writes before the disk is full.
//!
//! Votes, purges and snapshots must still be writable when space runs out, so other writes stop early, at two levels:
//!
//! - `Low`: less than the configured *reserve* is free. The writes of clients are rejected.
//! - `Full`: less than the *floor*, an eighth of the reserve, is free. The member also rejects log entries from the
//!   leader, except for a small *allowance*.
//!
//! Another process can still fill the disk suddenly. The log writer then reports its failed write here, which also sets
//! the level to `Full`, and retries when there is space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use regency_log_engine::durable::is_shortage;
use regency_telemetry::ClusterEvent;
use tokio::sync::watch;

use super::free_space::{DiskSpace, DiskSpaceLevel, FLOOR_DIVISOR, alarm_clear_bytes};
use crate::metrics;

/// Interval between two measurements of free space.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes of entries that a full disk still accepts: part of the space that the log's storage engine preallocates.
const ALLOWANCE_BYTES: u64 = 1024 * 1024;
/// Interval between retries of a write that failed on a full disk.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Measures the number of free bytes.
type FreeBytesProbe = Box<dyn Fn() -> io::Result<u64> + Send + Sync>;

/// Tracks the free space on the disk of a data directory.
pub(crate) struct DiskMonitor {
    dir: PathBuf,
    probe: FreeBytesProbe,
    disk_space: watch::Sender<DiskSpace>,
    /// Whether a write failed on a full disk and has not yet been retried successfully.
    is_write_blocked: AtomicBool,
    /// Bytes of entries that are still taken although the disk is full.
    allowance_bytes: AtomicU64,
    /// Whether all waits for disk space must end.
    closed: AtomicBool,
}

impl std::fmt::Debug for DiskMonitor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiskMonitor")
            .field("dir", &self.dir)
            .field("room", &self.disk_space())
            .finish_non_exhaustive()
    }
}

impl DiskMonitor {
    /// Watches the disk that `dir` is on, once [`Self::run`] runs.
    pub(crate) fn new(dir: &Path, reserve_bytes: u64) -> Arc<Self> {
        if regency_runtime::simulated() {
            return Self::with_probe(dir, reserve_bytes, Box::new(|| Ok(u64::MAX / 2)));
        }
        let probed_dir = dir.to_path_buf();
        Self::with_probe(
            dir,
            reserve_bytes,
            Box::new(move || free_bytes(&probed_dir)),
        )
    }

    /// Creates a monitor with a custom source for the number of free bytes.
    pub(crate) fn with_probe(dir: &Path, reserve_bytes: u64, probe: FreeBytesProbe) -> Arc<Self> {
        let disk_space = DiskSpace {
            level: DiskSpaceLevel::Enough,
            free_bytes: u64::MAX,
            reserve_bytes,
        };
        let disk_monitor = Arc::new(Self {
            dir: dir.to_path_buf(),
            probe,
            disk_space: watch::Sender::new(disk_space),
            is_write_blocked: AtomicBool::new(false),
            allowance_bytes: AtomicU64::new(ALLOWANCE_BYTES),
            closed: AtomicBool::new(false),
        });
        disk_monitor.measure();
        disk_monitor
    }

    /// The directory whose disk is watched.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The last measurement.
    pub(crate) fn disk_space(&self) -> DiskSpace {
        *self.disk_space.borrow()
    }

    /// Whether the disk is full. See [`Self::try_reserve_for_entries`] for what is still written then.
    pub(crate) fn is_full(&self) -> bool {
        self.disk_space().level == DiskSpaceLevel::Full
    }

    /// Returns whether entries of this size are accepted from a leader. On a full disk, they are deducted from the
    /// allowance. Without an allowance no leader could begin its term, because it must first commit some entries.
    pub(crate) fn try_reserve_for_entries(&self, bytes: u64) -> bool {
        if !self.is_full() {
            return true;
        }
        if self.is_write_blocked.load(Ordering::Relaxed) {
            return false;
        }
        let deduct = |allowance: u64| allowance.checked_sub(bytes);
        self.allowance_bytes
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, deduct)
            .is_ok()
    }

    /// Returns the free bytes if they are too few for `bytes` plus the floor that entries may not use.
    pub(crate) fn free_bytes_if_short_of(&self, bytes: u64) -> Option<u64> {
        let disk_space = self.disk_space();
        let required_bytes = bytes.saturating_add(disk_space.reserve_bytes / FLOOR_DIVISOR);
        (disk_space.free_bytes < required_bytes).then_some(disk_space.free_bytes)
    }

    /// Records that a write failed on a full disk, or that its retry succeeded.
    pub(crate) fn set_write_blocked(&self, is_write_blocked: bool) {
        self.is_write_blocked
            .store(is_write_blocked, Ordering::Relaxed);
        self.measure();
    }

    /// Ends every wait in [`Self::retry_during_shortage`].
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
    }

    /// Repeats `work` as long as it fails for a lack of disk space or of file descriptors. `work` must clean up after a
    /// failure; `action` names it in the log. Blocks.
    pub(crate) fn retry_during_shortage<T, E: Into<io::Error>>(
        &self,
        action: &str,
        mut work: impl FnMut() -> Result<T, E>,
    ) -> io::Result<T> {
        let mut is_logged = false;
        loop {
            let error: io::Error = match work() {
                Ok(value) => return Ok(value),
                Err(error) => error.into(),
            };
            if !is_shortage(&error) || self.closed.load(Ordering::Relaxed) {
                return Err(error);
            }
            if !is_logged {
                is_logged = true;
                let dir = self.dir.display();
                let error: &dyn std::error::Error = &error;
                tracing::error!(%dir, error, "cannot {action}; retrying until there is free disk space and a free file descriptor");
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Measures free space periodically. Runs until it is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut tick = tokio::time::interval(POLL_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        loop {
            tick.tick().await;
            let disk_monitor = Arc::clone(&self);
            // A stalled disk may block this for a long time.
            if regency_runtime::spawn_blocking(move || disk_monitor.measure())
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Measures free space once. Blocks on the disk.
    pub(crate) fn measure(&self) {
        let free_bytes = match (self.probe)() {
            Ok(bytes) => bytes,
            Err(error) => {
                tracing::debug!(%error, dir = %self.dir.display(), "cannot read free disk space");
                return;
            }
        };
        let previous = self.disk_space();
        let is_write_blocked = self.is_write_blocked.load(Ordering::Relaxed);
        let level = level(
            previous.level,
            free_bytes,
            previous.reserve_bytes,
            is_write_blocked,
        );
        let current = DiskSpace {
            level,
            free_bytes,
            ..previous
        };
        self.disk_space.send_replace(current);
        metrics::disk(
            free_bytes,
            current.reserve_bytes,
            level >= DiskSpaceLevel::Low,
            level == DiskSpaceLevel::Full,
        );
        if level == previous.level {
            return;
        }
        self.allowance_bytes
            .store(ALLOWANCE_BYTES, Ordering::Relaxed);
        self.event(&current).log();
    }

    /// The event that reports a change to the level of `current`.
    fn event(&self, current: &DiskSpace) -> ClusterEvent {
        let directory = self.dir.display().to_string();
        let free_bytes = current.free_bytes;
        let reserve_bytes = current.reserve_bytes;
        let missing_bytes = current.missing_bytes();
        match current.level {
            DiskSpaceLevel::Enough => ClusterEvent::DiskEnough {
                directory,
                free_bytes,
            },
            DiskSpaceLevel::Low => ClusterEvent::DiskLow {
                directory,
                free_bytes,
                reserve_bytes,
                missing_bytes,
            },
            DiskSpaceLevel::Full => ClusterEvent::DiskFull {
                directory,
                free_bytes,
                reserve_bytes,
                missing_bytes,
            },
        }
    }
}

/// Returns the alarm level. A raised alarm clears only somewhat above the reserve, so that it does not flap.
fn level(
    previous: DiskSpaceLevel,
    free_bytes: u64,
    reserve_bytes: u64,
    is_write_blocked: bool,
) -> DiskSpaceLevel {
    if is_write_blocked || free_bytes < reserve_bytes / FLOOR_DIVISOR {
        return DiskSpaceLevel::Full;
    }
    let alarm_below = match previous {
        DiskSpaceLevel::Enough => reserve_bytes,
        DiskSpaceLevel::Low | DiskSpaceLevel::Full => alarm_clear_bytes(reserve_bytes),
    };
    if free_bytes < alarm_below {
        DiskSpaceLevel::Low
    } else {
        DiskSpaceLevel::Enough
    }
}

/// Bytes that this process may still write to the disk of `dir`.
fn free_bytes(dir: &Path) -> io::Result<u64> {
    let disk = nix::sys::statvfs::statvfs(dir)?;
    Ok(disk.blocks_available().saturating_mul(disk.fragment_size()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(free: &Arc<AtomicU64>, reserve_bytes: u64) -> Arc<DiskMonitor> {
        let free = Arc::clone(free);
        let probe = move || Ok(free.load(Ordering::Relaxed));
        DiskMonitor::with_probe(Path::new("unused"), reserve_bytes, Box::new(probe))
    }

    #[test]
    fn the_alarm_ends_with_more_room_than_it_began_with() {
        let free = Arc::new(AtomicU64::new(1000));
        let disk_monitor = space(&free, 800);
        let mut seen = Vec::new();
        for bytes in [1000, 800, 799, 850, 100, 99, 0, 100, 899, 900, 800] {
            free.store(bytes, Ordering::Relaxed);
            disk_monitor.measure();
            seen.push(disk_monitor.disk_space().level);
        }
        use DiskSpaceLevel::{Enough, Full, Low};
        let expected = [
            Enough, Enough, Low, Low, Low, Full, Full, Low, Low, Enough, Enough,
        ];
        assert_eq!(seen, expected);
    }

    #[test]
    fn what_is_missing_is_what_ends_the_alarm() {
        let free = Arc::new(AtomicU64::new(300));
        let disk_monitor = space(&free, 800);
        let missing = disk_monitor.disk_space().missing_bytes();
        assert_eq!(missing, 600);
        free.fetch_add(missing - 1, Ordering::Relaxed);
        disk_monitor.measure();
        assert_eq!(disk_monitor.disk_space().level, DiskSpaceLevel::Low);
        free.fetch_add(1, Ordering::Relaxed);
        disk_monitor.measure();
        assert_eq!(
            disk_monitor.disk_space(),
            DiskSpace {
                level: DiskSpaceLevel::Enough,
                free_bytes: 900,
                reserve_bytes: 800
            }
        );
    }

    #[test]
    fn a_failed_write_raises_the_alarm_regardless_of_free_space() {
        let free = Arc::new(AtomicU64::new(u64::MAX));
        // No reserve: the disk is not asked.
        let disk_monitor = space(&free, 0);
        free.store(0, Ordering::Relaxed);
        disk_monitor.measure();
        assert_eq!(disk_monitor.disk_space().level, DiskSpaceLevel::Enough);
        disk_monitor.set_write_blocked(true);
        assert!(disk_monitor.is_full());
        disk_monitor.set_write_blocked(false);
        assert_eq!(disk_monitor.disk_space().level, DiskSpaceLevel::Enough);
    }

    #[test]
    fn a_full_disk_takes_a_little_and_a_stuck_one_nothing() {
        let free = Arc::new(AtomicU64::new(1000));
        let disk_monitor = space(&free, 800);
        assert!(disk_monitor.try_reserve_for_entries(u64::MAX));
        free.store(0, Ordering::Relaxed);
        disk_monitor.measure();
        assert!(disk_monitor.try_reserve_for_entries(ALLOWANCE_BYTES - 1));
        assert!(!disk_monitor.try_reserve_for_entries(2));
        assert!(disk_monitor.try_reserve_for_entries(1));
        assert!(!disk_monitor.try_reserve_for_entries(1));
        free.store(1000, Ordering::Relaxed);
        disk_monitor.measure();
        assert!(disk_monitor.try_reserve_for_entries(1));
        disk_monitor.set_write_blocked(true);
        assert!(!disk_monitor.try_reserve_for_entries(1));
    }

    #[test]
    fn a_real_disk_has_some_room() {
        let dir = tempfile::tempdir().expect("temporary directory");
        assert!(free_bytes(dir.path()).expect("asked") > 0);
    }
}
