//! The snapshots and the latest membership in a stopped master's data directory.

use std::io;
use std::path::PathBuf;

use prost::Message as _;
use regency_log_engine::RecordKind;
use regency_rpc::proto::regency::raft::v1 as proto;

use super::data_dir::DataDir;
use super::error::{OfflineError, io_error};
use crate::convert;
use crate::snapshot::{
    SnapshotError, SnapshotMember, SnapshotStore, SnapshotSummary, inspect_snapshot,
};
use crate::types::Membership;

/// The newest membership in a directory. In Raft it is in effect even before it is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownMembers {
    /// Index of the membership entry; `None` if that was purged.
    pub index: Option<u64>,
    /// Whether a change of voters is under way, and old and new ones count.
    pub joint: bool,
    /// All members, ordered by node id.
    pub members: Vec<SnapshotMember>,
}

/// A snapshot in a directory.
#[derive(Debug)]
pub struct StoredSnapshot {
    /// Its file.
    pub path: PathBuf,
    /// The snapshot's summary, or the error from reading it.
    pub facts: Result<SnapshotSummary, SnapshotError>,
}

impl DataDir {
    /// The snapshots in it, the newest first. All of each is read and checked.
    ///
    /// # Errors
    /// When they cannot be listed.
    pub fn snapshots(&self) -> Result<Vec<StoredSnapshot>, OfflineError> {
        let dir = self.dir.join("snapshots");
        if !dir.try_exists().map_err(io_error("look for", &dir))? {
            return Ok(Vec::new());
        }
        let files = SnapshotStore::read_only(&dir).files()?;
        let snapshots = files.into_iter().rev().map(|path| StoredSnapshot {
            facts: inspect_snapshot(&path),
            path,
        });
        Ok(snapshots.collect())
    }

    /// Returns the membership from the log, or else from the newest intact one of these snapshots. `None` for a master
    /// that never received one.
    ///
    /// # Errors
    /// When the copy of the log cannot be read.
    pub fn members(&self, snapshots: &[StoredSnapshot]) -> io::Result<Option<KnownMembers>> {
        if let Some((index, membership)) = self.logged_membership()? {
            return Ok(Some(KnownMembers {
                index: Some(index),
                joint: membership.get_joint_config().len() > 1,
                members: SnapshotMember::all(&membership),
            }));
        }
        let mut intact = snapshots
            .iter()
            .filter_map(|snapshot| snapshot.facts.as_ref().ok());
        Ok(intact.next().map(|summary| KnownMembers {
            index: None,
            joint: summary.joint,
            members: summary.members.clone(),
        }))
    }

    /// The newest membership in the log, and its index.
    pub(crate) fn logged_membership(&self) -> io::Result<Option<(u64, Membership)>> {
        let mut newest = None;
        self.records(|record| {
            if record.kind == RecordKind::Membership {
                let message = proto::Membership::decode(record.payload.clone())?;
                let membership = convert::membership_from_proto(&message);
                newest = Some((record.at.index, membership.map_err(io::Error::other)?));
            }
            Ok::<_, io::Error>(())
        })?;
        Ok(newest)
    }
}
