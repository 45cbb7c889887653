//! Restore of a saved snapshot into the data directory of a new cluster.
//!
//! The new cluster starts with one member; others join with empty directories, as usual. So its id is generated in one
//! place, and two clusters cannot be started that take each other for the same. The state is the saved one, bit for
//! bit: its cluster id changes through a log entry when the first leader begins its term.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use regency_log_engine as engine;
use regency_log_engine::{EngineError, EngineKind, Position, Vote};
use regency_runtime::IdGenerator;
use regency_state::model::RestoreKind;
use regency_types::{ClusterId, Incarnation};

use crate::config::PeerSpec;
use crate::data_dir::identity::{self, IdentityError, IdentityFile};
use crate::removed_members::RemovedMembers;
use crate::snapshot::{self, SnapshotError, SnapshotStore, SnapshotSummary};
use crate::types::{LogId, Member, MemberInfo, Membership, StoredMembership};

/// The parameters of a restore.
#[derive(Debug, Clone)]
pub struct RestoreRequest {
    /// The saved snapshot.
    pub snapshot: PathBuf,
    /// The directory to make. Must be empty or missing.
    pub data_dir: PathBuf,
    /// The first member of the new cluster, which owns the directory.
    pub member: PeerSpec,
    /// Whether the new cluster waits for `regency snapshot release` before it acts on the snapshot's app versions,
    /// instance counts and drains.
    pub holds: bool,
    /// The log engine.
    pub engine: EngineKind,
    /// Version of this program, recorded in the written files.
    pub version: String,
}

/// The result of a successful restore.
#[derive(Debug, Clone)]
pub struct RestoreOutcome {
    /// Id of the new cluster.
    pub cluster: ClusterId,
    /// Identity of the new directory.
    pub incarnation: Incarnation,
    /// The snapshot, as it was saved.
    pub snapshot: SnapshotSummary,
}

/// The reason that a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The snapshot cannot be used, or the new one not be written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The directory holds something.
    #[error(
        "{dir} is not empty, it holds '{found}'; a snapshot is restored into a new directory only"
    )]
    Used {
        /// The directory.
        dir: PathBuf,
        /// One of the things in it.
        found: String,
    },
    /// The snapshot holds nothing.
    #[error("snapshot {0} holds no entry; there is nothing to restore")]
    Empty(PathBuf),
    /// The restored state differs from the saved one.
    #[error("the state in {dir} has digest {found:032x}, saved was {saved:032x}; check the disk")]
    Differs {
        /// The directory.
        dir: PathBuf,
        /// The digest that was read back.
        found: u128,
        /// The expected digest.
        saved: u128,
    },
    /// The new member makes no sense.
    #[error("the new member is impossible: {0}")]
    Member(String),
    /// The directory cannot be made.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be made.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The disk or file system failed.
    #[error("cannot write {path}")]
    Io {
        /// The path that could not be written.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

/// Makes a data directory for a new cluster from a saved snapshot, which is verified first. Blocks
/// on the disk. Interrupted, it leaves a directory that no master starts with.
///
/// # Errors
/// When the snapshot is not whole, the directory is used, or the disk fails.
pub fn restore_snapshot(
    request: &RestoreRequest,
    id_generator: &dyn IdGenerator,
) -> Result<RestoreOutcome, RestoreError> {
    let (summary, mut meta, state) = snapshot::load_verified(&request.snapshot)?;
    let last = meta
        .last_log_id
        .ok_or_else(|| RestoreError::Empty(request.snapshot.clone()))?;
    let dir = &request.data_dir;
    std::fs::create_dir_all(dir).map_err(io_error(dir))?;
    check_unused(dir)?;
    crate::data_dir::permissions::restrict(dir);

    let member = Member {
        node: request.member.id,
        incarnation: id_generator.incarnation(),
    };
    let cluster = id_generator.cluster_id();
    // The parents are the clusters whose state the new one may continue. There are two if the snapshot comes from a
    // cluster that was itself restored and never had a leader: its state still has the id from before that restore.
    let mut parents = BTreeSet::from([summary.cluster]);
    if let Some(state_cluster) = state.cluster() {
        parents.insert(state_cluster);
    }
    let mut identity = IdentityFile {
        cluster: Some(cluster),
        parents: parents.into_iter().collect(),
        unfinished: Some("snapshot restore".to_owned()),
        ..IdentityFile::new(member, request.engine)
    };
    let _lock = identity::create_and_lock(dir)?;
    identity::write(dir, &identity)?;

    create_empty_log(request, last)?;

    // Write the snapshot with this master as the only member, and read it back to verify it.
    let membership = sole_membership(request, member)?;
    meta.last_membership = StoredMembership::new(Some(last), membership);
    let store = SnapshotStore::open(&dir.join("snapshots"), &request.version)?;
    let written = store.write_with_parents(
        cluster,
        &identity.parents,
        &meta,
        // The old cluster's node ids may be reused: its masters are rejected by their cluster id.
        &RemovedMembers::default(),
        &state,
    )?;
    let found = regency_stored::state_digest(&snapshot::load(&written, Some(cluster))?.state);
    if found != summary.state_digest {
        return Err(RestoreError::Differs {
            dir: dir.clone(),
            found,
            saved: summary.state_digest,
        });
    }
    let kind = if request.holds {
        RestoreKind::Restore
    } else {
        RestoreKind::RestoreWithoutHold
    };
    crate::data_dir::restore_kind::write(dir, cluster, kind)?;
    // From this write on, a master may start in the directory.
    identity.unfinished = None;
    identity::write(dir, &identity)?;
    Ok(RestoreOutcome {
        cluster,
        incarnation: member.incarnation,
        snapshot: summary,
    })
}

/// Creates an empty log that continues after `last`, the snapshot's last entry.
fn create_empty_log(request: &RestoreRequest, last: LogId) -> Result<(), RestoreError> {
    let log = request.data_dir.join("log");
    let (mut engine, _) = engine::open(request.engine, &log)?;
    // Raft's current term is stored in the vote, and must not be below that of the last entry.
    let vote = Vote::new(last.leader_id.term, request.member.id.0);
    engine.save_vote(&vote).map_err(io_error(&log))?;
    engine.sync().map_err(io_error(&log))?;
    engine
        .purge_upto(Position {
            term: last.leader_id.term,
            index: last.index,
        })
        .map_err(io_error(&log))?;
    // Completes the engine's deferred work; `tidy` returns whether more is left.
    while engine.tidy().map_err(io_error(&log))? {}
    Ok(())
}

/// Returns the membership that consists of `member` alone.
fn sole_membership(request: &RestoreRequest, member: Member) -> Result<Membership, RestoreError> {
    let info = MemberInfo {
        incarnation: member.incarnation,
        hostname: host_of(&request.member.http),
        raft: request.member.raft.clone(),
        http: request.member.http.clone(),
        agent: request.member.agent.clone(),
        promote: false,
    };
    Membership::new(
        vec![BTreeSet::from([member.node.0])],
        BTreeMap::from([(member.node.0, info)]),
    )
    .map_err(|error| RestoreError::Member(error.to_string()))
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_path_buf();
    move |source| RestoreError::Io { path, source }
}

/// The host in `host:port`.
fn host_of(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']']).to_owned()
}

fn check_unused(dir: &Path) -> Result<(), RestoreError> {
    for entry in std::fs::read_dir(dir).map_err(io_error(dir))? {
        let name = entry.map_err(io_error(dir))?.file_name();
        // The root of a new file system contains this.
        if name != "lost+found" {
            return Err(RestoreError::Used {
                dir: dir.to_path_buf(),
                found: name.to_string_lossy().into_owned(),
            });
        }
    }
    Ok(())
}
