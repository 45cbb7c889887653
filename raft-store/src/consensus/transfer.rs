//! Leadership transfer and graceful shutdown.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_types::NodeId;

use super::handle::Consensus;
use crate::leader::transfer_target;
use crate::network::identify;

/// Maximum time that a shutdown waits for calls in progress.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time that a halted master waits for its log. After a failed write, sled 0.34 may never wake a thread that
/// waits for a flush (`exit_reservation` in `pagecache/logger.rs`).
const HALTED_LOG_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between two queries whether the new leader is serving.
const SUCCESSOR_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The reason that a leadership transfer failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This master does not lead.
    #[error("this master does not lead")]
    NotLeader,
    /// The target has no vote in this cluster.
    #[error("node {0} is no voter of this cluster")]
    NotAVoter(NodeId),
    /// No other master began to serve as leader in time. The target may still do so.
    #[error(
        "node {0} did not take over in time; it may still do so, or another master is elected, and \
         until then nothing is written: look at 'regency members list'"
    )]
    Timeout(NodeId),
    /// This master stopped taking part because of a failure.
    #[error("this master halted: {0}")]
    Halted(String),
}

impl Consensus {
    /// Transfers leadership to `to` and waits until another master leads and serves.
    ///
    /// # Errors
    /// When this master does not lead or `to` cannot or did not take over.
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), TransferError> {
        let timeout = self.vote_timing().hand_over_timeout();
        self.transfer_within(to, timeout).await
    }

    /// Transfers leadership to the most up-to-date follower. Does nothing unless this master serves as leader and a
    /// follower can take over.
    ///
    /// # Errors
    /// When that follower did not take over.
    pub async fn resign(&self) -> Result<(), TransferError> {
        let inner = &*self.inner;
        let serves_as_leader = inner.session.borrow().is_some();
        if !serves_as_leader {
            return Ok(());
        }
        let Some(target) = transfer_target(
            &inner.raft,
            &inner.peers,
            &inner.peer_statuses,
            &inner.timing,
        ) else {
            return Ok(());
        };
        let timeout = self.vote_timing().shutdown_transfer_timeout();
        self.transfer_within(target, timeout).await
    }

    async fn transfer_within(&self, to: NodeId, timeout: Duration) -> Result<(), TransferError> {
        let inner = &*self.inner;
        let own = self.node();
        let is_voter = {
            let server = inner.raft.server_metrics();
            let server = server.borrow_watched();
            if server.current_leader != Some(own.0) {
                return Err(TransferError::NotLeader);
            }
            let mut voters = server.membership_config.membership().voter_ids();
            voters.any(|voter| voter == to.0)
        };
        if !is_voter {
            return Err(TransferError::NotAVoter(to));
        }
        if to == own {
            return Ok(());
        }
        let halted = |_| TransferError::Halted(self.halt_reason());
        let vote = inner.raft.server_metrics().borrow_watched().vote;
        let because_of_disk = false;
        inner.peers.note_transfer(vote, because_of_disk);
        inner
            .raft
            .trigger()
            .transfer_leader(to.0)
            .await
            .map_err(halted)?;
        match tokio::time::timeout(timeout, self.wait_for_successor()).await {
            Ok(Some(leader)) => {
                tracing::info!(leader = leader.0, "leadership transferred");
                Ok(())
            }
            Ok(None) => Err(TransferError::Halted(self.halt_reason())),
            Err(_) => Err(TransferError::Timeout(to)),
        }
    }

    /// Waits until another master leads and serves, and returns its id. Hearing from the election winner is not enough:
    /// it rejects clients until the first entry of its term is committed and applied, so it is asked directly. `None`
    /// if this master stopped.
    async fn wait_for_successor(&self) -> Option<NodeId> {
        let inner = &*self.inner;
        let own = self.member();
        let mut leadership = inner.leadership.clone();
        loop {
            let leader = {
                let other_leader =
                    leadership.wait_for(|current| current.leader_other_than(own.node).is_some());
                other_leader.await.ok()?.leader_other_than(own.node)?
            };
            if self.reports_serving(leader).await {
                return Some(leader);
            }
            tokio::time::sleep(SUCCESSOR_POLL_INTERVAL).await;
        }
    }

    /// Whether a member reports that it leads and serves.
    async fn reports_serving(&self, node: NodeId) -> bool {
        let inner = &*self.inner;
        let address = {
            let server = inner.raft.server_metrics();
            let server = server.borrow_watched();
            let info = server.membership_config.membership().get_node(&node.0);
            info.map(|info| inner.peers.raft_address(node, info))
        };
        let Some(address) = address else {
            return false;
        };
        let timeout = self.vote_timing().election_min;
        let response = identify(&inner.peers, self.member(), &address, timeout).await;
        response.is_ok_and(|response| response.serves())
    }

    /// Shuts down gracefully: transfers leadership to the most up-to-date follower, stops replication and closes the
    /// log. Other clones of this handle are unusable afterwards. Safe to call more than once.
    pub async fn shutdown(&self) {
        let inner = &*self.inner;
        if let Err(error) = self.resign().await {
            tracing::warn!(%error, "leaving without leadership transfer");
        }
        drop(inner.take_watchdog());
        if let Err(error) = inner.raft.shutdown().await {
            tracing::warn!(%error, "Raft core failed during shutdown");
        }
        inner.disk_monitor.close();
        inner.stop_server.send_replace(true);
        let runtime = inner
            .runtime
            .lock()
            .unwrap_or_else(|e| e.into_inner())
            .take();
        let writer = Arc::clone(&inner.writer);
        let is_halted = inner.halted.borrow().is_some();
        let closed = tokio::task::spawn_blocking(move || {
            if let Some(runtime) = runtime {
                runtime.shutdown_timeout(CLOSE_TIMEOUT);
            }
            if is_halted && !writer.ends_within(HALTED_LOG_TIMEOUT) {
                return tracing::error!("timed out closing the Raft log");
            }
            writer.join();
        });
        if let Err(error) = closed.await {
            tracing::warn!(%error, "replication did not shut down cleanly");
        }
    }
}
