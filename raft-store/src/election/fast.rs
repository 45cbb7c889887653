//! Fast elections: detection of a dead leader by its broken connections, without waiting for the election timeout.
//!
//! When a leader's process dies, its connections break immediately and new ones are refused. That is evidence, not
//! proof, so it decides nothing: a follower that sees both briefly waives only its *own* lease to the leader, and
//! starts a pre-vote. A majority must have waived the lease for the same reason, each based on its own connections, and
//! votes and logs decide as always. A frozen or partitioned leader is still detected only by the timeout.
//!
//! After a false alarm, fast elections are locked out for a time that grows with each one. An alarm was false if the
//! leader makes contact again, or if it was replaced and its process turns out to be alive.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_runtime::Backoff;
use regency_telemetry::ClusterEvent;
use regency_types::NodeId;

use super::evidence::FailureEvidence;
use super::lockout::Lockout;
use super::pre_vote::would_win;
use crate::adaptive_timing::AdaptiveTiming;
use crate::metrics;
use crate::network::{PeerNetworks, WatchOutcome, identify, watch_connection};
use crate::server_changes::ServerChanges;
use crate::state::Raft;
use crate::types::{Member, MemberInfo, Vote};

/// Waits between attempts to connect: a process that dies may close its port after its
/// connections.
const PROBES_MS: [u64; 6] = [0, 1, 3, 6, 12, 24];
/// Delays before a broken or refused watch connection is opened again.
const RECONNECT_DELAY_FIRST: Duration = Duration::from_millis(10);
const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(500);
/// For how long, and how often, a replaced leader is probed.
const REPLACED_PROBE_PERIOD: Duration = Duration::from_secs(3);
const REPLACED_PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// The task that watches a connection to the leader and campaigns when it breaks.
pub(crate) struct FastElection {
    pub(crate) raft: Raft,
    pub(crate) server_changes: ServerChanges,
    pub(crate) own: Member,
    pub(crate) networks: PeerNetworks,
    pub(crate) evidence: Arc<FailureEvidence>,
    pub(crate) timing: Arc<AdaptiveTiming>,
}

/// The leader that this master follows.
#[derive(Clone)]
struct FollowedLeader {
    vote: Vote,
    node: NodeId,
    info: MemberInfo,
    address: String,
    /// Number of voters with a lower node id that campaign before this one.
    rank: u32,
}

/// The result of a fast campaign.
enum CampaignOutcome {
    /// Another term has a leader.
    Elected,
    /// Contact with the leader resumed.
    FalseAlarm,
    /// Neither, in time.
    Undecided,
}

type Shared<T> = Arc<Mutex<T>>;

impl FastElection {
    /// Runs until the core stops.
    pub(crate) async fn run(self) {
        let mut server = self.server_changes.clone();
        let mut retry = Backoff::new(RECONNECT_DELAY_FIRST, RECONNECT_DELAY_MAX);
        let mut attended = None;
        let lock = Shared::<Lockout>::default();
        loop {
            let Some(following) = self.following() else {
                if server.changed().await.is_err() {
                    return;
                }
                continue;
            };
            if attended != Some(following.vote) {
                attended = Some(following.vote);
                retry.reset();
            }
            let opened = || {
                retry.reset();
                self.evidence.set_connection_watched(true);
            };
            let attending =
                watch_connection(&self.networks, following.node, &following.info, opened);
            let attendance = tokio::select! {
                attendance = attending => Some(attendance),
                over = self.wait_for_leader_change(&following) => if over { None } else { return },
            };
            self.evidence.set_connection_watched(false);
            let Some(attendance) = attendance else {
                continue;
            };
            // One that refuses from the beginning was never lost, and one that ends the stream in
            // order lives and does not want us: that is for others to sort out.
            if let WatchOutcome::Broken { process } = attendance {
                self.handle_broken_connection(&following, process, &lock)
                    .await;
            }
            retry.wait().await;
        }
    }

    /// Waits until this master no longer follows this leader; `false` when the core stopped.
    async fn wait_for_leader_change(&self, following: &FollowedLeader) -> bool {
        let mut server = self.server_changes.clone();
        loop {
            {
                let server = self.raft.server_metrics();
                let server = server.borrow_watched();
                let same = server.vote == following.vote && server.state == ServerState::Follower;
                if !same {
                    return true;
                }
            }
            if server.changed().await.is_err() {
                return false;
            }
        }
    }

    async fn handle_broken_connection(
        &self,
        following: &FollowedLeader,
        process: Option<u128>,
        lock: &Shared<Lockout>,
    ) {
        let seen = Instant::now();
        if is_locked(lock) {
            metrics::fast_election("locked");
            return;
        }
        if !self.refuses(following, seen).await {
            return;
        }
        ClusterEvent::LeaderGone {
            leader: following.node.0,
        }
        .log();
        self.evidence.hold(following.vote, seen);
        let end = self.campaign(following, seen).await;
        self.evidence.withdraw();
        match end {
            CampaignOutcome::Elected => {
                metrics::fast_election("elected");
                self.probe_replaced_leader(following, process, lock);
            }
            CampaignOutcome::Undecided => metrics::fast_election("undecided"),
            CampaignOutcome::FalseAlarm => false_alarm(lock, following.node),
        }
    }

    /// A leader that was replaced and lives was deposed for nothing.
    fn probe_replaced_leader(
        &self,
        following: &FollowedLeader,
        process: Option<u128>,
        lock: &Shared<Lockout>,
    ) {
        let Some(process) = process else { return };
        let peers = Arc::clone(&self.networks.peers);
        let (own, lock) = (self.own, Arc::clone(lock));
        let (node, address) = (following.node, following.address.clone());
        regency_runtime::spawn(async move {
            let deadline = Instant::now() + REPLACED_PROBE_PERIOD;
            while Instant::now() < deadline {
                if let Ok(answer) =
                    identify(&peers, own, &address, REPLACED_PROBE_INTERVAL * 4).await
                {
                    if answer.process == process.to_be_bytes().as_slice() {
                        false_alarm(&lock, node);
                    }
                    return;
                }
                tokio::time::sleep(REPLACED_PROBE_INTERVAL).await;
            }
        });
    }

    /// The leader, when this master is a voter that follows one.
    fn following(&self) -> Option<FollowedLeader> {
        let own = self.own.node.0;
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let membership = server.membership_config.membership();
        let leader = server.current_leader.filter(|leader| *leader != own)?;
        if server.state != ServerState::Follower || !server.vote.committed {
            return None;
        }
        let info = membership.get_node(&leader)?;
        let before = |voter: &u64| *voter < own && *voter != leader;
        Some(FollowedLeader {
            vote: server.vote,
            node: NodeId(leader),
            address: self.networks.peers.raft_address(NodeId(leader), info),
            info: info.clone(),
            rank: u32::try_from(membership.voter_ids().filter(before).count()).ok()?,
        })
    }

    /// Whether the leader refuses connections and has not been heard from since `seen`.
    async fn refuses(&self, following: &FollowedLeader, seen: Instant) -> bool {
        for wait_ms in PROBES_MS {
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
            if self.evidence.has_contact_since(seen) {
                return false;
            }
            if refused(&following.address, self.timing.in_force().probe_timeout()).await {
                return true;
            }
        }
        false
    }

    /// Campaigns until a leader is elected, the old leader is heard from, or the time is up. Survivors take turns.
    async fn campaign(&self, following: &FollowedLeader, seen: Instant) -> CampaignOutcome {
        // Overload makes this more patient, and never slower.
        let (timing, in_force) = (self.timing.configured(), self.timing.in_force());
        let deadline = seen + in_force.campaign_timeout();
        let turn = timing.stagger() * following.rank;
        let mut campaigned = Instant::now();
        let mut wait = turn;
        while Instant::now() < deadline {
            tokio::time::sleep(wait).await;
            wait = timing.campaign_retry();
            let (vote, leads) = {
                let server = self.raft.server_metrics();
                let server = server.borrow_watched();
                (server.vote, server.vote.committed)
            };
            if vote != following.vote && leads {
                return CampaignOutcome::Elected;
            }
            if vote != following.vote {
                // An election began. If it ended without a leader, the next one is open to all.
                let patience = in_force.stagger() * 2 + turn;
                if campaigned.elapsed() > patience {
                    campaigned = Instant::now();
                    let _ = self.raft.trigger().elect(true).await;
                }
                continue;
            }
            campaigned = Instant::now();
            if self.evidence.has_contact_since(seen) {
                return CampaignOutcome::FalseAlarm;
            }
            // Give a candidate that was promised this vote the time to use it.
            if !self.evidence.granted_within(in_force.stagger())
                && self.would_win(following).await
                && self.raft.trigger().elect(false).await.is_err()
            {
                return CampaignOutcome::Undecided;
            }
        }
        CampaignOutcome::Undecided
    }

    /// Whether the other voters, besides the lost leader, would elect this master.
    async fn would_win(&self, following: &FollowedLeader) -> bool {
        let patience = self.timing.in_force().probe_timeout();
        let (vote, leader) = (following.vote, Some(following.node));
        would_win(&self.raft, &self.networks, vote, leader, patience).await
    }
}

fn is_locked(lock: &Mutex<Lockout>) -> bool {
    let lock = lock.lock().unwrap_or_else(PoisonError::into_inner);
    lock.is_locked(Instant::now())
}

fn false_alarm(lock: &Mutex<Lockout>, leader: NodeId) {
    let lasts = {
        let mut lock = lock.lock().unwrap_or_else(PoisonError::into_inner);
        lock.false_alarm(Instant::now())
    };
    metrics::fast_election("false_alarm");
    tracing::warn!(
        leader = %leader,
        locked_s = lasts.as_secs(),
        "false alarm: leader refused connections but is alive; fast election disabled for a while"
    );
}

/// Whether a new connection to `address` is refused immediately by the host itself.
async fn refused(address: &str, patience: Duration) -> bool {
    match tokio::time::timeout(patience, regency_rpc::probe_port(address)).await {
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
        assert!(!refused(&address, PATIENCE).await);
        drop(listener);
        assert!(refused(&address, PATIENCE).await);
    }
}
