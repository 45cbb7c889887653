//! Errors that keep a master's replication from starting.

use std::path::PathBuf;

use regency_log_engine::EngineError;

use crate::config::ConfigError;
use crate::data_dir::identity::IdentityError;
use crate::feature_level::{OutdatedMaster, UnsupportedFeatureLevel};
use crate::network::RolledBack;
use crate::snapshot::SnapshotError;

/// The reason that a master could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration contradicts itself.
    #[error("the configuration cannot work")]
    Config(#[from] ConfigError),
    /// The disk or file system failed. That is no sign of damage, so the master need not be replaced.
    #[error(
        "cannot {action} {path}: {cause}; check the disk, its free space and the permissions, and start this \
         master again"
    )]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The path of the operation.
        path: PathBuf,
        /// The underlying I/O error.
        cause: std::io::Error,
    },
    /// The data directory is not usable by this master.
    #[error(transparent)]
    Identity(IdentityError),
    /// The log is not usable.
    #[error(transparent)]
    Engine(EngineError),
    /// The snapshots are not usable.
    #[error(transparent)]
    Snapshot(SnapshotError),
    /// The log comes from a cluster, but the file `identity` beside it names no cluster.
    #[error(
        "the log in {path} is that of a member of a cluster, but the identity beside it belongs to \
         none: the file 'identity' was lost, or the log of another directory was put here. Put the \
         file back that belongs to the log; or remove this master from the cluster, move its data \
         directory aside, and add it as a new master under a node id never used before"
    )]
    IdentityLost {
        /// The log.
        path: PathBuf,
    },
    /// Entries were removed from the log, and no snapshot that holds them can be read.
    #[error(
        "the log begins after entry {purged}, but the newest readable snapshot ends at \
         {snapshot:?}: this master lost part of its state; remove it from the cluster, move its \
         data directory aside, and add it as a new master under a node id never used before"
    )]
    StateLost {
        /// Last entry that was removed from the log.
        purged: u64,
        /// Last entry in the newest readable snapshot.
        snapshot: Option<u64>,
    },
    /// The log is older than what this master confirmed.
    #[error(
        "the log in {path} lacks what node {node} confirmed: {forgotten}. The disk was put back to an older \
         copy, or lost the end of the log, and a master that forgot votes and entries must not take part. If \
         the newer directory still exists, put it back; else remove node {node} from the cluster, move the \
         directory aside, and add a new master under a node id never used before"
    )]
    RolledBack {
        /// The log.
        path: PathBuf,
        /// The node that owns the directory.
        node: regency_types::NodeId,
        /// The data that another master knows to be missing.
        forgotten: RolledBack,
    },
    /// This master requires TLS, and these peers have none.
    #[error(
        "--tls=require, but these peers do not speak TLS: {}; restart all masters with --tls=offer first",
        .0.join(", ")
    )]
    PlainPeers(Vec<String>),
    /// The cluster's feature level is higher than this master supports.
    #[error(transparent)]
    FeatureLevel(#[from] UnsupportedFeatureLevel),
    /// A peer is of a release that this one cannot work with.
    #[error(transparent)]
    OutdatedPeer(#[from] OutdatedMaster),
    /// Threads could not be made.
    #[error("cannot start threads for replication")]
    Threads(#[source] std::io::Error),
    /// The consensus core refused what it found.
    #[error("replication cannot start: {0}")]
    Core(String),
}

/// Converts the error of a part of the data directory: its I/O failure to [`StartError::Io`], others to `$variant`.
macro_rules! from_storage_error {
    ($error:ident, $variant:ident) => {
        impl From<$error> for StartError {
            fn from(error: $error) -> Self {
                match error {
                    $error::Io {
                        action,
                        path,
                        source,
                    } => Self::Io {
                        action,
                        path,
                        cause: source,
                    },
                    other => Self::$variant(other),
                }
            }
        }
    };
}

from_storage_error!(IdentityError, Identity);
from_storage_error!(EngineError, Engine);
from_storage_error!(SnapshotError, Snapshot);
