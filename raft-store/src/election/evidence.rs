//! Evidence that the leader has failed, and its effect on this master's responses to vote requests.
//!
//! Evidence is either silence for as long as the lease in force, or broken connections. The latter applies to one
//! leader in one term, for a short time. Both are void as soon as a message from that leader arrives. While there is
//! evidence, this master treats the lease that it gave to the leader as expired when it handles a vote request. Nothing
//! else changes, and nothing lasts: a lease revoked inside openraft would stay revoked for the rest of the term, even
//! after a false alarm.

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

/// An observed loss of the connections to a leader, and any pre-vote granted because of it.
#[derive(Debug, Clone, Copy)]
struct ConnectionLoss {
    /// The vote that identifies the leader and its term.
    vote: Vote,
    at: Instant,
    /// Time at which another candidate was promised this master's vote.
    granted_at: Option<Instant>,
}

/// The evidence that this master has of its leader's failure.
#[derive(Debug)]
pub(crate) struct FailureEvidence {
    contact: Arc<LeaderContact>,
    timing: Arc<AdaptiveTiming>,
    seen: Mutex<Option<ConnectionLoss>>,
    /// As the election timer counts it.
    silence: Mutex<Duration>,
}

impl FailureEvidence {
    pub(crate) fn new(contact: Arc<LeaderContact>, timing: Arc<AdaptiveTiming>) -> Self {
        Self {
            contact,
            timing,
            seen: Mutex::default(),
            silence: Mutex::default(),
        }
    }

    pub(super) fn leader_silent_for(&self, silence: Duration) {
        *self.silence.lock().unwrap_or_else(PoisonError::into_inner) = silence;
    }

    /// Whether the lease in force is over: as follower that of its leader, as leader its own. The library's lease
    /// is longer.
    fn lease_is_over(&self, raft: &Raft) -> bool {
        let lease = self.timing.in_force().election_max;
        let own = NodeId(raft.server_metrics().borrow_watched().id);
        if let Some(unanswered) = last_quorum_ack(raft, own) {
            return unanswered > lease;
        }
        // The timer is a tick behind, and the clock counts the time in which this master did not run.
        let counted = *self.silence.lock().unwrap_or_else(PoisonError::into_inner);
        counted + self.timing.configured().heartbeat > lease
            && self.contact.age().is_some_and(|age| age > lease)
    }

    fn ends_lease(&self, raft: &Raft, vote: &Vote) -> bool {
        // openraft renews the lease of the stored leader at a start (`startup` in its `src/engine/engine_impl.rs`), for
        // the sake of lease reads, which Regency does not use.
        let own = raft.server_metrics().borrow_watched().id;
        let is_restored = vote.leader_id.voted_for != own && self.contact.age().is_none();
        self.holds(vote) || vote.committed && (is_restored || self.lease_is_over(raft))
    }

    fn lock(&self) -> MutexGuard<'_, Option<ConnectionLoss>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a connection to the leader is held that would break with it.
    pub(super) fn set_connection_watched(&self, attended: bool) {
        self.contact.set_connection_watched(attended);
    }

    /// The leader of `vote` broke its connections at `at` and refuses new ones.
    pub(super) fn hold(&self, vote: Vote, at: Instant) {
        let term = vote.leader_id.term;
        self.contact.lost(term, LeaderChangeReason::ConnectionLost);
        *self.lock() = Some(ConnectionLoss {
            vote,
            at,
            granted_at: None,
        });
    }

    pub(super) fn withdraw(&self) {
        *self.lock() = None;
    }

    /// Whether the leader whose connection broke at `at` has been heard from since, not counting messages that were in
    /// flight then.
    pub(super) fn has_contact_since(&self, at: Instant) -> bool {
        // Messages that arrive within this time were on their way.
        let settle = self.timing.in_force().heartbeat;
        let since = at.elapsed();
        since > settle && self.contact.age().is_some_and(|age| age < since - settle)
    }

    /// Whether there is evidence against the leader of `vote` at this moment.
    fn holds(&self, vote: &Vote) -> bool {
        let (seen, lasts) = (*self.lock(), self.timing.in_force().campaign_timeout());
        seen.is_some_and(|seen| {
            seen.vote == *vote && seen.at.elapsed() < lasts && !self.has_contact_since(seen.at)
        })
    }

    /// Whether another candidate was promised this vote less than `patience` ago.
    pub(super) fn granted_within(&self, patience: Duration) -> bool {
        let seen = *self.lock();
        seen.and_then(|seen| seen.granted_at)
            .is_some_and(|at| at.elapsed() < patience)
    }

    /// Whether this master would vote for a candidate; `None` when it holds no evidence, and the
    /// consensus library has to be asked, which keeps this master's promise to its leader.
    pub(crate) async fn pre_vote(
        &self,
        raft: &Raft,
        request: &VoteRequest,
    ) -> Option<VoteResponse> {
        let vote = raft.server_metrics().borrow_watched().vote;
        if !self.ends_lease(raft, &vote) {
            return None;
        }
        let (vote, last) = raft
            .with_raft_state(|state| (*state.vote_ref(), state.log_ids.last().copied()))
            .await
            .ok()?;
        if !self.ends_lease(raft, &vote) {
            return None;
        }
        let granted =
            request.last_log_id >= last && request.vote.leader_id.term > vote.leader_id.term;
        if granted && let Some(seen) = self.lock().as_mut() {
            seen.granted_at = Some(Instant::now());
        }
        Some(VoteResponse::new(vote, last, granted))
    }

    /// Lifts this master's promise to its leader for one request, if it holds evidence.
    pub(crate) fn waive_lease(&self, raft: &Raft, mut request: VoteRequest) -> VoteRequest {
        let vote = raft.server_metrics().borrow_watched().vote;
        if self.ends_lease(raft, &vote) {
            // To the library this means that no lease protects the leader. Votes and logs decide.
            request.leadership_transfer_from = Some(vote);
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timing::Timing;

    fn evidence(election_max: Duration) -> (FailureEvidence, Arc<LeaderContact>) {
        let contact = Arc::new(LeaderContact::new());
        let timing = Timing {
            heartbeat: Duration::from_millis(5),
            election_max,
            ..Timing::default()
        };
        let timing = Arc::new(AdaptiveTiming::new(timing, Duration::from_secs(1)));
        (FailureEvidence::new(Arc::clone(&contact), timing), contact)
    }

    #[test]
    fn evidence_applies_to_one_leader_and_term_and_is_void_after_contact() {
        let (evidence, contact) = evidence(Duration::from_secs(30));
        let (old, new) = (Vote::new_committed(3, 1), Vote::new_committed(4, 1));
        contact.note_contact();
        assert!(!evidence.holds(&old));
        evidence.hold(old, Instant::now());
        assert!(evidence.holds(&old));
        assert!(!evidence.holds(&new));
        // On its way when the connection broke.
        contact.note_contact();
        let arrival = contact.last_contact().expect("heard");
        evidence.hold(old, arrival - Duration::from_millis(1));
        std::thread::sleep(Duration::from_millis(12));
        assert!(evidence.holds(&old));
        contact.note_contact();
        assert!(!evidence.holds(&old));
    }

    #[test]
    fn evidence_expires() {
        let (evidence, _) = evidence(Duration::from_micros(500));
        let vote = Vote::new_committed(3, 1);
        evidence.hold(vote, Instant::now());
        std::thread::sleep(Duration::from_millis(2));
        assert!(!evidence.holds(&vote));
        evidence.hold(vote, Instant::now());
        evidence.withdraw();
        assert!(!evidence.holds(&vote));
    }
}
