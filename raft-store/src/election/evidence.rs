//! Evidence that the leader has failed, and its effect on this master's responses to vote requests.
//!
//! The *lease* is the time after each contact with the leader in which a master refuses to vote for another one. Its
//! length *in force* is the configured one, which `adaptive_timing` may have stretched.
//!
//! There are two kinds of evidence. One is that the leader has been silent for the whole lease. The other is a
//! *suspicion*: its connections broke, or it did not answer a probe after a shorter silence. A suspicion applies to one
//! leader in one term during a *fast election*, which does not wait for the election timer. Both kinds are void as soon
//! as a message from that leader arrives.
//!
//! While there is evidence, this master ignores the lease for each vote request that it handles. It does not revoke the
//! lease inside openraft, which would last for the rest of the term, even after a false alarm.
//!
//! In openraft, a `Vote` names a term and a candidate, and is `committed` once that candidate leads. A *pre-vote* asks
//! whether a vote would be granted, without starting a new term.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_state::model::LeaderChangeReason;
use regency_types::NodeId;

use crate::adaptive_timing::AdaptiveTiming;
use crate::health::last_quorum_ack;
use crate::leadership::LeaderContact;
use crate::state::Raft;
use crate::types::{TypeConfig, Vote};

type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;
type VoteResponse = openraft::raft::VoteResponse<TypeConfig>;

/// The suspicion of a leader during a fast election, and any pre-vote granted because of it.
#[derive(Debug, Clone, Copy)]
struct Suspicion {
    /// The vote that identifies the leader and its term.
    vote: Vote,
    /// A later contact voids the suspicion.
    silent_since: Instant,
    deadline: Instant,
    /// Time at which another candidate was promised this master's vote.
    granted_at: Option<Instant>,
}

/// The evidence that this master has of its leader's failure.
#[derive(Debug)]
pub(crate) struct FailureEvidence {
    contact: Arc<LeaderContact>,
    timing: Arc<AdaptiveTiming>,
    suspicion: Mutex<Option<Suspicion>>,
    /// The duration of the leader's silence, as the election timer counts it.
    silence: Mutex<Duration>,
}

impl FailureEvidence {
    pub(crate) fn new(contact: Arc<LeaderContact>, timing: Arc<AdaptiveTiming>) -> Self {
        Self {
            contact,
            timing,
            suspicion: Mutex::default(),
            silence: Mutex::default(),
        }
    }

    /// Records the election timer's count of the leader's silence.
    pub(super) fn set_leader_silence(&self, silence: Duration) {
        *self.silence.lock().unwrap_or_else(PoisonError::into_inner) = silence;
    }

    /// Whether the lease in force has expired. A follower counts from its last contact with the leader, and a leader
    /// from the last message that a majority acknowledged. openraft's own lease is longer.
    fn lease_is_over(&self, raft: &Raft) -> bool {
        let lease = self.timing.in_force().election_max;
        let own = NodeId(raft.server_metrics().borrow_watched().id);
        // Only a leader has such an acknowledgement. Followers are handled below.
        if let Some(ack_age) = last_quorum_ack(raft, own) {
            return ack_age > lease;
        }
        // The clock alone would blame the leader for a pause of this process, so the election timer must agree. Its
        // count lags by a tick, for which one heartbeat interval is added.
        let silence = *self.silence.lock().unwrap_or_else(PoisonError::into_inner);
        let is_over_by_timer = silence + self.timing.configured().heartbeat > lease;
        is_over_by_timer
            && self
                .contact
                .time_since_last()
                .is_some_and(|age| age > lease)
    }

    /// Whether this master may ignore its lease for the leader of `vote`.
    fn may_waive_lease(&self, raft: &Raft, vote: &Vote) -> bool {
        // openraft renews the lease of the stored leader at a start (`startup` in its `src/engine/engine_impl.rs`), for
        // the sake of lease reads, which Regency does not use. So a follower that has not heard from any leader since
        // its start may vote immediately.
        let own = raft.server_metrics().borrow_watched().id;
        let is_lease_from_startup =
            vote.leader_id.voted_for != own && self.contact.time_since_last().is_none();
        // A suspicion is enough on its own. The other two reasons apply only if the vote has elected a leader.
        if self.is_suspected(vote) {
            return true;
        }
        let has_leader = vote.committed;
        has_leader && (is_lease_from_startup || self.lease_is_over(raft))
    }

    fn lock_suspicion(&self) -> MutexGuard<'_, Option<Suspicion>> {
        self.suspicion
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Records whether a watch connection to the leader is open.
    pub(super) fn set_connection_watched(&self, is_watched: bool) {
        self.contact.set_connection_watched(is_watched);
    }

    /// Records that the leader of `vote` broke its connections and refuses new ones.
    pub(super) fn note_connection_loss(&self, vote: Vote) {
        let term = vote.leader_id.term;
        self.contact
            .note_leader_loss(term, LeaderChangeReason::ConnectionLost);
    }

    /// Suspects the leader of `vote` until `deadline`, or until it makes contact later than `silent_since`.
    pub(super) fn begin_suspicion(&self, vote: Vote, silent_since: Instant, deadline: Instant) {
        *self.lock_suspicion() = Some(Suspicion {
            vote,
            silent_since,
            deadline,
            granted_at: None,
        });
    }

    /// Ends the suspicion.
    pub(super) fn end_suspicion(&self) {
        *self.lock_suspicion() = None;
    }

    pub(super) fn has_contact_since(&self, time: Instant) -> bool {
        self.contact.last_contact() > Some(time)
    }

    /// Whether a suspicion of the leader of `vote` is valid at this moment.
    fn is_suspected(&self, vote: &Vote) -> bool {
        self.lock_suspicion().is_some_and(|suspicion| {
            suspicion.vote == *vote
                && Instant::now() < suspicion.deadline
                && !self.has_contact_since(suspicion.silent_since)
        })
    }

    /// Whether another candidate was promised this vote less than `period` ago.
    pub(super) fn has_granted_pre_vote_within(&self, period: Duration) -> bool {
        let suspicion = *self.lock_suspicion();
        suspicion
            .and_then(|suspicion| suspicion.granted_at)
            .is_some_and(|at| at.elapsed() < period)
    }

    /// Responds to a pre-vote if this master has evidence against its leader. Otherwise returns `None`, and openraft
    /// responds, honouring the lease.
    pub(crate) async fn pre_vote(
        &self,
        raft: &Raft,
        request: &VoteRequest,
    ) -> Option<VoteResponse> {
        let vote = raft.server_metrics().borrow_watched().vote;
        if !self.may_waive_lease(raft, &vote) {
            return None;
        }
        let (vote, last_log_id) = raft
            .with_raft_state(|state| (*state.vote_ref(), state.log_ids.last().copied()))
            .await
            .ok()?;
        // Check again: the vote may have changed, or the leader may have made contact, during the wait for the core.
        if !self.may_waive_lease(raft, &vote) {
            return None;
        }
        let is_log_up_to_date = request.last_log_id >= last_log_id;
        let granted = is_log_up_to_date && request.vote.leader_id.term > vote.leader_id.term;
        if granted && let Some(suspicion) = self.lock_suspicion().as_mut() {
            suspicion.granted_at = Some(Instant::now());
        }
        Some(VoteResponse::new(vote, last_log_id, granted))
    }

    /// Waives the leader's lease for this vote request, if there is evidence against the leader.
    pub(crate) fn waive_lease(&self, raft: &Raft, mut request: VoteRequest) -> VoteRequest {
        let vote = raft.server_metrics().borrow_watched().vote;
        if self.may_waive_lease(raft, &vote) {
            // openraft ignores the lease in a leadership transfer. It still compares terms and logs.
            request.leadership_transfer_from = Some(vote);
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timing::Timing;

    const HOUR: Duration = Duration::from_secs(3600);

    fn evidence() -> FailureEvidence {
        let timing = Arc::new(AdaptiveTiming::new(Timing::default(), HOUR));
        FailureEvidence::new(Arc::new(LeaderContact::new()), timing)
    }

    #[test]
    fn evidence_applies_to_one_leader_and_term_and_is_void_after_contact() {
        let evidence = evidence();
        let vote = Vote::new_committed(3, 1);
        evidence.contact.note_contact();
        let contact = evidence.contact.last_contact().expect("heard");
        assert!(!evidence.is_suspected(&vote));
        evidence.begin_suspicion(vote, contact, contact + HOUR);
        assert!(evidence.is_suspected(&vote));
        assert!(!evidence.is_suspected(&Vote::new_committed(4, 1)));
        std::thread::sleep(Duration::from_millis(1));
        evidence.contact.note_contact();
        assert!(!evidence.is_suspected(&vote));
    }

    #[test]
    fn evidence_expires() {
        let evidence = evidence();
        let vote = Vote::new_committed(3, 1);
        let now = Instant::now();
        evidence.begin_suspicion(vote, now, now);
        assert!(!evidence.is_suspected(&vote));
        evidence.begin_suspicion(vote, now, now + HOUR);
        evidence.end_suspicion();
        assert!(!evidence.is_suspected(&vote));
    }
}
