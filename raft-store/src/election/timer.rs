//! The election timer, which starts a campaign when the leader has been silent for too long.
//!
//! openraft's timer is disabled: its timeouts cannot change, and it counts time in which this master did not run
//! (`handle_tick_election` in openraft's `src/core/raft_core.rs`). This one also waits for a lease plus a random
//! election timeout, but uses the timing in force and counts only while its thread runs. Before that, it probes the
//! leader and starts a fast election, as `silence` decides.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::oneshot;

use super::campaign::{CampaignOutcome, FastCampaign, FollowedLeader};
use super::evidence::FailureEvidence;
use super::pre_vote::would_win;
use super::silence::{Silence, SilenceAction};
use crate::adaptive_timing::{AdaptiveTiming, StretchCause};
use crate::leadership::LeaderContact;
use crate::metrics;
use crate::network::{PeerNetworks, identify};
use crate::state::Raft;
use crate::types::Vote;

/// The time since the previous tick.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tick {
    /// The elapsed time, with at most one heartbeat interval of lateness.
    pub(crate) awake: Duration,
    /// The elapsed time if the tick was punctual, and otherwise zero: messages may be waiting in unread sockets.
    pub(crate) listened: Duration,
}

pub(crate) struct ElectionTimer {
    raft: Raft,
    networks: PeerNetworks,
    contact: Arc<LeaderContact>,
    evidence: Arc<FailureEvidence>,
    timing: Arc<AdaptiveTiming>,
    fast_campaign: Arc<FastCampaign>,
    wait: ElectionWait,
    /// The number of terms in a row that ended before their leader made contact.
    failed_campaigns: u32,
}

/// The time since the last sign of a leader or candidate.
#[derive(Debug, Default)]
struct ElectionWait {
    vote: Option<Vote>,
    heard: Option<Instant>,
    /// Whether the leader of `vote` has made contact.
    is_established: bool,
    silence: Duration,
    /// The part of the silence that counts towards a fast election.
    observed: Silence,
    probe_response: Option<oneshot::Receiver<()>>,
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
        fast_campaign: Arc<FastCampaign>,
    ) -> Self {
        Self {
            raft,
            timing: Arc::clone(&networks.timing),
            networks,
            contact,
            evidence,
            fast_campaign,
            wait: ElectionWait::default(),
            failed_campaigns: 0,
        }
    }

    /// Counts the silence, and probes or campaigns if that is due. Returns the time until the next such step.
    pub(crate) fn tick(&mut self, tick: Tick) -> Option<Duration> {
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
            if self
                .raft
                .data_metrics()
                .borrow_watched()
                .last_quorum_acked
                .is_some()
            {
                self.set_failed_campaigns(0);
            }
            return None;
        }
        self.count(vote, tick);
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
        let until_campaign = self.due(vote).saturating_sub(self.wait.silence);
        Some(
            self.check_silence()
                .into_iter()
                .fold(until_campaign, Duration::min),
        )
    }

    fn count(&mut self, vote: Vote, tick: Tick) {
        let heard = self.contact.last_contact();
        let longest_gap = self.contact.take_longest_gap();
        let mut silent_part = Duration::MAX;
        if self.wait.vote != Some(vote) {
            let is_new_term = self
                .wait
                .vote
                .is_some_and(|old| old.leader_id.term < vote.leader_id.term);
            if is_new_term && !self.wait.is_established && self.wait.heard == heard {
                self.set_failed_campaigns(self.failed_campaigns.saturating_add(1));
            }
            silent_part = Duration::ZERO;
            self.restart_wait(vote, heard);
        } else if self.wait.heard != heard {
            silent_part = self.contact.age().unwrap_or_default();
            if self.wait.is_established {
                let listened =
                    self.wait.observed.duration() + tick.listened.saturating_sub(silent_part);
                // That time ends at the last contact, and one tick can have several.
                let gap = listened.min(longest_gap);
                let delay = gap.saturating_sub(self.timing.in_force().heartbeat);
                self.timing
                    .note_late_heartbeat(delay, StretchCause::LateLeader);
            }
            self.set_failed_campaigns(0);
            self.restart_wait(vote, heard);
            self.wait.is_established = vote.committed;
        }
        self.wait.silence += tick.awake.min(silent_part);
        self.wait.observed.extend(tick.listened.min(silent_part));
        if self
            .wait
            .probe_response
            .take_if(|response| response.try_recv().is_ok())
            .is_some()
        {
            metrics::silent_leader("responded");
            self.wait.observed.note_probe_response();
        }
        self.evidence.leader_silent_for(self.wait.silence);
    }

    fn restart_wait(&mut self, vote: Vote, heard: Option<Instant>) {
        self.wait = ElectionWait {
            vote: Some(vote),
            heard,
            random: rand::random(),
            ..ElectionWait::default()
        };
    }

    fn set_failed_campaigns(&mut self, count: u32) {
        if std::mem::replace(&mut self.failed_campaigns, count) != count {
            self.timing.note_failed_campaigns(count);
        }
    }

    /// Probes or suspects a silent leader. Returns the time until the next of these steps.
    fn check_silence(&mut self) -> Option<Duration> {
        let timeout = self.timing.silence_timeout()?;
        let heard = self.wait.heard?;
        if let Some(action) = self.wait.observed.take_action(timeout)
            && let Some(leader) = self.fast_campaign.followed_leader()
            && self.wait.vote == Some(leader.vote)
        {
            match action {
                SilenceAction::Probe => self.wait.probe_response = Some(self.probe(leader)),
                SilenceAction::Campaign => self.suspect(leader, heard),
            }
        }
        self.wait.observed.remaining(timeout)
    }

    /// Asks the leader for its identity. Its replication thread answers that, in every release, on a connection that
    /// carries no heartbeats.
    fn probe(&self, leader: FollowedLeader) -> oneshot::Receiver<()> {
        let (responded, response) = oneshot::channel();
        let peers = Arc::clone(&self.networks.peers);
        let own = self.networks.gate.identity().member();
        let timeout = self.timing.configured().ceiling().election_max;
        regency_runtime::spawn(async move {
            if identify(&peers, own, &leader.address, timeout)
                .await
                .is_ok()
            {
                // The receiver is gone if the silence has ended.
                let _ = responded.send(());
            }
        });
        response
    }

    fn suspect(&self, leader: FollowedLeader, heard: Instant) {
        let campaign = Arc::clone(&self.fast_campaign);
        regency_runtime::spawn(async move {
            metrics::silent_leader(match campaign.run(&leader, heard).await {
                CampaignOutcome::Elected => "replaced",
                CampaignOutcome::FalseAlarm => "returned",
                CampaignOutcome::Undecided => "undecided",
            });
        });
    }

    /// The silence at which the next ordinary campaign begins.
    fn due(&self, vote: Vote) -> Duration {
        // In every other case, a sync may be what this master is waiting for.
        let is_detection = self.wait.is_established
            && self.wait.campaigned_at.is_none()
            && !self.wait.observed.leader_is_alive();
        let timing = match is_detection {
            true => self.timing.in_force(),
            false => self.timing.for_votes(),
        };
        let lease = match vote.committed && self.wait.heard.is_some() {
            true => timing
                .election_max
                .max(self.timing.silence_timeout().unwrap_or_default()),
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
