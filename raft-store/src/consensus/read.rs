//! Linearizable reads: a barrier that waits until a commit index confirmed by a quorum is applied.

use openraft::async_runtime::watch::WatchReceiver as _;

use super::handle::Consensus;
use crate::network::read_index;
use crate::state::WaitError;

/// The reason that a read barrier failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader answered with the support of a majority in time.
    #[error("no leader confirmed the read")]
    NoLeader,
    /// The leader's entries did not arrive here in time.
    #[error("this master is behind")]
    Behind(#[source] WaitError),
    /// This master stopped taking part because of a failure.
    #[error("this master halted: {0}")]
    Halted(String),
}

impl Consensus {
    /// Waits until this master has applied everything that was committed anywhere before the call, and returns that
    /// index. Works on every master: the leader confirms its leadership with a majority, and a follower asks the leader
    /// to do so.
    ///
    /// # Errors
    /// When no leader can confirm, or this master is too far behind.
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        let inner = &*self.inner;
        let deadline = tokio::time::Instant::now() + inner.limits.read_timeout;
        let mut leadership = self.leadership();
        let index = loop {
            if inner.halted.borrow().is_some() {
                return Err(ReadError::Halted(self.halt_reason()));
            }
            let known_term = leadership.borrow().term_with_leader();
            let newer_leader = async {
                leadership
                    .wait_for(|current| current.term_with_leader() > known_term)
                    .await
                    .is_ok()
            };
            // A frozen leader never answers, so the attempt starts over as soon as a successor is known.
            tokio::select! {
                biased;
                attempt = self.confirm_or_pause(deadline) => {
                    if let Some(index) = attempt? {
                        break index;
                    }
                }
                true = newer_leader => {}
            }
        };
        let left = deadline.saturating_duration_since(tokio::time::Instant::now());
        inner
            .states
            .wait_for(index, left)
            .await
            .map_err(ReadError::Behind)?;
        Ok(index)
    }

    /// Tries once to get a confirmed index. After a failure it pauses and returns `Ok(None)`, or an error if no time is
    /// left for another attempt.
    async fn confirm_or_pause(
        &self,
        deadline: tokio::time::Instant,
    ) -> Result<Option<u64>, ReadError> {
        if let Some(index) = self.confirmed_index(deadline).await {
            return Ok(Some(index));
        }
        if tokio::time::Instant::now() + self.timing().heartbeat >= deadline {
            return Err(ReadError::NoLeader);
        }
        tokio::time::sleep(self.timing().heartbeat).await;
        Ok(None)
    }

    /// Asks the leader, which may be this master, for a commit index that it has confirmed with a majority.
    async fn confirmed_index(&self, deadline: tokio::time::Instant) -> Option<u64> {
        let inner = &*self.inner;
        let own = inner.identity.member().node.0;
        let (leader, info) = {
            let server = inner.raft.server_metrics();
            let server = server.borrow_watched();
            let leader = server.current_leader?;
            let membership = server.membership_config.membership();
            (leader, membership.get_node(&leader).cloned()?)
        };
        let left = deadline.saturating_duration_since(tokio::time::Instant::now());
        if leader == own {
            let confirmation = inner.read_index.confirm_with_quorum();
            return tokio::time::timeout(left, confirmation).await.ok()?;
        }
        let timeout = self.timing_in_force().read_confirm_timeout().min(left);
        match read_index(&inner.networks, leader, &info, timeout).await {
            Ok(index) => index,
            Err(error) => {
                tracing::debug!(
                    leader,
                    error = error.to_string(),
                    "leader did not confirm read"
                );
                None
            }
        }
    }
}
