//! Notification of changes to the Raft core's vote, role, leader or membership.
//!
//! On a follower, openraft's own watch of these fires with every append, because it includes `last_leader_contact`
//! (`RaftServerMetrics` in its `src/metrics/raft_metrics.rs`). One task filters it for all others.

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;

use crate::state::Raft;

/// A subscription to those changes. The values are in `Raft::server_metrics`.
#[derive(Clone)]
pub(crate) struct ServerChanges(watch::Receiver<()>);

impl ServerChanges {
    /// Spawns the filter, which runs until the core stops.
    pub(crate) fn start(raft: &Raft) -> Self {
        let (changes, receiver) = watch::channel(());
        let mut server = raft.server_metrics();
        let mut previous = server.borrow_watched().clone();
        regency_runtime::spawn(async move {
            while server.changed().await.is_ok() {
                let current = server.borrow_watched().clone();
                // Excludes this field from the comparison.
                previous.last_leader_contact = current.last_leader_contact;
                if previous != current {
                    previous = current;
                    changes.send_replace(());
                }
            }
        });
        Self(receiver)
    }

    /// Waits for a change since the last call. Fails once the core has stopped.
    pub(crate) async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        self.0.changed().await
    }
}
