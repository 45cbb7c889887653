//! Retention of snapshots that are being sent to other masters.
//!
//! An interrupted transfer resumes only if the same snapshot is sent again. So that snapshot is held until the transfer
//! ends, even when newer ones are written: an open file stays readable after it is deleted. The entries after it stay
//! in the log for the receiver. If they are purged nevertheless, the snapshot is dropped, because the receiver would
//! need another one immediately.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_types::NodeId;
use tokio::time::Instant;

use super::file::SnapshotFile;
use super::progress::SnapshotProgress;
use super::schedule::SnapshotSchedule;
use crate::metrics;
use crate::types::SnapshotMeta;

/// Time for which the entries after a snapshot are retained once its transfer ended or broke: by then they are being
/// sent, or the transfer has resumed.
const PIN_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// A snapshot's metadata and file.
type Snapshot = (SnapshotMeta, SnapshotFile);

/// The newest snapshot of this master, and those that are being sent.
pub(crate) struct OutgoingSnapshots {
    purged: Box<dyn Fn() -> Option<u64> + Send + Sync>,
    /// Decides when the next snapshot is written.
    pub(crate) schedule: SnapshotSchedule,
    inner: Mutex<OutgoingState>,
}

#[derive(Default)]
struct OutgoingState {
    newest: Option<Snapshot>,
    transfers: BTreeMap<NodeId, HeldTransfer>,
    log_pins: LogPins,
    /// A transfer counter, so that the end of one transfer is not mistaken for that of the next.
    generation: u64,
}

/// The snapshot and the progress of a transfer to one member.
struct HeldTransfer {
    generation: u64,
    snapshot: Snapshot,
    done_bytes: u64,
    /// Whether the transfer was interrupted and awaits a retry.
    interrupted: bool,
}

/// The first entry that each receiver of a snapshot needs from the log.
#[derive(Default)]
struct LogPins(BTreeMap<NodeId, LogPin>);

/// Keeps the entries from index `from` on in the log.
struct LogPin {
    from: u64,
    /// Expiry of the pin; `None` while the transfer runs.
    until: Option<Instant>,
}

impl LogPins {
    /// Pins the entries after `snapshot` for a member.
    fn pin(&mut self, node: NodeId, snapshot: &SnapshotMeta) {
        let from = snapshot.last_log_id.map_or(0, |at| at.index + 1);
        self.0.insert(node, LogPin { from, until: None });
    }

    /// Lets a member's pin expire, because its transfer ended or failed.
    fn schedule_release(&mut self, node: NodeId, now: Instant) {
        let pin = self.0.get_mut(&node);
        // Retries to a dead member must not extend the expiry.
        if let Some(pin) = pin.filter(|pin| pin.until.is_none()) {
            pin.until = Some(now + PIN_GRACE_PERIOD);
        }
    }

    /// Drops the expired pins, and returns the lowest index that is still pinned.
    fn expire_and_find_lowest(&mut self, now: Instant) -> Option<u64> {
        self.0
            .retain(|_, pin| pin.until.is_none_or(|until| now < until));
        self.0.values().map(|pin| pin.from).min()
    }
}

impl OutgoingSnapshots {
    /// `purged` returns the index of the last entry purged from the log.
    pub(crate) fn new(purged: impl Fn() -> Option<u64> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            purged: Box::new(purged),
            schedule: SnapshotSchedule::default(),
            inner: Mutex::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, OutgoingState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest snapshot.
    pub(crate) fn newest(&self) -> Option<Snapshot> {
        self.lock().newest.clone()
    }

    /// Replaces the newest snapshot.
    pub(crate) fn set_newest(&self, meta: SnapshotMeta, file: SnapshotFile) {
        self.lock().newest = Some((meta, file));
    }

    /// As [`Self::set_newest`], unless there is a newer one.
    pub(crate) fn set_newest_unless_outdated(&self, meta: &SnapshotMeta, file: &SnapshotFile) {
        let mut inner = self.lock();
        let is_newer = |(current, _): &Snapshot| {
            current.last_log_id.map(|at| at.index) > meta.last_log_id.map(|at| at.index)
        };
        if !inner.newest.as_ref().is_some_and(is_newer) {
            inner.newest = Some((meta.clone(), file.clone()));
        }
    }

    /// Returns the snapshot to send to a member: that of an interrupted transfer if it is still usable, else the
    /// newest. openraft does not say for which member it asks, so the transfer that got furthest is chosen.
    pub(crate) fn to_send(&self) -> Option<Snapshot> {
        // Call this before locking: it takes the log's lock.
        let purged = (self.purged)();
        let inner = self.lock();
        // A snapshot is still usable if no entry after it has been purged.
        let is_resumable = |held: &&HeldTransfer| {
            let (meta, _) = &held.snapshot;
            held.interrupted && meta.last_log_id.map(|at| at.index) >= purged
        };
        let held = inner.transfers.values().filter(is_resumable);
        held.max_by_key(|held| held.done_bytes)
            .map(|held| held.snapshot.clone())
            .or_else(|| inner.newest.clone())
    }

    /// Returns the index of the first entry needed by a member that is being sent a snapshot.
    pub(crate) fn first_pinned_index(&self) -> Option<u64> {
        self.lock().log_pins.expire_and_find_lowest(Instant::now())
    }

    /// Returns the progress of the transfer to a member.
    pub(crate) fn progress(&self, node: NodeId) -> Option<SnapshotProgress> {
        let inner = self.lock();
        let held = inner.transfers.get(&node)?;
        let (_, file) = &held.snapshot;
        Some(SnapshotProgress {
            done_bytes: held.done_bytes,
            bytes: file.bytes(),
        })
    }

    /// Holds a snapshot for its transfer to `node` until what is returned is dropped.
    pub(crate) fn begin_transfer(
        self: &Arc<Self>,
        node: NodeId,
        snapshot: Snapshot,
    ) -> SnapshotTransfer {
        let mut inner = self.lock();
        inner.generation += 1;
        let generation = inner.generation;
        let file = snapshot.1.clone();
        inner.transfers.insert(
            node,
            HeldTransfer {
                generation,
                snapshot,
                done_bytes: 0,
                interrupted: false,
            },
        );
        SnapshotTransfer {
            outgoing: Arc::clone(self),
            node,
            generation,
            file,
            has_logged_error: AtomicBool::new(false),
        }
    }
}

/// A transfer to one member, over as many connections as it takes.
pub(crate) struct SnapshotTransfer {
    pub(crate) outgoing: Arc<OutgoingSnapshots>,
    node: NodeId,
    generation: u64,
    file: SnapshotFile,
    has_logged_error: AtomicBool,
}

impl SnapshotTransfer {
    /// Whether this transfer sends `file`.
    pub(crate) fn is_for_file(&self, file: &SnapshotFile) -> bool {
        Arc::ptr_eq(&self.file.file, &file.file)
    }

    /// Records that the first `done_bytes` were sent.
    pub(crate) fn advance_to(&self, done_bytes: u64) -> SnapshotProgress {
        self.update_if_current(|held, log_pins| {
            held.done_bytes = done_bytes;
            held.interrupted = false;
            let (meta, _) = &held.snapshot;
            log_pins.pin(self.node, meta);
        });
        let progress = SnapshotProgress {
            done_bytes,
            bytes: self.file.bytes(),
        };
        metrics::snapshot_sending(self.node, Some(progress.ratio()));
        progress
    }

    /// Whether no error has been logged for the file yet. The transfer is retried several times a second.
    pub(crate) fn is_first_error(&self) -> bool {
        !self.has_logged_error.swap(true, Ordering::Relaxed)
    }

    /// Marks the transfer as interrupted, so that the retry sends the same snapshot.
    pub(crate) fn mark_interrupted(&self) {
        self.update_if_current(|held, log_pins| {
            held.interrupted = true;
            log_pins.schedule_release(self.node, Instant::now());
        });
    }

    /// Updates the transfer's record, unless a newer transfer to the same member has replaced it.
    fn update_if_current(&self, change: impl FnOnce(&mut HeldTransfer, &mut LogPins)) {
        let inner = &mut *self.outgoing.lock();
        let held = inner.transfers.get_mut(&self.node);
        if let Some(held) = held.filter(|held| held.generation == self.generation) {
            change(held, &mut inner.log_pins);
        }
    }
}

impl Drop for SnapshotTransfer {
    fn drop(&mut self) {
        let mut inner = self.outgoing.lock();
        let held = inner.transfers.get(&self.node);
        if held.is_some_and(|held| held.generation == self.generation) {
            inner.transfers.remove(&self.node);
            inner.log_pins.schedule_release(self.node, Instant::now());
            metrics::snapshot_sending(self.node, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;
    use crate::types::log_id;

    const NODE: NodeId = NodeId(2);

    struct Fixture {
        dir: tempfile::TempDir,
        purged: Arc<AtomicU64>,
        outgoing: Arc<OutgoingSnapshots>,
    }

    fn fixture() -> Fixture {
        let purged = Arc::new(AtomicU64::new(0));
        let shared_purged = Arc::clone(&purged);
        Fixture {
            dir: tempfile::tempdir().expect("temporary directory"),
            purged,
            outgoing: OutgoingSnapshots::new(move || Some(shared_purged.load(Ordering::Relaxed))),
        }
    }

    impl Fixture {
        fn snapshot(&self, index: u64) -> Snapshot {
            let path = self.dir.path().join(index.to_string());
            std::fs::write(&path, [0; 100]).expect("writable");
            let meta = SnapshotMeta {
                last_log_id: Some(log_id(1, index)),
                last_membership: Default::default(),
            };
            (meta, SnapshotFile::open(&path).expect("there"))
        }

        fn next(&self) -> u64 {
            let (meta, _) = self.outgoing.to_send().expect("there is one");
            meta.last_log_id.expect("not of nothing").index
        }
    }

    #[test]
    fn an_interrupted_transfer_goes_on_with_its_own_snapshot() {
        let f = fixture();
        assert!(f.outgoing.to_send().is_none());
        let old = f.snapshot(10);
        f.outgoing.set_newest(old.0.clone(), old.1.clone());
        let transfer = f.outgoing.begin_transfer(NODE, old.clone());
        transfer.advance_to(40);
        let newer = f.snapshot(20);
        f.outgoing.set_newest_unless_outdated(&newer.0, &newer.1);
        f.outgoing.set_newest_unless_outdated(&old.0, &old.1);
        // Others begin with the newest.
        assert_eq!(f.next(), 20);
        transfer.mark_interrupted();
        assert_eq!(f.next(), 10);
        assert_eq!(f.outgoing.newest().expect("there").0, newer.0);
        let progress = f.outgoing.progress(NODE).expect("not given up");
        assert_eq!(progress.percent(), 40);
        assert!(transfer.is_for_file(&old.1) && !transfer.is_for_file(&newer.1));

        transfer.advance_to(50);
        assert_eq!(f.next(), 20);
        transfer.mark_interrupted();
        drop(transfer);
        assert_eq!(f.next(), 20);
        assert_eq!(f.outgoing.progress(NODE), None);
    }

    #[test]
    fn a_snapshot_whose_next_entries_are_gone_is_given_up() {
        let f = fixture();
        let old = f.snapshot(10);
        let newer = f.snapshot(20);
        f.outgoing.set_newest(newer.0, newer.1);
        let transfer = f.outgoing.begin_transfer(NODE, old);
        transfer.mark_interrupted();
        f.purged.store(10, Ordering::Relaxed);
        assert_eq!(f.next(), 10);
        f.purged.store(11, Ordering::Relaxed);
        assert_eq!(f.next(), 20);
    }

    #[test]
    fn entries_after_a_snapshot_are_needed_until_its_transfer_is_long_over() {
        let f = fixture();
        let old = f.snapshot(10).0;
        let newer = f.snapshot(20).0;
        let mut log_pins = LogPins::default();
        let mut now = Instant::now();
        // The member has not been reached yet.
        log_pins.schedule_release(NODE, now);
        assert_eq!(log_pins.expire_and_find_lowest(now), None);
        log_pins.pin(NODE, &old);
        log_pins.pin(NodeId(3), &newer);
        now += PIN_GRACE_PERIOD * 2;
        assert_eq!(log_pins.expire_and_find_lowest(now), Some(11));
        log_pins.schedule_release(NODE, now);
        now += PIN_GRACE_PERIOD / 2;
        // Tried in vain.
        log_pins.schedule_release(NODE, now);
        assert_eq!(log_pins.expire_and_find_lowest(now), Some(11));
        now += PIN_GRACE_PERIOD / 2;
        assert_eq!(log_pins.expire_and_find_lowest(now), Some(21));
        // The transfer resumes and completes.
        log_pins.pin(NODE, &old);
        assert_eq!(
            log_pins.expire_and_find_lowest(now + PIN_GRACE_PERIOD),
            Some(11)
        );
        log_pins.schedule_release(NODE, now);
        log_pins.schedule_release(NodeId(3), now);
        assert_eq!(log_pins.expire_and_find_lowest(now), Some(11));
        assert_eq!(
            log_pins.expire_and_find_lowest(now + PIN_GRACE_PERIOD),
            None
        );
    }

    #[test]
    fn the_end_of_a_transfer_leaves_its_successor_alone() {
        let f = fixture();
        let first = f.outgoing.begin_transfer(NODE, f.snapshot(10));
        let second = f.outgoing.begin_transfer(NODE, f.snapshot(20));
        second.advance_to(30);
        first.advance_to(99);
        drop(first);
        assert_eq!(f.outgoing.progress(NODE).map(|p| p.done_bytes), Some(30));
    }
}
