//! The snapshot builder for openraft, which writes the applied state to a file.

use std::io;
use std::sync::Arc;

use openraft::RaftSnapshotBuilder;
use regency_state::State;

use crate::data_dir::identity::Identity;
use crate::priority;
use crate::removed_members::RemovedMembers;
use crate::snapshot::{OutgoingSnapshots, SnapshotFile, SnapshotStore};
use crate::types::{SnapshotMeta, TypeConfig};

pub(super) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// Writes a snapshot of the state at the time of its creation, off the apply path.
pub(crate) struct SnapshotWriter {
    pub(super) state: State,
    pub(super) meta: SnapshotMeta,
    pub(super) removed_members: RemovedMembers,
    pub(super) store: SnapshotStore,
    pub(super) identity: Arc<Identity>,
    pub(super) outgoing: Arc<OutgoingSnapshots>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotWriter {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let Some(cluster) = self.identity.cluster() else {
            return Err(io::Error::other("a snapshot before there is a cluster"));
        };
        let meta = self.meta.clone();
        let store = self.store.clone();
        // The state is moved, not cloned, so that the low-priority thread also frees it. That is slow: after the write,
        // it shares little of its memory with the live state.
        let state = std::mem::take(&mut self.state);
        let removed_members = self.removed_members.clone();
        let parents = self.identity.parents();
        let snapshot = {
            let meta = meta.clone();
            priority::run_at_low_priority("raft-snapshot", move || {
                store.retry_during_shortage("write a snapshot", || {
                    store.write_with_parents(cluster, &parents, &meta, &removed_members, &state)
                })
            })
            .await??
        };
        // A newer snapshot may have been installed in the meantime.
        self.outgoing.set_newest_unless_outdated(&meta, &snapshot);
        Ok(Snapshot { meta, snapshot })
    }
}
