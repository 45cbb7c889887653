//! Measurement of a leader change by the new leader: its predecessor, the cause, and the duration of each stage.
//!
//! The data comes from timestamped samples of openraft's state on this master.
//!
//! There are three stages: *detection* lasts from the last contact with the old leader to the start of the campaign,
//! *election* until this master has won, and *first commit* until its first entry is committed.

use std::time::{Duration, Instant};

use regency_state::model::{LeaderChangeReason, LeaderChangeStages, MasterName};
use regency_types::{DurationMs, NodeId, Term};

use crate::health::UnfitReason;
use crate::leadership::LeaderLoss;

/// The leader change that made this master the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Takeover {
    /// The previous leader, as far as this master knows.
    pub from: Option<MasterName>,
    /// The reason why the previous leadership ended.
    pub reason: LeaderChangeReason,
    /// The stages until the first commit.
    pub stages: LeaderChangeStages,
}

/// One sample of this master's election state.
#[derive(Debug, Clone, Copy)]
pub(super) struct ElectionObservation {
    pub(super) now: Instant,
    pub(super) term: u64,
    pub(super) leader: Option<NodeId>,
    pub(super) campaigning: bool,
    /// This master won `term`.
    pub(super) elected: bool,
    /// Time of the last contact with another master as leader since this process started.
    pub(super) last_contact: Option<Instant>,
    /// Other observed or reported evidence of a leader's loss.
    pub(super) loss: Option<LeaderLoss>,
}

/// The start of a campaign, and what was known at that time.
#[derive(Debug, Clone, Copy)]
struct CampaignStart {
    at: Instant,
    last_contact: Option<Instant>,
    reason: LeaderChangeReason,
}

/// An election that this master won.
#[derive(Debug, Clone, Copy)]
struct WonElection {
    term: u64,
    at: Instant,
    /// `None` if the campaign began and ended between two observations.
    campaign: Option<CampaignStart>,
    former: Option<PreviousLeader>,
    reason: LeaderChangeReason,
}

/// An earlier leader and its term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PreviousLeader {
    pub(super) term: Term,
    pub(super) node: NodeId,
}

/// Tracks leader changes from a series of observations.
#[derive(Debug)]
pub(super) struct TakeoverObserver {
    own: NodeId,
    /// The time for which a leader's messages may still arrive after its connections broke.
    in_flight_max: Duration,
    /// The shortest silence of a leader after which its followers may vote for another.
    silence_min: Duration,
    last_leader: Option<PreviousLeader>,
    campaign: Option<CampaignStart>,
    election: Option<WonElection>,
    /// The reason why this master does not serve although it leads.
    unfit_reason: Option<UnfitReason>,
}

impl TakeoverObserver {
    pub(super) fn new(own: NodeId, in_flight_max: Duration, silence_min: Duration) -> Self {
        Self {
            own,
            in_flight_max,
            silence_min,
            last_leader: None,
            campaign: None,
            election: None,
            unfit_reason: None,
        }
    }

    /// Records the current observation.
    pub(super) fn observe(&mut self, observation: &ElectionObservation) {
        if observation.elected {
            let is_new_election = self
                .election
                .is_none_or(|election| election.term != observation.term);
            if is_new_election {
                self.record_won_election(observation);
            }
            self.last_leader = Some(PreviousLeader {
                term: Term(observation.term),
                node: self.own,
            });
        } else if observation.campaigning {
            if self.campaign.is_none() {
                self.campaign = Some(CampaignStart {
                    at: observation.now,
                    last_contact: observation.last_contact,
                    reason: self.reason(observation),
                });
            }
        } else if let Some(node) = observation.leader.filter(|leader| *leader != self.own) {
            self.last_leader = Some(PreviousLeader {
                term: Term(observation.term),
                node,
            });
            self.campaign = None;
        }
    }

    fn record_won_election(&mut self, observation: &ElectionObservation) {
        let campaign = self.campaign.take();
        self.election = Some(WonElection {
            term: observation.term,
            at: observation.now,
            campaign,
            former: self.last_leader,
            reason: campaign.map_or_else(|| self.reason(observation), |campaign| campaign.reason),
        });
        self.unfit_reason = None;
    }

    /// Records why this master does not serve although it leads; `None` if it may serve.
    pub(super) fn note_fitness(&mut self, unfit_reason: Option<UnfitReason>) {
        self.unfit_reason = unfit_reason;
    }

    /// Returns why the previous leader was lost.
    fn reason(&self, observation: &ElectionObservation) -> LeaderChangeReason {
        use LeaderChangeReason as Reason;
        let was_last_leader = self
            .last_leader
            .is_some_and(|last_leader| last_leader.node == self.own);
        // This master succeeds itself, so the reason is whatever stopped it from serving.
        if was_last_leader {
            return match self.unfit_reason {
                Some(UnfitReason::DiskStalled) => Reason::Disk,
                Some(UnfitReason::CoreStalled) => Reason::Overload,
                Some(UnfitReason::QuorumLost) => Reason::QuorumLost,
                None => Reason::Unknown,
            };
        }
        let Some(last_contact) = observation.last_contact else {
            return Reason::ClusterStarted;
        };
        let concerns_last_leader = |loss: &LeaderLoss| {
            self.last_leader
                .is_some_and(|last_leader| last_leader.term.0 == loss.term)
        };
        // A loss counts only if nothing came from the leader afterwards, except messages already in flight.
        if let Some(loss) = observation.loss
            && concerns_last_leader(&loss)
            && last_contact <= loss.at + self.in_flight_max
        {
            return loss.reason;
        }
        if observation.now.saturating_duration_since(last_contact) >= self.silence_min {
            Reason::Silent
        } else {
            Reason::Unknown
        }
    }

    /// Returns the leader before this master's election, as far as this master observed.
    pub(super) fn previous_leader(&self) -> Option<PreviousLeader> {
        self.election?.former
    }

    /// Describes this master's takeover, once its first entry is committed.
    pub(super) fn takeover(&self, from: Option<MasterName>, now: Instant) -> Option<Takeover> {
        let election = self.election?;
        let between = |from: Instant, to: Instant| Some(ms(to.saturating_duration_since(from)));
        let campaign = election.campaign.as_ref();
        // A re-elected leader has no last contact with its predecessor: it was the leader itself.
        let replaces_other_master = election
            .former
            .is_some_and(|former| former.node != self.own);
        let detection = if replaces_other_master
            && let Some(campaign) = campaign
            && let Some(last_contact) = campaign.last_contact
        {
            between(last_contact, campaign.at)
        } else {
            None
        };
        Some(Takeover {
            from,
            reason: election.reason,
            stages: LeaderChangeStages {
                detection,
                election: campaign.and_then(|campaign| between(campaign.at, election.at)),
                first_commit: between(election.at, now),
                ..LeaderChangeStages::default()
            },
        })
    }
}

/// Rounds to the nearest millisecond.
fn ms(duration: Duration) -> DurationMs {
    let rounded = duration.saturating_add(Duration::from_micros(500));
    DurationMs(u64::try_from(rounded.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: NodeId = NodeId(2);
    const OTHER: NodeId = NodeId(1);

    struct Fixture {
        observer: TakeoverObserver,
        began: Instant,
        look: ElectionObservation,
    }

    impl Fixture {
        fn new() -> Self {
            let now = Instant::now();
            let in_flight_max = Duration::from_millis(50);
            let silence_min = Duration::from_millis(150);
            Self {
                observer: TakeoverObserver::new(OWN, in_flight_max, silence_min),
                began: now,
                look: ElectionObservation {
                    now,
                    term: 0,
                    leader: None,
                    campaigning: false,
                    elected: false,
                    last_contact: None,
                    loss: None,
                },
            }
        }

        fn at(&self, ms: u64) -> Instant {
            self.began + Duration::from_millis(ms)
        }

        /// Simulates following the other master and hearing from it.
        fn follow(&mut self, ms: u64, term: u64) {
            let now = self.at(ms);
            let last_contact = Some(self.at(ms));
            let leader = Some(OTHER);
            (self.look.now, self.look.last_contact, self.look.term) = (now, last_contact, term);
            (self.look.leader, self.look.elected) = (leader, false);
            self.observer.observe(&self.look);
        }

        fn campaign(&mut self, ms: u64) {
            self.look.term += 1;
            (self.look.leader, self.look.elected) = (None, false);
            (self.look.campaigning, self.look.now) = (true, self.at(ms));
            self.observer.observe(&self.look);
        }

        fn win(&mut self, ms: u64) {
            (self.look.campaigning, self.look.elected) = (false, true);
            (self.look.leader, self.look.now) = (Some(OWN), self.at(ms));
            self.observer.observe(&self.look);
        }

        fn takeover(&self, ms: u64) -> Takeover {
            let takeover = self.observer.takeover(None, self.at(ms));
            takeover.expect("it was elected")
        }

        fn stages(&self, ms: u64) -> [Option<u64>; 3] {
            let stages = self.takeover(ms).stages;
            [stages.detection, stages.election, stages.first_commit].map(|stage| Some(stage?.0))
        }
    }

    fn loss(term: u64, reason: LeaderChangeReason, at: Instant) -> Option<LeaderLoss> {
        Some(LeaderLoss { term, reason, at })
    }

    #[test]
    fn stages_add_up_from_the_last_word_of_the_old_leader_over_several_campaigns() {
        let mut given = Fixture::new();
        given.follow(10, 4);
        given.campaign(310);
        given.campaign(500);
        given.win(520);
        given.win(525);
        assert_eq!(given.stages(523), [Some(300), Some(210), Some(3)]);
        assert_eq!(given.takeover(523).reason, LeaderChangeReason::Silent);
        let former = PreviousLeader {
            term: Term(4),
            node: OTHER,
        };
        assert_eq!(given.observer.previous_leader(), Some(former));
    }

    #[test]
    fn an_observed_leader_loss_counts_unless_there_was_later_contact() {
        for (seen_in, contact_ms, expect) in [
            (4, 100, LeaderChangeReason::ConnectionLost),
            // On its way when the connection broke.
            (4, 140, LeaderChangeReason::ConnectionLost),
            (4, 200, LeaderChangeReason::Silent),
            (3, 100, LeaderChangeReason::Silent),
        ] {
            let mut given = Fixture::new();
            given.look.loss = loss(seen_in, LeaderChangeReason::ConnectionLost, given.at(100));
            given.follow(contact_ms, 4);
            given.campaign(400);
            given.win(405);
            assert_eq!(given.takeover(406).reason, expect, "{seen_in} {contact_ms}");
        }
    }

    #[test]
    fn without_leader_contact_the_reason_is_cluster_start_and_no_silence_is_measured() {
        let mut given = Fixture::new();
        given.campaign(200);
        given.win(210);
        assert_eq!(
            given.takeover(215).reason,
            LeaderChangeReason::ClusterStarted
        );
        assert_eq!(given.stages(215), [None, Some(10), Some(5)]);
        assert_eq!(given.observer.previous_leader(), None);
    }

    #[test]
    fn a_reelected_leader_reports_why_it_did_not_serve() {
        for (unfit_reason, expect) in [
            (None, LeaderChangeReason::Unknown),
            (
                Some(UnfitReason::QuorumLost),
                LeaderChangeReason::QuorumLost,
            ),
            (Some(UnfitReason::CoreStalled), LeaderChangeReason::Overload),
            (Some(UnfitReason::DiskStalled), LeaderChangeReason::Disk),
        ] {
            let mut given = Fixture::new();
            given.follow(10, 1);
            given.campaign(200);
            given.win(210);
            given.observer.note_fitness(unfit_reason);
            given.campaign(900);
            given.win(910);
            assert_eq!(given.takeover(911).reason, expect);
            assert_eq!(given.stages(911), [None, Some(10), Some(1)]);
            assert_eq!(given.observer.previous_leader().expect("itself").node, OWN);
        }
    }

    #[test]
    fn an_election_that_was_over_before_it_was_seen_has_no_stages() {
        let mut given = Fixture::new();
        given.follow(10, 1);
        given.look.loss = loss(1, LeaderChangeReason::HandedOver, given.at(11));
        given.look.term = 2;
        given.win(15);
        assert_eq!(given.takeover(18).reason, LeaderChangeReason::HandedOver);
        assert_eq!(given.stages(18), [None, None, Some(3)]);
    }
}
