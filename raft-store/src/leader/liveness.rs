//! The leader's check that it is of use: measures each member's progress, and sets the contact gate as `step_down`
//! decides.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::{Instant as _, RaftMetrics};
use regency_types::NodeId;

use super::peer_status::PeerStatuses;
use super::step_down::{LeaderObservation, StepDown, StepDownReason, StepDownTimes};
use crate::adaptive_timing::AdaptiveTiming;
use crate::metrics;
use crate::network::{ContactPhase, Peers};
use crate::types::{TypeConfig, Vote, is_majority};

/// Maximum number of times that the wait for progress is doubled.
const DOUBLINGS_MAX: u32 = 5;

/// The state of this check between ticks.
pub(crate) struct LeaderLiveness {
    peers: Arc<Peers>,
    peer_statuses: Arc<PeerStatuses>,
    timing: Arc<AdaptiveTiming>,
    /// The vote by which this master leads, and its state in that term.
    term: Option<(Vote, StepDown)>,
    /// The time for which it has run in that term.
    led_for: Duration,
    /// The last applied entry when this master last gave way, and how often it has done so at that entry. Giving way
    /// did not help as long as no further entry is applied, so each time it waits twice as long.
    gave_way: Option<(Option<u64>, u32)>,
}

impl LeaderLiveness {
    pub(crate) fn new(
        peers: Arc<Peers>,
        peer_statuses: Arc<PeerStatuses>,
        timing: Arc<AdaptiveTiming>,
    ) -> Self {
        Self {
            peers,
            peer_statuses,
            timing,
            term: None,
            led_for: Duration::ZERO,
            gave_way: None,
        }
    }

    pub(super) fn has_stepped_down(&self) -> bool {
        self.term
            .is_some_and(|(_, state)| state.phase() != ContactPhase::Leading)
    }

    /// Forgets the term: this master does not lead others.
    pub(super) fn reset(&mut self) {
        if let Some((vote, _)) = self.term.take() {
            // openraft cancels no heartbeat, so those that wait at the gate must pass. They stay marked.
            self.peers
                .contact_gate
                .set(vote, ContactPhase::SeekingMajority);
        }
        self.peers.progress.clear();
    }

    /// One tick of a leader, which was `awake` for so long since the previous one.
    pub(super) fn tick(
        &mut self,
        core: &RaftMetrics<TypeConfig>,
        awake: Duration,
        has_new_ack: bool,
    ) {
        let progress = &self.peers.progress;
        // This includes the leader (`update_local_progress` in openraft's `src/engine/handler/replication_handler/mod.rs`).
        let durable = core.replication.iter().flatten();
        let durable = durable.map(|(node, at)| (NodeId(*node), at.map(|at| at.index)));
        progress.observe(core.last_log_index, durable, awake);

        let voter_sets = core.membership_config.membership().get_joint_config();
        let stall_of_majority = progress.stall_of_majority(voter_sets);
        let seen = LeaderObservation {
            awake,
            // A sole voter needs no answers.
            has_new_ack: has_new_ack || is_majority(voter_sets, &BTreeSet::from([core.id])),
            stall_of_majority,
            is_replaceable: !stall_of_majority.is_zero()
                && is_majority(voter_sets, &self.possible_successors(core)),
        };
        let before = match self.term {
            Some((vote, state)) if vote == core.vote => state,
            _ => {
                self.led_for = Duration::ZERO;
                StepDown::LEADING
            }
        };
        self.led_for += awake;
        let state = before.next(seen, self.times(core));
        if let (StepDown::Leading { .. }, StepDown::Silent { reason, .. }) = (before, state)
            && reason == StepDownReason::NoProgress
        {
            self.note_gave_way(core, stall_of_majority);
        }
        self.term = Some((core.vote, state));
        self.peers.contact_gate.set(core.vote, state.phase());
    }

    /// The other voters that answer this leader or one of its followers, and are not known to be unable to store.
    fn possible_successors(&self, core: &RaftMetrics<TypeConfig>) -> BTreeSet<u64> {
        let timing = self.timing.in_force();
        let others = || {
            let voters = core.membership_config.membership().voter_ids();
            voters.filter(|voter| *voter != core.id).map(NodeId)
        };
        let answers = |node: &NodeId| {
            let last_response = core.heartbeat.as_ref().and_then(|all| *all.get(&node.0)?);
            last_response.is_some_and(|at| at.elapsed() <= timing.member_silence_max())
        };
        let report = |node| self.peer_statuses.member_report(node);
        let follower_reports: Vec<_> = others().filter(answers).filter_map(report).collect();
        let is_running = |node: &NodeId| {
            let mut reports = follower_reports.iter();
            answers(node) || reports.any(|report| !report.unreached.contains(node))
        };
        // No leader could commit with such a voter, and it could not even store its vote.
        let can_store = |node: &NodeId| {
            let log_write = report(*node).map_or(Duration::ZERO, |report| report.log_write);
            log_write <= timing.election_max && !self.peer_statuses.is_disk_full(*node)
        };
        let successors = others().filter(is_running).filter(can_store);
        successors.map(|node| node.0).collect()
    }

    fn times(&self, core: &RaftMetrics<TypeConfig>) -> StepDownTimes {
        // At least as long as the timing by which the watchdog ends the session, so the silence does not begin before.
        let timing = self.timing.for_log_syncs();
        let patience = 1 << self.fruitless_give_ways(core).min(DOUBLINGS_MAX);
        StepDownTimes {
            without_ack_max: timing.quorum_ack_age_max() + timing.doubt_max(),
            stall_max: self.timing.give_way_after(self.led_for) * patience,
            silence: self.timing.time_to_elect(),
            contact: self.timing.longest_among_members().contact_time(),
        }
    }

    fn fruitless_give_ways(&self, core: &RaftMetrics<TypeConfig>) -> u32 {
        match self.gave_way {
            Some((index, count)) if index == core.last_applied.map(|at| at.index) => count,
            _ => 0,
        }
    }

    fn note_gave_way(&mut self, core: &RaftMetrics<TypeConfig>, stall: Duration) {
        let count = self.fruitless_give_ways(core) + 1;
        self.gave_way = Some((core.last_applied.map(|at| at.index), count));
        self.peers.contact_gate.note_gave_way();
        metrics::gave_way();
        tracing::error!(
            term = core.vote.leader_id.term,
            stalled_ms = u64::try_from(stall.as_millis()).unwrap_or(u64::MAX),
            "a majority answers but stores no entry; giving way to another leader; check whether large packets of this \
             master reach the others"
        );
    }
}
