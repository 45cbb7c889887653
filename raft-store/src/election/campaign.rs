//! The fast election: followers that suspect their leader campaign in the order of their ids, with no random timeout.
//!
//! Each attempt starts with a pre-vote, which only masters with evidence of their own grant.
//!
//! A *pre-vote* asks whether the voters would elect this master, and starts no term. *Evidence* is a master's own
//! observation that the leader has failed (`evidence`). The *stagger* is the delay between the first attempts of two
//! followers. A *vote* is a term and a node; it is *committed* once that node is known to lead the term.

use std::sync::Arc;
use std::time::Instant;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_types::NodeId;
use tokio::sync::Mutex;

use super::evidence::FailureEvidence;
use super::pre_vote::{PreVoteOutcome, run_pre_vote};
use crate::network::PeerNetworks;
use crate::state::Raft;
use crate::types::{MemberInfo, Vote};

/// The leader that this master follows.
#[derive(Clone)]
pub(super) struct FollowedLeader {
    pub(super) vote: Vote,
    pub(super) node: NodeId,
    pub(super) info: MemberInfo,
    pub(super) address: String,
    /// Number of voters that campaign before this one: those with a lower node id, or all if this one has given way.
    rank: u32,
}

/// The result of a fast campaign.
pub(super) enum CampaignOutcome {
    /// Another term has a leader.
    Elected,
    /// Contact with the leader resumed.
    FalseAlarm,
    /// Neither happened before the deadline.
    Undecided,
}

/// This master's part in fast elections.
pub(crate) struct FastCampaign {
    raft: Raft,
    networks: PeerNetworks,
    evidence: Arc<FailureEvidence>,
    /// Allows one campaign at a time: both the leader's silence and its broken connections can start one.
    running: Mutex<()>,
}

impl FastCampaign {
    pub(crate) fn new(raft: Raft, networks: PeerNetworks, evidence: Arc<FailureEvidence>) -> Self {
        Self {
            raft,
            networks,
            evidence,
            running: Mutex::new(()),
        }
    }

    /// The leader, when this master is a voter that follows one.
    pub(super) fn followed_leader(&self) -> Option<FollowedLeader> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let own = server.id;
        let membership = server.membership_config.membership();
        let leader = server.current_leader.filter(|leader| *leader != own)?;
        if server.state != ServerState::Follower || !server.vote.committed {
            return None;
        }
        let info = membership.get_node(&leader)?;
        let goes_last = self.networks.peers.contact_gate.has_given_way();
        let campaigns_earlier = |voter: &u64| (*voter < own || goes_last) && *voter != leader;
        Some(FollowedLeader {
            vote: server.vote,
            node: NodeId(leader),
            address: self.networks.peers.raft_address(NodeId(leader), info),
            info: info.clone(),
            rank: u32::try_from(membership.voter_ids().filter(campaigns_earlier).count()).ok()?,
        })
    }

    /// Campaigns until a leader is elected, the old leader makes contact later than `silent_since`, or the time is up.
    pub(super) async fn run(
        &self,
        leader: &FollowedLeader,
        silent_since: Instant,
    ) -> CampaignOutcome {
        let _running = self.running.lock().await;
        // Voters must sync their votes to disk. `for_log_syncs` returns the timing that is lengthened for slow disks.
        let deadline = Instant::now() + self.networks.timing.for_log_syncs().campaign_timeout();
        self.evidence
            .begin_suspicion(leader.vote, silent_since, deadline);
        let outcome = self.take_turns(leader, silent_since, deadline).await;
        self.evidence.end_suspicion();
        outcome
    }

    /// Waits for the voters with lower ids to try first, then repeats this master's attempts until there is an outcome.
    ///
    /// Until an election has begun, an attempt is a pre-vote, followed by an election if it is won. Once any master
    /// has begun an election, this one waits for the winner, and starts another election only if that takes too long.
    /// Triggering an election fails only if the Raft core has stopped, which ends the campaign.
    async fn take_turns(
        &self,
        leader: &FollowedLeader,
        silent_since: Instant,
        deadline: Instant,
    ) -> CampaignOutcome {
        let configured = self.networks.timing.configured();
        let rank_delay = configured.stagger() * leader.rank;
        let mut last_attempt = Instant::now();
        let mut pause = rank_delay;
        while Instant::now() < deadline {
            tokio::time::sleep(pause).await;
            pause = configured.campaign_retry();
            // The time that one candidate gets to win. It is longer on slow disks, as each voter must sync its vote.
            let candidate_time = self.networks.timing.for_log_syncs().stagger();
            let vote = self.vote();
            let has_election_begun = vote != leader.vote;
            if has_election_begun && vote.committed {
                return CampaignOutcome::Elected;
            }
            if has_election_begun {
                // It has no winner yet, and the votes may be split. If it takes too long, openraft starts another, with
                // its own pre-vote. `rank_delay` keeps the followers from doing so at the same time.
                let is_election_overdue = last_attempt.elapsed() > candidate_time * 2 + rank_delay;
                if is_election_overdue {
                    last_attempt = Instant::now();
                    let with_pre_vote = true;
                    if self.raft.trigger().elect(with_pre_vote).await.is_err() {
                        break;
                    }
                }
                continue;
            }
            // No election has begun yet.
            if self.evidence.has_contact_since(silent_since) {
                return CampaignOutcome::FalseAlarm;
            }
            let is_other_candidate_ahead =
                self.evidence.has_granted_pre_vote_within(candidate_time);
            let may_elect =
                !is_other_candidate_ahead && self.passes_pre_vote(leader, silent_since).await;
            last_attempt = Instant::now();
            if !may_elect {
                continue;
            }
            // The pre-vote was just won, so openraft need not repeat it.
            let with_pre_vote = false;
            if self.raft.trigger().elect(with_pre_vote).await.is_err() {
                break;
            }
        }
        CampaignOutcome::Undecided
    }

    /// Whether this master wins a pre-vote during which no election begins and the leader stays silent.
    async fn passes_pre_vote(&self, leader: &FollowedLeader, silent_since: Instant) -> bool {
        self.would_win(leader).await
            && self.vote() == leader.vote
            && !self.evidence.has_contact_since(silent_since)
    }

    fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Whether the other voters, besides the lost leader, would elect this master.
    async fn would_win(&self, leader: &FollowedLeader) -> bool {
        let timeout = self.networks.timing.for_log_syncs().probe_timeout();
        let outcome = run_pre_vote(
            &self.raft,
            &self.networks,
            leader.vote,
            Some(leader.node),
            timeout,
        );
        // A later term is now most likely that of a candidate whose request is on its way.
        outcome.await == PreVoteOutcome::Won
    }
}
