//! Tests of the log store on a disk that is intermittently full, with both engines: no write is lost.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorageExt as _;
use openraft::type_config::TypeConfigExt as _;
use regency_log_engine as engine;
use regency_log_engine::{EngineError, EngineKind, LogBytes, LogRead, Record};
use regency_testkit::wait::until_true;

use super::*;
use crate::disk::DiskMonitor;
use crate::log::store::tests::proposal;

/// More than the longest retry of these tests, which could otherwise never succeed. That has five calls: its own
/// truncation, a group of a truncation, a purge and a vote, and a sync.
const CALLS_PER_FAILURE: usize = 7;

/// An engine whose writes periodically fail with a full disk, after doing half of the work.
struct FullDiskEngine {
    engine: Box<dyn LogEngine>,
    calls: Arc<AtomicUsize>,
    every: usize,
}

impl FullDiskEngine {
    fn check_disk_space(&self) -> io::Result<()> {
        let nth = self.calls.fetch_add(1, Ordering::SeqCst);
        if nth % self.every == self.every - 1 {
            return Err(io::Error::from(nix::errno::Errno::ENOSPC));
        }
        Ok(())
    }
}

impl LogEngine for FullDiskEngine {
    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        if let Err(error) = self.check_disk_space() {
            self.engine.append(&records[..records.len() / 2])?;
            // A part of what was not synced may be on the disk all the same.
            self.engine.sync()?;
            return Err(error);
        }
        self.engine.append(records)
    }

    fn save_vote(&mut self, vote: &engine::Vote) -> io::Result<()> {
        self.check_disk_space()?;
        self.engine.save_vote(vote)
    }

    fn save_committed(&mut self, at: Position) -> io::Result<()> {
        self.engine.save_committed(at)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.check_disk_space()?;
        self.engine.sync()
    }

    fn truncate_from(&mut self, index: u64) -> io::Result<()> {
        self.check_disk_space()?;
        self.engine.truncate_from(index)
    }

    fn purge_upto(&mut self, at: Position) -> io::Result<()> {
        self.check_disk_space()?;
        self.engine.purge_upto(at)
    }

    fn tidy(&mut self) -> io::Result<bool> {
        self.check_disk_space()?;
        self.engine.tidy()
    }

    fn reader(&self) -> Arc<dyn LogRead> {
        self.engine.reader()
    }

    fn bytes(&self) -> io::Result<LogBytes> {
        self.engine.bytes()
    }

    fn watched_by(&mut self, watch: Arc<DiskWatch>) {
        self.engine.watched_by(watch);
    }

    fn group_bytes_max(&self) -> usize {
        self.engine.group_bytes_max()
    }
}

struct Store {
    log: LogStore,
    end: WriterHandle,
    calls: Arc<AtomicUsize>,
}

fn crowded(kind: EngineKind, dir: &std::path::Path, every: usize) -> Store {
    engine::failpoint::enable_small_limits();
    let calls = Arc::new(AtomicUsize::new(0));
    let path = dir.to_path_buf();
    let shared = Arc::clone(&calls);
    let open = move || -> Result<(Box<dyn LogEngine>, RecoveredLog), EngineError> {
        let (engine, recovered) = engine::open(kind, &path)?;
        let engine = FullDiskEngine {
            engine,
            calls: Arc::clone(&shared),
            every,
        };
        Ok((Box::new(engine), recovered))
    };
    let (engine, recovered) = open().expect("opens");
    let reopen = ReopenContext {
        open: Box::new(open),
        disk_monitor: DiskMonitor::with_probe(dir, 0, Box::new(|| Ok(u64::MAX))),
    };
    let bounds = LogBounds {
        // Entries are read from the disk, also while the log is opened again.
        cache_bytes_max: 1,
        append_bytes_max: 1 << 20,
    };
    let (log, end) = LogStore::new(engine, &recovered, bounds, Some(reopen)).expect("starts");
    Store { log, end, calls }
}

async fn a_full_disk_loses_nothing(kind: EngineKind) {
    let dir = tempfile::tempdir().expect("temporary directory");
    let Store {
        mut log,
        end,
        calls,
    } = crowded(kind, dir.path(), CALLS_PER_FAILURE);
    let mut next = 0;
    for round in 1..=6 {
        for _ in 0..3 {
            let lot: Vec<Entry> = (next..next + 4)
                .map(|index| proposal(round, index, 3000))
                .collect();
            log.blocking_append(lot).await.expect("acknowledged");
            next += 4;
        }
        log.save_vote(&Vote::new(round + 1, 1)).await.expect("kept");
        // The last two lots are replaced by the next leader.
        next -= 6;
        let last = log_id(round, next - 1);
        log.truncate_after(Some(last)).await.expect("truncated");
        let mut reader = log.get_log_reader().await;
        let there = reader.try_get_log_entries(0..next + 10).await;
        assert_eq!(
            there.expect("readable").last().map(|e| e.log_id),
            Some(last)
        );
    }
    log.purge(log_id(2, 9)).await.expect("noted");
    // A purge signals no completion, but a vote becomes durable after all earlier requests.
    log.save_vote(&Vote::new(7, 1)).await.expect("kept");
    assert!(calls.load(Ordering::SeqCst) > 20, "{calls:?}");
    drop(log);
    end.join();

    let (engine, found) = engine::open(kind, dir.path()).expect("whole");
    assert_eq!(found.last.map(|at| at.index), Some(next - 1));
    assert_eq!(found.vote, Some(engine::Vote::new(7, 1)));
    assert_eq!(found.purged.map(|at| at.index), Some(9));
    let records = engine.reader().read(10..next, usize::MAX).expect("whole");
    let indexes: Vec<u64> = records.iter().map(|record| record.at.index).collect();
    assert_eq!(indexes, (10..next).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_full_disk_loses_nothing_in_sled() {
    a_full_disk_loses_nothing(EngineKind::Sled).await;
}

#[tokio::test]
async fn a_full_disk_loses_nothing_in_segments() {
    a_full_disk_loses_nothing(EngineKind::Segment).await;
}

#[tokio::test]
async fn while_there_is_no_room_the_core_waits_for_votes_only() {
    let dir = tempfile::tempdir().expect("temporary directory");
    // The third call of the engine is the sync of the second append; then nothing works.
    let free = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let (engine, recovered) = engine::open(EngineKind::Segment, dir.path()).expect("opens");
    let engine = FullDiskEngine {
        engine,
        calls: Arc::default(),
        every: 4,
    };
    let path = dir.path().to_path_buf();
    let probed = Arc::clone(&free);
    let probe = move || Ok(probed.load(Ordering::SeqCst));
    let disk_monitor = DiskMonitor::with_probe(dir.path(), 0, Box::new(probe));
    let reopen = ReopenContext {
        open: Box::new(move || engine::open(EngineKind::Segment, &path)),
        disk_monitor: Arc::clone(&disk_monitor),
    };
    let bounds = LogBounds {
        cache_bytes_max: 1 << 20,
        append_bytes_max: 1 << 20,
    };
    let (mut log, _end) =
        LogStore::new(Box::new(engine), &recovered, bounds, Some(reopen)).expect("starts");
    log.blocking_append([proposal(1, 0, 10), proposal(1, 1, 10)])
        .await
        .expect("acknowledged");
    let (tx, mut waiting) = TypeConfig::oneshot();
    log.append(
        [proposal(1, 2, 10), proposal(1, 3, 10)],
        IOFlushed::signal(tx),
    )
    .await
    .expect("queued");
    until_true("the writer waits for the full disk", || {
        disk_monitor.is_full() && log.disk_watch().is_waiting_for_space()
    })
    .await;
    // The full disk is not mistaken for a stalled one, and the core continues.
    assert_eq!(log.disk_watch().busy_for(), Duration::ZERO);
    log.truncate_after(Some(log_id(1, 2))).await.expect("noted");
    log.purge(log_id(1, 0)).await.expect("noted");
    let mut reader = log.get_log_reader().await;
    let there = reader.try_get_log_entries(0..10).await.expect("readable");
    assert_eq!(there.len(), 2);
    assert!(waiting.try_recv().is_err(), "acknowledged without room");
    let vote = Vote::new(2, 1);
    let watch = log.disk_watch();
    let mut saving = Box::pin(log.save_vote(&vote));
    let early = tokio::time::timeout(Duration::from_millis(300), &mut saving).await;
    assert!(early.is_err(), "a vote that is not durable was told");
    assert!(watch.is_waiting_for_space(), "what waits is no stall");
    assert_eq!(watch.busy_for(), Duration::ZERO);

    free.store(u64::MAX, Ordering::SeqCst);
    saving.await.expect("durable");
    waiting.await.expect("told").expect("durable");
    assert!(!disk_monitor.is_full());
    assert!(!watch.is_waiting_for_space());
    drop(log);
}

#[tokio::test]
async fn a_truncation_survives_a_retry_that_fails_at_any_step() {
    for failing_call in 1..=5 {
        let dir = tempfile::tempdir().expect("temporary directory");
        let free = Arc::new(std::sync::atomic::AtomicU64::new(0));
        let path = dir.path().to_path_buf();
        let n_opened = AtomicUsize::new(0);
        let open = move || -> Result<(Box<dyn LogEngine>, RecoveredLog), EngineError> {
            let (engine, recovered) = engine::open(EngineKind::Segment, &path)?;
            // The second append fails, and then the first retry.
            let every = match n_opened.fetch_add(1, Ordering::SeqCst) {
                0 => 4,
                1 => failing_call,
                _ => usize::MAX,
            };
            let calls = Arc::default();
            let engine = FullDiskEngine {
                engine,
                calls,
                every,
            };
            Ok((Box::new(engine), recovered))
        };
        let (engine, recovered) = open().expect("opens");
        let probed = Arc::clone(&free);
        let probe = move || Ok(probed.load(Ordering::SeqCst));
        let reopen = ReopenContext {
            open: Box::new(open),
            disk_monitor: DiskMonitor::with_probe(dir.path(), 0, Box::new(probe)),
        };
        let bounds = LogBounds {
            cache_bytes_max: 1 << 20,
            append_bytes_max: 1 << 20,
        };
        let (mut log, end) =
            LogStore::new(engine, &recovered, bounds, Some(reopen)).expect("starts");
        let entries = |term, indexes: std::ops::Range<u64>| -> Vec<Entry> {
            indexes.map(|index| proposal(term, index, 10)).collect()
        };
        log.blocking_append(entries(1, 0..4))
            .await
            .expect("acknowledged");
        let (overwritten, _result) = TypeConfig::oneshot();
        log.append(entries(1, 4..6), IOFlushed::signal(overwritten))
            .await
            .expect("queued");
        until_true("the writer waits for the full disk", || {
            log.disk_watch().is_waiting_for_space()
        })
        .await;
        log.truncate_after(Some(log_id(1, 0))).await.expect("noted");
        let (flushed, result) = TypeConfig::oneshot();
        log.append(entries(2, 1..3), IOFlushed::signal(flushed))
            .await
            .expect("queued");
        free.store(u64::MAX, Ordering::SeqCst);
        result.await.expect("told").expect("durable");
        drop(log);
        end.join();

        let (engine, _) = engine::open(EngineKind::Segment, dir.path()).expect("whole");
        let records = engine.reader().read(0..3, usize::MAX).expect("whole");
        let terms: Vec<u64> = records.iter().map(|record| record.at.term).collect();
        assert_eq!(terms, [1, 2, 2], "call {failing_call}");
    }
}
