//! Detection of a dead leader by its broken connections, without waiting for the election timeout.
//!
//! When a leader's process dies, its connections break immediately and new ones are refused. That is evidence, not
//! proof, so it decides nothing: a follower that sees both briefly waives only its *own* lease to the leader, and
//! starts a pre-vote. A majority must have waived the lease for the same reason, each based on its own connections, and
//! votes and logs decide as always. A frozen or partitioned leader is detected by `timer`.
//!
//! After a false alarm, fast elections are locked out for a time that grows with each one. An alarm was false if the
//! leader makes contact again, or if it was replaced and its process turns out to be alive.
//!
//! A follower's *lease* is its promise to vote for nobody else for a time after it heard from the leader. The *core* is
//! openraft's main task.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_runtime::Backoff;
use regency_telemetry::ClusterEvent;
use regency_types::NodeId;

use super::campaign::{CampaignOutcome, FastCampaign, FollowedLeader};
use super::evidence::FailureEvidence;
use super::lockout::Lockout;
use crate::adaptive_timing::AdaptiveTiming;
use crate::metrics;
use crate::network::{PeerNetworks, WatchOutcome, identify, watch_connection};
use crate::server_changes::ServerChanges;
use crate::state::Raft;
use crate::types::Member;

/// Waits between attempts to connect: a process that dies may close its port after its
/// connections.
const PROBE_DELAYS_MS: [u64; 6] = [0, 1, 3, 6, 12, 24];
/// Delays before a broken or refused watch connection is opened again.
const RECONNECT_DELAY_FIRST: Duration = Duration::from_millis(10);
const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(500);
/// For how long, and how often, a replaced leader is probed.
const REPLACED_PROBE_PERIOD: Duration = Duration::from_secs(3);
const REPLACED_PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// The task that watches a connection to the leader and campaigns when it breaks.
pub(crate) struct ConnectionWatch {
    pub(crate) raft: Raft,
    pub(crate) server_changes: ServerChanges,
    pub(crate) own: Member,
    pub(crate) networks: PeerNetworks,
    pub(crate) evidence: Arc<FailureEvidence>,
    pub(crate) campaign: Arc<FastCampaign>,
    pub(crate) timing: Arc<AdaptiveTiming>,
}

type SharedLockout = Arc<Mutex<Lockout>>;

impl ConnectionWatch {
    /// Runs until the core stops.
    pub(crate) async fn run(self) {
        let mut server_changes = self.server_changes.clone();
        let mut retry = Backoff::new(RECONNECT_DELAY_FIRST, RECONNECT_DELAY_MAX);
        let mut watched_vote = None;
        let lockout = SharedLockout::default();
        loop {
            let Some(leader) = self.campaign.followed_leader() else {
                if server_changes.changed().await.is_err() {
                    return;
                }
                continue;
            };
            if watched_vote != Some(leader.vote) {
                watched_vote = Some(leader.vote);
                retry.reset();
            }
            let on_open = || {
                retry.reset();
                self.evidence.set_connection_watched(true);
            };
            let watch = watch_connection(&self.networks, leader.node, &leader.info, on_open);
            let outcome = tokio::select! {
                outcome = watch => Some(outcome),
                is_core_running = self.wait_for_leader_change(&leader) => {
                    if !is_core_running {
                        return;
                    }
                    None
                }
            };
            self.evidence.set_connection_watched(false);
            let Some(outcome) = outcome else {
                continue;
            };
            // Only a broken connection is evidence. If it never opened, or the leader closed it cleanly, the election
            // timer decides.
            if let WatchOutcome::Broken { process } = outcome {
                self.handle_broken_connection(&leader, process, &lockout)
                    .await;
            }
            retry.wait().await;
        }
    }

    /// Waits until this master no longer follows this leader; `false` when the core stopped.
    async fn wait_for_leader_change(&self, leader: &FollowedLeader) -> bool {
        let mut server_changes = self.server_changes.clone();
        loop {
            {
                let receiver = self.raft.server_metrics();
                let server = receiver.borrow_watched();
                let still_follows =
                    server.vote == leader.vote && server.state == ServerState::Follower;
                if !still_follows {
                    return true;
                }
            }
            if server_changes.changed().await.is_err() {
                return false;
            }
        }
    }

    /// Starts a fast election if the leader also refuses new connections. `process` is the id of the leader's process,
    /// if it sent one before the connection broke.
    async fn handle_broken_connection(
        &self,
        leader: &FollowedLeader,
        process: Option<u128>,
        lockout: &SharedLockout,
    ) {
        // This time lies in the future: messages that arrive within one heartbeat interval may have been sent before
        // the leader died, so only later ones show that it is alive.
        let silent_since = Instant::now() + self.timing.in_force().heartbeat;
        if is_locked(lockout) {
            metrics::fast_election("locked");
            return;
        }
        if !self.leader_refuses_connections(leader, silent_since).await {
            return;
        }
        ClusterEvent::LeaderGone {
            leader: leader.node.0,
        }
        .log();
        self.evidence.note_connection_loss(leader.vote);
        match self.campaign.run(leader, silent_since).await {
            CampaignOutcome::Elected => {
                metrics::fast_election("elected");
                self.probe_replaced_leader(leader, process, lockout);
            }
            CampaignOutcome::Undecided => metrics::fast_election("undecided"),
            CampaignOutcome::FalseAlarm => note_false_alarm(lockout, leader.node),
        }
    }

    /// Probes the replaced leader in the background. If the same process responds, the election was a false alarm.
    fn probe_replaced_leader(
        &self,
        leader: &FollowedLeader,
        process: Option<u128>,
        lockout: &SharedLockout,
    ) {
        let Some(process) = process else { return };
        let peers = Arc::clone(&self.networks.peers);
        let own = self.own;
        let lockout = Arc::clone(lockout);
        let node = leader.node;
        let address = leader.address.clone();
        regency_runtime::spawn(async move {
            let deadline = Instant::now() + REPLACED_PROBE_PERIOD;
            while Instant::now() < deadline {
                if let Ok(response) =
                    identify(&peers, own, &address, REPLACED_PROBE_INTERVAL * 4).await
                {
                    if response.process == process.to_be_bytes().as_slice() {
                        note_false_alarm(&lockout, node);
                    }
                    return;
                }
                tokio::time::sleep(REPLACED_PROBE_INTERVAL).await;
            }
        });
    }

    /// Whether the leader refuses connections and has not been heard from since `silent_since`.
    async fn leader_refuses_connections(
        &self,
        leader: &FollowedLeader,
        silent_since: Instant,
    ) -> bool {
        for wait_ms in PROBE_DELAYS_MS {
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
            if self.evidence.has_contact_since(silent_since) {
                return false;
            }
            if is_connection_refused(&leader.address, self.timing.in_force().probe_timeout()).await
            {
                return true;
            }
        }
        false
    }
}

fn is_locked(lockout: &Mutex<Lockout>) -> bool {
    let lockout = lockout.lock().unwrap_or_else(PoisonError::into_inner);
    lockout.is_locked(Instant::now())
}

fn note_false_alarm(lockout: &Mutex<Lockout>, leader: NodeId) {
    let duration = {
        let mut lockout = lockout.lock().unwrap_or_else(PoisonError::into_inner);
        lockout.note_false_alarm(Instant::now())
    };
    metrics::fast_election("false_alarm");
    tracing::warn!(
        leader = %leader,
        locked_s = duration.as_secs(),
        "false alarm: leader refused connections but is alive; fast election disabled for a while"
    );
}

/// Whether a new connection to `address` is refused immediately by the host itself.
async fn is_connection_refused(address: &str, timeout: Duration) -> bool {
    match tokio::time::timeout(timeout, regency_rpc::probe_port(address)).await {
        Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionRefused,
        Ok(Ok(())) | Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use regency_testkit::loopback::unique_address;
    use regency_testkit::wait::PATIENCE;

    use super::*;

    #[tokio::test]
    async fn only_a_refused_connection_is_refused() {
        let listener = tokio::net::TcpListener::bind((unique_address(), 0))
            .await
            .expect("loopback");
        let address = listener.local_addr().expect("bound").to_string();
        assert!(!is_connection_refused(&address, PATIENCE).await);
        drop(listener);
        assert!(is_connection_refused(&address, PATIENCE).await);
    }
}
