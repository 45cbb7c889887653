//! Assembly of the log store, the state machine and the disk monitor from an opened data directory.
//!
//! A master does this once, at startup. Because the log's caches can make the heap large, this module also starts the
//! background task that switches the heap to huge pages.

use std::sync::Arc;
use std::time::Duration;

use regency_log_engine as engine;
use regency_log_engine::Progress;

use super::error::StartError;
use super::open::{OpenedDataDir, open_log};
use crate::config::Config;
use crate::data_dir::identity::Identity;
use crate::disk::DiskMonitor;
use crate::log::{LogBounds, LogStore, ReopenContext, WriterHandle};
use crate::snapshot::{OutgoingSnapshots, SnapshotStore};
use crate::state::{EffectSink, EntrySink, StateAudit, StateMachine};

/// The log, the state machine, and their supporting components.
pub(super) struct Storage {
    pub(super) identity: Arc<Identity>,
    pub(super) disk_monitor: Arc<DiskMonitor>,
    pub(super) log: LogStore,
    pub(super) writer: WriterHandle,
    pub(super) snapshots: SnapshotStore,
    pub(super) machine: StateMachine,
    /// Carries the effects of applied entries to the leader's runtime, which acts on them.
    pub(super) effects: EffectSink,
    /// Delivers the state after every applied entry, for the publisher of change events.
    pub(super) entries: EntrySink,
    /// Compares the digests of this master's state with those that other masters report.
    pub(super) audit: Arc<StateAudit>,
    /// The newest snapshot, and those that are being sent to other masters.
    pub(super) outgoing: Arc<OutgoingSnapshots>,
    /// The time that it took to read the log and the newest snapshot.
    pub(super) startup_read_time: Duration,
}

impl Storage {
    /// Starts the log writer thread, the disk monitor and the task that enables huge pages.
    pub(super) fn new(
        opened: OpenedDataDir,
        config: &Config,
        progress: &Progress,
    ) -> Result<Self, StartError> {
        let identity = Arc::new(opened.identity);
        let disk_monitor = DiskMonitor::new(&config.data_dir, config.log.disk_reserve_bytes);
        regency_runtime::spawn(Arc::clone(&disk_monitor).run());
        if !regency_runtime::simulated() {
            regency_runtime::spawn(enable_huge_pages_when_large());
        }
        let bounds = LogBounds {
            cache_bytes_max: config.log.cache_bytes_max,
            append_bytes_max: config.log.append_bytes_max,
        };
        // The writer reopens the log after a failed write. A log that has vanished must not be created again as empty.
        let reopen = {
            let log = config.log;
            let path = opened.log_path;
            ReopenContext {
                open: Box::new(move || {
                    engine::expect_log(log.engine, &path)?;
                    open_log(&path, &log, &Progress::UNWATCHED)
                }),
                disk_monitor: Arc::clone(&disk_monitor),
            }
        };
        let (log, writer) = LogStore::new(opened.engine, &opened.recovered, bounds, Some(reopen))
            .map_err(StartError::Threads)?;
        let snapshots = opened
            .snapshots
            .with_disk_monitor(Arc::clone(&disk_monitor));
        let effects = EffectSink::new(config.limits.effect_batches_max);
        let entries = EntrySink::default();
        let audit = StateAudit::new(config.log.state_hash_every_entries);
        let purged = log.purge_view();
        let outgoing = OutgoingSnapshots::new(move || purged.index());
        let machine = StateMachine::new(
            snapshots.clone(),
            opened.newest,
            Arc::clone(&identity),
            effects.clone(),
            Arc::clone(&audit),
            Arc::clone(&outgoing),
        )
        .with_feature_level_max(config.log.feature_level_max)
        .with_entries(entries.clone())
        .with_progress(progress.clone());
        Ok(Self {
            identity,
            disk_monitor,
            log,
            writer,
            snapshots,
            machine,
            effects,
            entries,
            audit,
            outgoing,
            startup_read_time: opened.startup_read_time,
        })
    }
}

/// Uses huge pages once the caches of the log have made the heap large.
async fn enable_huge_pages_when_large() {
    let mut huge_pages = regency_runtime::huge_pages::HugePages::default();
    loop {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        if let Err(error) = huge_pages.advise_if_heap_grew() {
            return tracing::info!(%error, "cannot use transparent huge pages");
        }
    }
}
