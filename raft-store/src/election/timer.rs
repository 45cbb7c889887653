//! The election timer, which starts a campaign when the leader has been silent for too long.
//!
//! openraft's timer is disabled: its timeouts cannot change, and it counts time in which this master did not run
//! (`handle_tick_election` in openraft's `src/core/raft_core.rs`). This one also waits for a lease plus a random
//! election timeout, but uses the timing in force and counts only while its thread runs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;

use super::evidence::FailureEvidence;
use super::pre_vote::would_win;
use crate::adaptive_timing::AdaptiveTiming;
use crate::leadership::LeaderContact;
use crate::network::PeerNetworks;
use crate::state::Raft;
use crate::types::Vote;

pub(crate) struct ElectionTimer {
    raft: Raft,
    networks: PeerNetworks,
    contact: Arc<LeaderContact>,
    evidence: Arc<FailureEvidence>,
    timing: Arc<AdaptiveTiming>,
    wait: ElectionWait,
}

/// The time since the last sign of a leader or candidate.
#[derive(Debug, Default)]
struct ElectionWait {
    vote: Option<Vote>,
    heard: Option<Instant>,
    silence: Duration,
    /// The silence at the last campaign.
    campaigned_at: Option<Duration>,
    /// Position of the next timeout between the minimum and the maximum, from 0 to 1.
    random: f64,
}

impl ElectionTimer {
    pub(crate) fn new(
        raft: Raft,
        networks: PeerNetworks,
        contact: Arc<LeaderContact>,
        evidence: Arc<FailureEvidence>,
    ) -> Self {
        Self {
            raft,
            timing: Arc::clone(&networks.timing),
            networks,
            contact,
            evidence,
            wait: ElectionWait::default(),
        }
    }

    /// Counts the time that this thread was `awake` since the last tick, and campaigns if that is due. Returns the
    /// time until it will be.
    pub(crate) fn tick(&mut self, awake: Duration) -> Option<Duration> {
        let (vote, state, is_voter, is_alone) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let voters = metrics.membership_config.membership().voter_ids();
            let voters: Vec<u64> = voters.collect();
            // Who is being removed may be needed to commit that.
            let mut committed = metrics.committed_membership_config.membership().voter_ids();
            let is_voter = voters.contains(&metrics.id) || committed.any(|id| id == metrics.id);
            (
                metrics.vote,
                metrics.state,
                is_voter,
                voters == [metrics.id],
            )
        };
        if state == ServerState::Leader {
            self.wait = ElectionWait::default();
            self.evidence.leader_silent_for(Duration::ZERO);
            return None;
        }
        self.count(vote, awake);
        if !is_voter {
            return None;
        }
        if is_alone && state == ServerState::Candidate {
            // It waits for its own vote to be on the disk.
            return None;
        }
        if is_alone || self.wait.silence >= self.due(vote) {
            self.wait.campaigned_at = Some(self.wait.silence);
            self.wait.random = rand::random();
            self.campaign(vote);
        }
        Some(self.due(vote).saturating_sub(self.wait.silence))
    }

    fn count(&mut self, vote: Vote, awake: Duration) {
        let heard = self.contact.last_contact();
        if self.wait.vote != Some(vote) && self.was_replaced_for_silence() {
            self.timing.leader_lost();
        }
        if (self.wait.vote, self.wait.heard) == (Some(vote), heard) {
            self.wait.silence += awake;
        } else {
            let since_heard = self.contact.age().filter(|_| self.wait.vote == Some(vote));
            self.wait = ElectionWait {
                vote: Some(vote),
                heard,
                silence: since_heard.unwrap_or_default().min(awake),
                campaigned_at: None,
                random: rand::random(),
            };
        }
        self.evidence.leader_silent_for(self.wait.silence);
    }

    /// Whether the leader that was waited for fell silent without dying or handing over.
    fn was_replaced_for_silence(&self) -> bool {
        let leader = self.wait.vote.filter(|vote| vote.committed);
        let lost_term = self.contact.loss().map(|loss| loss.term);
        leader.is_some_and(|vote| lost_term != Some(vote.leader_id.term))
            && self.wait.heard.is_some()
            && self.wait.silence >= self.timing.configured().election_min
    }

    /// The silence at which the next campaign begins.
    fn due(&self, vote: Vote) -> Duration {
        let timing = self.timing.in_force();
        let lease = match vote.committed && self.wait.heard.is_some() {
            true => timing.election_max,
            false => Duration::ZERO,
        };
        let spread = (timing.election_max - timing.election_min).mul_f64(self.wait.random);
        self.wait.campaigned_at.unwrap_or(lease) + timing.election_min + spread
    }

    fn campaign(&self, vote: Vote) {
        let (raft, networks) = (self.raft.clone(), self.networks.clone());
        let (contact, heard) = (Arc::clone(&self.contact), self.wait.heard);
        let library = self.timing.configured().ceiling();
        // A restarted leader has no lease: openraft demotes its vote in memory, but reports the stored one.
        let follows =
            vote.committed && vote.leader_id.voted_for != networks.gate.identity().member().node.0;
        let is_leased = follows && contact.lease_age() <= library.election_max;
        // Errors of triggers say that the core stopped.
        regency_runtime::spawn(async move {
            if !is_leased {
                // The library's own pre-vote also learns of higher terms.
                let _ = raft.trigger().elect(true).await;
            } else if would_win(&raft, &networks, vote, None, library.election_min).await
                && contact.last_contact() == heard
                && raft.server_metrics().borrow_watched().vote == vote
            {
                let _ = raft.trigger().elect(false).await;
            }
        });
    }
}
