//! Recovery from permanent quorum loss: one surviving master becomes the only member of a new cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use prost::Message as _;
use regency_log_engine as engine;
use regency_log_engine::{EngineKind, Position, Record, RecordKind, Vote};
use regency_runtime::IdGenerator;
use regency_state::model::RestoreKind;
use regency_types::{ClusterId, Incarnation, NodeId};

use super::error::{RecoverError, io_error};
use super::replace::Replacement;
use crate::convert;
use crate::data_dir::identity::{self, IdentityFile};
use crate::data_dir::{log_dir, restore_kind};
use crate::offline::{DataDir, copy_all};
use crate::snapshot::{LoadedSnapshot, SnapshotMember, SnapshotStore};
use crate::types::Membership;

/// The effect that a recovery would have on a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryPlan {
    /// The surviving master.
    pub node: NodeId,
    /// The identity of its data directory.
    pub incarnation: Incarnation,
    /// The cluster that ends.
    pub cluster: ClusterId,
    /// Term and index of the last entry in the log. The recovery commits all entries up to it.
    pub last: Option<(u64, u64)>,
    /// Term and index of the last entry recorded as committed.
    pub committed: Option<(u64, u64)>,
    /// Index of the last entry in the newest snapshot.
    pub snapshot: Option<u64>,
    /// Whether the master had a vote.
    pub voter: bool,
    /// Members that are left out.
    pub drops: Vec<SnapshotMember>,
}

/// A data directory that is checked and ready for recovery. No master can use it while this exists.
#[derive(Debug)]
pub struct Recovery {
    dir: PathBuf,
    data: DataDir,
    plan: RecoveryPlan,
    /// The new membership, with this master as its only member.
    new_membership: Membership,
    newest_snapshot: Option<LoadedSnapshot>,
}

/// The result of a completed recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryOutcome {
    /// The new cluster, of one member.
    pub cluster: ClusterId,
    /// Path at which the directory's previous content is kept.
    pub kept: PathBuf,
}

impl Recovery {
    /// Inspects a directory without changing it. Blocks on the disk.
    ///
    /// # Errors
    /// When the directory cannot be read, or its master cannot continue alone.
    pub fn plan(dir: &Path) -> Result<Self, RecoverError> {
        let data = DataDir::open(dir)?;
        let summary = data.summary().clone();
        let cluster = summary
            .cluster
            .ok_or_else(|| RecoverError::NoCluster(dir.to_path_buf()))?;
        let snapshots = dir.join("snapshots");
        let newest_snapshot = SnapshotStore::read_only(&snapshots).load_newest(Some(cluster))?;
        let newest_snapshot = newest_snapshot.map(|(loaded, _)| loaded);
        let snapshot = newest_snapshot
            .as_ref()
            .and_then(|loaded| loaded.meta.last_log_id)
            .map(|at| at.index);
        // Entries that were purged from the log survive only in a snapshot that reaches at least as far.
        if let Some((_, purged)) = summary.purged
            && snapshot.is_none_or(|snapshot| snapshot < purged)
        {
            return Err(RecoverError::StateLost { purged, snapshot });
        }
        let membership = membership(dir, &data, newest_snapshot.as_ref())?;
        let own_info = membership
            .get_node(&summary.node.0)
            .filter(|own| own.incarnation == summary.incarnation)
            .cloned()
            .ok_or(RecoverError::NotMember { node: summary.node })?;
        let mut drops = SnapshotMember::all(&membership);
        let voter = drops
            .iter()
            .any(|member| member.node == summary.node && member.voter);
        drops.retain(|member| member.node != summary.node);
        if drops.is_empty() && voter {
            return Err(RecoverError::Alone { node: summary.node });
        }
        let new_membership = Membership::new(
            vec![BTreeSet::from([summary.node.0])],
            BTreeMap::from([(summary.node.0, own_info)]),
        )
        .map_err(|error| invalid_data(dir, &error))?;
        Ok(Self {
            dir: dir.to_path_buf(),
            plan: RecoveryPlan {
                node: summary.node,
                incarnation: summary.incarnation,
                cluster,
                // For a log without entries, the purge marker shows where they would begin.
                last: summary.last.or(summary.purged),
                committed: summary.committed,
                snapshot,
                voter,
                drops,
            },
            data,
            new_membership,
            newest_snapshot,
        })
    }

    /// Returns what the recovery would do.
    #[must_use]
    pub fn recovery_plan(&self) -> &RecoveryPlan {
        &self.plan
    }

    /// Makes this master the only member of a new cluster, with all it has. Interrupted, it leaves a
    /// directory that no master starts with, until [`finish`] is called.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn run(
        self,
        id_generator: &dyn IdGenerator,
        version: &str,
    ) -> Result<RecoveryOutcome, RecoverError> {
        let cluster = id_generator.cluster_id();
        let identity = self.data.identity();
        let mut parents = identity.parents.clone();
        parents.push(self.plan.cluster);
        parents.dedup();
        // The new log and snapshot are built beside the old ones, and take their place at `commit`.
        let replacement = Replacement::begin(&self.dir, &format!("recovery-{cluster}"))?;
        let log = replacement.staged_path("log");
        // The log may be in the middle of a conversion to another storage engine.
        let old_log =
            log_dir::finish_conversion(&self.dir, identity.engine).map_err(io_error(&self.dir))?;
        copy_all(&old_log, &log)?;
        self.append_new_membership(&log)?;
        if let Some(newest_snapshot) = &self.newest_snapshot {
            let store = SnapshotStore::open(&replacement.staged_path("snapshots"), version)?;
            store.write_with_parents(
                cluster,
                &parents,
                &newest_snapshot.meta,
                &newest_snapshot.removed_members,
                &newest_snapshot.state,
            )?;
        }
        let next = IdentityFile {
            cluster: Some(cluster),
            parents,
            ..identity.clone()
        };
        restore_kind::write(&self.dir, cluster, RestoreKind::Recover)?;
        let kept = replacement.commit(identity, &next)?;
        Ok(RecoveryOutcome { cluster, kept })
    }

    /// Appends a membership entry, in a new term, with this master as the only member.
    fn append_new_membership(&self, log: &Path) -> Result<(), RecoverError> {
        let (mut engine, recovered) = engine::open(self.engine_kind(), log)?;
        let last_term = recovered.last.map_or(0, |last| last.term);
        let vote_term = recovered.vote.as_ref().map_or(0, |vote| vote.term);
        let term = vote_term.max(last_term) + 1;
        let entry = Record {
            kind: RecordKind::Membership,
            at: Position {
                term,
                index: recovered.last.map_or(0, |last| last.index + 1),
            },
            payload: convert::membership_to_proto(&self.new_membership)
                .encode_to_vec()
                .into(),
        };
        engine
            .save_vote(&Vote::new(term, self.plan.node.0))
            .and_then(|()| engine.append(&[entry]))
            .and_then(|()| engine.sync())
            .map_err(io_error(log))
    }

    fn engine_kind(&self) -> EngineKind {
        self.data.summary().engine
    }
}

/// Finishes a recovery that was interrupted after the directory had begun to change. `None` when
/// there is none.
///
/// # Errors
/// When the directory is in use or the disk fails.
pub fn finish(dir: &Path) -> Result<Option<RecoveryOutcome>, RecoverError> {
    let _lock = identity::lock_existing(dir)?;
    let Some(identity) = identity::read(dir)? else {
        return Ok(None);
    };
    let Some(replacement) = Replacement::interrupted(dir, &identity) else {
        return Ok(None);
    };
    let (next, kept) = replacement.finish()?;
    Ok(next
        .cluster
        .map(|cluster| RecoveryOutcome { cluster, kept }))
}

/// Returns the newest membership in the directory, whether committed or not.
fn membership(
    dir: &Path,
    data: &DataDir,
    newest_snapshot: Option<&LoadedSnapshot>,
) -> Result<Membership, RecoverError> {
    let logged = data
        .logged_membership()
        .map_err(io_error(&dir.join("log")))?;
    let snapshot =
        || newest_snapshot.map(|loaded| loaded.meta.last_membership.membership().clone());
    logged
        .map(|(_, membership)| membership)
        .or_else(snapshot)
        .ok_or_else(|| RecoverError::NoCluster(dir.to_path_buf()))
}

fn invalid_data(dir: &Path, error: &dyn std::fmt::Display) -> RecoverError {
    io_error(dir)(io::Error::new(
        io::ErrorKind::InvalidData,
        error.to_string(),
    ))
}
