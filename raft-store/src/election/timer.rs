//! The election timer, with which a master campaigns for leadership when the leader has been silent for too long.
//!
//! A *contact* is a message from the leader, and *silence* is the time without one. The *lease* is the time after a
//! contact in which this master votes for no other master. A *vote* is a term and a node; it is *committed* once that
//! node is known to lead. The timing *in force* is the configured timing, which is stretched after late heartbeats, at
//! most to its *ceiling*.
//!
//! The timer starts two kinds of election, and counts the silence separately for each.
//!
//! An *ordinary election* begins after the lease plus a random election timeout. With election timeouts of 150 to 300
//! ms the lease is 300 ms, so the first campaign begins after 450 to 600 ms of silence, and each further one 150 to 300
//! ms later.
//!
//! A *fast election* begins earlier, at the *silence timeout*, if the leader has also failed to answer a probe. The
//! module `silence` decides when the probe and the fast election are due.
//!
//! This timer replaces that of openraft, whose timeouts cannot change, and which also counts time in which this master
//! did not run (`handle_tick_election` in openraft's `src/core/raft_core.rs`).

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::mpsc;

use super::campaign::{CampaignOutcome, FastCampaign, FollowedLeader};
use super::evidence::FailureEvidence;
use super::failed_transfer::TransferWait;
use super::leader_probe::{ProbeEvent, spawn_probe};
use super::pre_vote::{PreVoteOutcome, run_pre_vote};
use super::silence::{Silence, SilenceAction, probe_timeout};
use crate::adaptive_timing::{AdaptiveTiming, StretchCause};
use crate::leadership::LeaderContact;
use crate::metrics;
use crate::network::PeerNetworks;
use crate::state::Raft;
use crate::types::Vote;

/// The time since the previous tick.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TickDurations {
    /// The elapsed time, with at most one heartbeat interval of lateness.
    pub(crate) awake: Duration,
    /// The elapsed time if the tick was punctual, and otherwise zero: messages may be waiting in unread sockets.
    pub(crate) listened: Duration,
}

impl TickDurations {
    const ZERO: Self = Self {
        awake: Duration::ZERO,
        listened: Duration::ZERO,
    };

    fn at_most(self, limit: Duration) -> Self {
        Self {
            awake: self.awake.min(limit),
            listened: self.listened.min(limit),
        }
    }
}

/// This master's vote and role, as the Raft core reports them.
struct VoterStatus {
    vote: Vote,
    state: ServerState,
    is_voter: bool,
    is_sole_voter: bool,
}

/// Counts the leader's silence tick by tick, and starts probes and campaigns.
pub(crate) struct ElectionTimer {
    raft: Raft,
    networks: PeerNetworks,
    contact: Arc<LeaderContact>,
    evidence: Arc<FailureEvidence>,
    timing: Arc<AdaptiveTiming>,
    fast_campaign: Arc<FastCampaign>,
    wait: ElectionWait,
    transfer_wait: TransferWait,
    /// The number of terms in a row that ended before their leader made contact.
    failed_campaigns: u32,
}

/// The time since the last sign of a leader or candidate.
#[derive(Debug, Default)]
struct ElectionWait {
    /// This master's vote when the wait began.
    vote: Option<Vote>,
    last_contact: Option<Instant>,
    /// Whether the leader of `vote` has made contact.
    leader_made_contact: bool,
    /// The silence that counts towards an ordinary campaign: the sum of the ticks' `awake` times.
    awake_silence: Duration,
    /// The silence that counts towards a fast election: the sum of the ticks' `listened` times.
    listened_silence: Silence,
    probe_events: Option<mpsc::UnboundedReceiver<ProbeEvent>>,
    /// The value of `awake_silence` when the last ordinary campaign began.
    campaigned_at: Option<Duration>,
    /// Position of the next timeout between the minimum and the maximum, from 0 to 1.
    jitter: f64,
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
            transfer_wait: TransferWait::default(),
            failed_campaigns: 0,
        }
    }

    /// Counts the silence, and probes or campaigns if that is due. Returns the time until the next such step.
    pub(crate) fn tick(&mut self, tick: TickDurations) -> Option<Duration> {
        let VoterStatus {
            vote,
            state,
            is_voter,
            is_sole_voter,
        } = self.voter_status();
        if state == ServerState::Leader {
            self.reset_while_leading();
            self.transfer_wait
                .tick(&self.raft, &self.networks, vote, tick.awake);
            return None;
        }
        self.update_wait(vote, tick);
        if !is_voter {
            return None;
        }
        if is_sole_voter && state == ServerState::Candidate {
            // A sole voter is only waiting for its own vote to be synced.
            return None;
        }
        if is_sole_voter || self.wait.awake_silence >= self.silence_at_next_campaign(vote) {
            self.wait.campaigned_at = Some(self.wait.awake_silence);
            self.wait.jitter = rand::random();
            self.spawn_ordinary_election(vote);
        }
        let until_campaign = self
            .silence_at_next_campaign(vote)
            .saturating_sub(self.wait.awake_silence);
        match self.probe_or_start_fast_election() {
            Some(until_fast_step) => Some(until_campaign.min(until_fast_step)),
            None => Some(until_campaign),
        }
    }

    fn reset_while_leading(&mut self) {
        self.wait = ElectionWait::default();
        self.evidence.set_leader_silence(Duration::ZERO);
        let last_quorum_ack = self.raft.data_metrics().borrow_watched().last_quorum_acked;
        if last_quorum_ack.is_some() {
            self.set_failed_campaigns(0);
        }
    }

    fn voter_status(&self) -> VoterStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids();
        let voters: Vec<u64> = voters.collect();
        // A voter whose removal is not committed yet may be needed to commit it.
        let mut committed_voters = metrics.committed_membership_config.membership().voter_ids();
        let is_voter = voters.contains(&metrics.id) || committed_voters.any(|id| id == metrics.id);
        VoterStatus {
            vote: metrics.vote,
            state: metrics.state,
            is_voter,
            is_sole_voter: voters == [metrics.id],
        }
    }

    /// Adds this tick to both counts of silence. A new vote or a contact first restarts the wait. Failed campaigns and
    /// late heartbeats are noticed at such a restart, and are reported so that the timing can stretch.
    fn update_wait(&mut self, vote: Vote, tick: TickDurations) {
        let last_contact = self.contact.last_contact();
        let longest_gap = self.contact.take_longest_gap();
        let new_silence = if self.wait.vote != Some(vote) {
            // The vote changed at an unknown moment of this tick, so none of the tick counts as silence.
            self.restart_after_new_vote(vote, last_contact);
            TickDurations::ZERO
        } else if self.wait.last_contact != last_contact {
            // The leader made contact during this tick, so only the time since that contact counts.
            let since_contact = self.contact.time_since_last().unwrap_or_default();
            if self.wait.leader_made_contact {
                let listened_before_contact = tick.listened.saturating_sub(since_contact);
                self.note_heartbeat_delay(listened_before_contact, longest_gap);
            }
            self.restart_after_contact(vote, last_contact);
            tick.at_most(since_contact)
        } else {
            tick
        };
        self.wait.awake_silence += new_silence.awake;
        self.wait.listened_silence.extend(new_silence.listened);
        self.poll_probe();
        self.evidence.set_leader_silence(self.wait.awake_silence);
    }

    fn restart_after_new_vote(&mut self, vote: Vote, last_contact: Option<Instant>) {
        if self.term_ended_without_contact(vote, last_contact) {
            self.set_failed_campaigns(self.failed_campaigns.saturating_add(1));
        }
        self.restart_wait(vote, last_contact);
    }

    fn restart_after_contact(&mut self, vote: Vote, last_contact: Option<Instant>) {
        self.set_failed_campaigns(0);
        self.restart_wait(vote, last_contact);
        self.wait.leader_made_contact = vote.committed;
    }

    fn term_ended_without_contact(&self, new_vote: Vote, last_contact: Option<Instant>) -> bool {
        let is_new_term = self
            .wait
            .vote
            .is_some_and(|old| old.leader_id.term < new_vote.leader_id.term);
        let had_contact = self.wait.leader_made_contact || self.wait.last_contact != last_contact;
        is_new_term && !had_contact
    }

    /// Reports how late the contact was that ended the silence, so that the timing can stretch for a slow leader.
    fn note_heartbeat_delay(&self, listened_before_contact: Duration, longest_gap: Duration) {
        let listened = self.wait.listened_silence.duration() + listened_before_contact;
        // A tick can span several contacts, so `listened` may be longer than any real gap between two of them.
        let gap = listened.min(longest_gap);
        let delay = gap.saturating_sub(self.timing.in_force().heartbeat);
        self.timing
            .note_late_heartbeat(delay, StretchCause::LateLeader);
    }

    /// Records what the probe has found since the last tick.
    fn poll_probe(&mut self) {
        let Some(events) = &mut self.wait.probe_events else {
            return;
        };
        while let Ok(event) = events.try_recv() {
            match event {
                ProbeEvent::LinkReturned => self.wait.listened_silence.note_link_returned(),
                ProbeEvent::Responded => {
                    metrics::silent_leader("responded");
                    self.wait.listened_silence.note_probe_response();
                }
            }
        }
    }

    fn restart_wait(&mut self, vote: Vote, last_contact: Option<Instant>) {
        self.wait = ElectionWait {
            vote: Some(vote),
            last_contact,
            jitter: rand::random(),
            ..ElectionWait::default()
        };
    }

    fn set_failed_campaigns(&mut self, count: u32) {
        if self.failed_campaigns != count {
            self.failed_campaigns = count;
            self.timing.note_failed_campaigns(count);
        }
    }

    /// Probes a silent leader, and starts a fast election if it does not respond. Returns the time until the next of
    /// these two steps.
    fn probe_or_start_fast_election(&mut self) -> Option<Duration> {
        let timeout = self.timing.silence_timeout()?;
        let last_contact = self.wait.last_contact?;
        let due_action = self.wait.listened_silence.take_action(timeout);
        if let Some(action) = due_action
            && let Some(leader) = self.fast_campaign.followed_leader()
            && self.wait.vote == Some(leader.vote)
        {
            match action {
                SilenceAction::Probe => {
                    let events =
                        spawn_probe(&self.networks, leader.address, probe_timeout(timeout));
                    self.wait.probe_events = Some(events);
                }
                SilenceAction::Campaign => self.spawn_fast_election(leader, last_contact),
            }
        }
        self.wait.listened_silence.remaining(timeout)
    }

    /// Starts a fast election against `leader` in the background.
    fn spawn_fast_election(&self, leader: FollowedLeader, last_contact: Instant) {
        let campaign = Arc::clone(&self.fast_campaign);
        regency_runtime::spawn(async move {
            metrics::silent_leader(match campaign.run(&leader, last_contact).await {
                CampaignOutcome::Elected => "replaced",
                CampaignOutcome::FalseAlarm => "returned",
                CampaignOutcome::Undecided => "undecided",
            });
        });
    }

    /// The silence at which the next ordinary campaign begins.
    fn silence_at_next_campaign(&self, vote: Vote) -> Duration {
        // Heartbeats need no disk, so a leader that has stopped sending them gets the short timing. A master that waits
        // for votes, for a new leader, or for one that has answered the probe may be waiting for a sync of the log.
        let suspects_leader = self.wait.leader_made_contact
            && self.wait.campaigned_at.is_none()
            && !self.wait.listened_silence.leader_is_alive();
        let timing = if suspects_leader {
            self.timing.in_force()
        } else {
            self.timing.for_log_syncs()
        };
        let has_lease = vote.committed && self.wait.last_contact.is_some();
        let first_timeout_start = if has_lease {
            // The lease lasts for `election_max`. The silence timeout grows with the number of agents and can be
            // longer. It is then waited for too; otherwise the ordinary election could precede the fast one.
            let silence_at_fast_election = self.timing.silence_timeout().unwrap_or_default();
            timing.election_max.max(silence_at_fast_election)
        } else {
            Duration::ZERO
        };
        let spread = (timing.election_max - timing.election_min).mul_f64(self.wait.jitter);
        let head_start_of_others = if self.networks.peers.contact_gate.has_given_way() {
            timing.election_max
        } else {
            Duration::ZERO
        };
        let first_timeout_start = first_timeout_start + head_start_of_others;
        let timeout_start = self.wait.campaigned_at.unwrap_or(first_timeout_start);
        timeout_start + timing.election_min + spread
    }

    /// Starts an ordinary election with a pre-vote, which asks the voters without raising the term.
    ///
    /// openraft starts no pre-vote during its own lease, so `run_pre_vote` then asks the voters instead.
    fn spawn_ordinary_election(&self, vote: Vote) {
        let raft = self.raft.clone();
        let networks = self.networks.clone();
        let contact = Arc::clone(&self.contact);
        let last_contact = self.wait.last_contact;
        let pre_vote_timeout = self.timing.configured().ceiling().election_min;
        let has_openraft_lease = self.has_openraft_lease(vote);
        // Unlike a fast election, an ordinary election includes the silent leader in its pre-vote.
        let excluded_voter = None;
        // A trigger fails only if the core has stopped.
        regency_runtime::spawn(async move {
            if !has_openraft_lease {
                // The library's own pre-vote also learns of higher terms.
                let with_pre_vote = true;
                let _ = raft.trigger().elect(with_pre_vote).await;
                return;
            }
            let outcome = run_pre_vote(&raft, &networks, vote, excluded_voter, pre_vote_timeout);
            if outcome.await == PreVoteOutcome::Lost {
                return;
            }
            let is_pre_vote_current = contact.last_contact() == last_contact
                && raft.server_metrics().borrow_watched().vote == vote;
            if is_pre_vote_current {
                let with_pre_vote = false;
                let _ = raft.trigger().elect(with_pre_vote).await;
            }
        });
    }

    /// openraft's lease is fixed at the ceiling of the timing, so it can outlast the lease of this timer.
    fn has_openraft_lease(&self, vote: Vote) -> bool {
        let lease = self.timing.configured().ceiling().election_max;
        let own = self.networks.gate.identity().member().node;
        // A leader that has restarted still reports the committed vote for itself, but openraft keeps no lease for it.
        let follows_other_master = vote.committed && vote.leader_id.voted_for != own.0;
        follows_other_master && self.contact.lease_age() <= lease
    }
}
