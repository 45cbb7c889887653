//! The first phase of startup: opening the identity, the log and the newest snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use regency_log_engine as engine;
use regency_log_engine::{EngineError, LogEngine, Progress, RecoveredLog};
use regency_runtime::IdGenerator;
use regency_types::NodeId;

use super::error::StartError;
use crate::config::{Config, LogConfig};
use crate::data_dir::identity::Identity;
use crate::data_dir::{log_dir, permissions};
use crate::feature_level;
use crate::health::{StartProgress, StartStep};
use crate::snapshot::{LoadedSnapshot, SnapshotFile, SnapshotStore};

/// The opened contents of a data directory.
pub(super) struct OpenedDataDir {
    pub(super) identity: Identity,
    pub(super) log_path: PathBuf,
    pub(super) engine: Box<dyn LogEngine>,
    pub(super) recovered: RecoveredLog,
    pub(super) snapshots: SnapshotStore,
    pub(super) newest: Option<(LoadedSnapshot, SnapshotFile)>,
    /// Time taken to read the log and the newest snapshot.
    pub(super) startup_read_time: Duration,
}

/// Opens the data directory on a blocking thread.
pub(super) async fn open_on_blocking_thread(
    config: &Config,
    id_generator: &Arc<dyn IdGenerator>,
    progress: &StartProgress,
) -> Result<OpenedDataDir, StartError> {
    let dir = config.data_dir.clone();
    let node = config.node;
    let log = config.log;
    let version = config.version.clone();
    let id_generator = Arc::clone(id_generator);
    let progress = progress.clone();
    regency_runtime::spawn_blocking(move || {
        open(&dir, node, &log, &version, id_generator.as_ref(), &progress)
    })
    .await
    .map_err(|error| StartError::Core(error.to_string()))?
}

pub(super) fn open_log(
    path: &Path,
    log: &LogConfig,
    progress: &Progress,
) -> Result<(Box<dyn LogEngine>, RecoveredLog), EngineError> {
    let options = engine::Options {
        rebuild: engine::RebuildThresholds {
            factor: log.rebuild_factor,
            bytes_min: log.rebuild_bytes_min,
        },
        progress: progress.clone(),
        ..engine::Options::default()
    };
    engine::open_with(log.engine, path, &options)
}

fn open(
    dir: &Path,
    node: NodeId,
    log: &LogConfig,
    version: &str,
    id_generator: &dyn IdGenerator,
    progress: &StartProgress,
) -> Result<OpenedDataDir, StartError> {
    progress.begin(StartStep::Directory);
    let identity = Identity::open(dir, node, log.engine, id_generator)?;
    // A conversion of the log to another storage engine may have been interrupted.
    let log_path = log_dir::finish_conversion(dir, log.engine)
        .map_err(EngineError::io("settle the log in", dir))?;
    progress.begin(StartStep::Log);
    if identity.cluster().is_some() {
        // A master joins a cluster only after its log was created, so the log must exist.
        engine::expect_log(log.engine, &log_path)?;
    }
    let started_at = Instant::now();
    let (engine, recovered) = open_log(&log_path, log, progress.work_counter())?;
    let is_log_used = recovered.vote.is_some() || recovered.last.is_some();
    if identity.cluster().is_none() && is_log_used {
        return Err(StartError::IdentityLost { path: log_path });
    }
    if let Some(purged) = recovered.purged {
        // The identity file lists log entries that must not be applied. Purged entries need no such mark.
        identity.forget_skips(purged.index)?;
    }
    progress.begin(StartStep::Snapshot);
    let snapshots = SnapshotStore::open(&dir.join("snapshots"), version)?
        .with_snapshots_kept(log.snapshots_kept);
    // The directories of the log and the snapshots both exist now. They hold secrets, so they are made private.
    permissions::restrict(dir);
    let newest = snapshots.load_newest(identity.cluster())?;
    let startup_read_time = started_at.elapsed();
    let snapshot_index = newest
        .as_ref()
        .and_then(|(loaded, _)| loaded.meta.last_log_id)
        .map(|at| at.index);
    // The entries that were purged from the log survive only in a snapshot, so the newest must cover them.
    if let Some(purged) = recovered.purged
        && snapshot_index.is_none_or(|index| index < purged.index)
    {
        return Err(StartError::StateLost {
            purged: purged.index,
            snapshot: snapshot_index,
        });
    }
    if let Some((loaded, _)) = &newest {
        feature_level::check_supported(loaded.state.feature_level(), log.feature_level_max)?;
    }
    Ok(OpenedDataDir {
        identity,
        log_path,
        engine,
        recovered,
        snapshots,
        newest,
        startup_read_time,
    })
}
