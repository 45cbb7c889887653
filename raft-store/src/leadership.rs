//! This master's view of leadership.
//!
//! `Leadership` holds the term, this master's role and the leader's address, and is published to the rest of the
//! master. `LeaderContact` records what this master observes of the leader, to detect its loss and to tell how stale
//! the local state may be.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use regency_state::model::LeaderChangeReason;
use regency_types::{NodeId, Term};

use crate::leader::Takeover;

/// The current leader and this master's role. Published through a watch channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// The highest term this master knows.
    pub term: Term,
    /// This master's role in that term.
    pub role: Role,
    /// The leader, if known. This master itself while its role is [`Role::Leader`].
    pub leader: Option<MasterAddress>,
    /// The number of times that this process began to serve as leader. A new value means that the previous session
    /// ended, even if the watcher missed that: stop its work before starting the new one's.
    pub session: u64,
    /// Details of this master's takeover; only while its role is [`Role::Leader`].
    pub takeover: Option<Takeover>,
}

/// The role of a master in a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It leads: the first entry of its term (`BeginTerm`) is applied here, and a majority answered it lately. Whether
    /// it may serve at this very moment is decided by [`ServingGate`](crate::ServingGate).
    Leader,
    /// It follows [`Leadership::leader`].
    Follower,
    /// It knows no leader: it campaigns, or waits for one, or was elected and has not begun to
    /// serve, or leads without hearing from a majority.
    Candidate,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
        })
    }
}

/// The advertised addresses of a master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterAddress {
    /// Its node id.
    pub node: NodeId,
    /// Its advertised host name; empty when it is not known.
    pub hostname: String,
    /// Its advertised `host:port` for clients.
    pub http: String,
    /// Its advertised `host:port` for agents.
    pub agent: String,
}

impl Leadership {
    /// Whether this master leads and serves.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// The term, if its leader is known. It compares higher for each later leader.
    #[must_use]
    pub fn term_with_leader(&self) -> Option<Term> {
        self.leader.as_ref().map(|_| self.term)
    }

    /// Returns the leader, if it is known and is not `own`.
    pub(crate) fn leader_other_than(&self, own: NodeId) -> Option<NodeId> {
        let leader = self.leader.as_ref().map(|leader| leader.node);
        leader.filter(|leader| *leader != own)
    }

    /// The value at startup.
    pub(crate) fn unknown() -> Self {
        Self {
            term: Term(0),
            role: Role::Candidate,
            leader: None,
            session: 0,
            takeover: None,
        }
    }
}

/// The loss of a leader, as this master observed it or was notified of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderLoss {
    /// The leader's term.
    pub(crate) term: u64,
    pub(crate) reason: LeaderChangeReason,
    pub(crate) at: Instant,
}

/// What this master has observed of the leader:
///
/// - when it last had contact with the leader, and the longest gap between two contacts;
/// - whether it has a connection open that would reveal the leader's death;
/// - the last loss of a leader;
/// - when it last had applied everything that the leader had committed.
#[derive(Debug)]
pub(crate) struct LeaderContact {
    /// The time at which this value was created. Contacts are stored relative to it, so that they fit into an atomic.
    origin: Instant,
    /// The time of the last contact, in microseconds after `origin`; 0 means never.
    last_contact_us: AtomicU64,
    /// See [`Self::take_longest_gap`].
    longest_gap_us: AtomicU64,
    /// The term of the leader, if its last message said that it has stepped down; otherwise 0.
    stepped_down_term: AtomicU64,
    /// Whether the idle connection to the leader is open, whose break reveals the leader's death.
    is_connection_watched: AtomicBool,
    loss: Mutex<Option<LeaderLoss>>,
    freshness: Mutex<Freshness>,
}

/// The data from which the staleness of the applied state is computed.
#[derive(Debug, Default)]
struct Freshness {
    /// The last moment at which this master was known to have applied all that was committed.
    at: Option<Instant>,
    /// A commit index not yet applied here, and the time at which the leader reported it.
    pending_commit: Option<(u64, Instant)>,
}

impl Freshness {
    /// Records that the log is applied up to this index.
    fn note_applied(&mut self, applied: u64) {
        if let Some((index, reported_at)) = self.pending_commit
            && index <= applied
        {
            self.pending_commit = None;
            self.at = self.at.max(Some(reported_at));
        }
    }
}

impl LeaderContact {
    pub(crate) fn new() -> Self {
        Self {
            origin: Instant::now(),
            last_contact_us: AtomicU64::new(0),
            longest_gap_us: AtomicU64::new(0),
            stepped_down_term: AtomicU64::new(0),
            is_connection_watched: AtomicBool::new(false),
            loss: Mutex::default(),
            freshness: Mutex::default(),
        }
    }

    pub(crate) fn set_connection_watched(&self, is_connection_watched: bool) {
        self.is_connection_watched
            .store(is_connection_watched, Ordering::Relaxed);
    }

    pub(crate) fn is_connection_watched(&self) -> bool {
        self.is_connection_watched.load(Ordering::Relaxed)
    }

    /// Records that the leader of `term` is leaving or its connections broke. The first report counts, unless the
    /// leader has been heard from since.
    pub(crate) fn note_leader_loss(&self, term: u64, reason: LeaderChangeReason) {
        let at = Instant::now();
        let mut loss = self.loss.lock().unwrap_or_else(PoisonError::into_inner);
        let last_contact = self.last_contact();
        if loss.is_none_or(|previous| previous.term != term || last_contact > Some(previous.at)) {
            *loss = Some(LeaderLoss { term, reason, at });
        }
    }

    /// Returns the last observed or reported loss of a leader. That leader may have been heard from since.
    pub(crate) fn loss(&self) -> Option<LeaderLoss> {
        *self.loss.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn freshness(&self) -> MutexGuard<'_, Freshness> {
        self.freshness
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the leader's commit index and this master's applied index.
    pub(crate) fn note_leader_commit(&self, committed: u64, applied: u64) {
        let mut freshness = self.freshness();
        freshness.note_applied(applied);
        if committed <= applied {
            freshness.at = Some(Instant::now());
        } else {
            // Keep the oldest pending index: it is the first to be reached.
            freshness
                .pending_commit
                .get_or_insert((committed, Instant::now()));
        }
    }

    /// Records that a majority confirmed this master as leader `age` ago.
    pub(crate) fn note_quorum_ack(&self, age: Duration) {
        let mut freshness = self.freshness();
        freshness.at = freshness.at.max(Instant::now().checked_sub(age));
    }

    /// Returns the time since this master was last known to have all committed entries, given its current `applied`
    /// index. `None` if it never was.
    pub(crate) fn staleness(&self, applied: u64) -> Option<Duration> {
        let mut freshness = self.freshness();
        freshness.note_applied(applied);
        freshness.at.map(|at| at.elapsed())
    }

    /// Records what the leader of `term` says about itself in a message, before that counts as contact.
    pub(crate) fn note_leader_phase(&self, term: u64, has_stepped_down: bool) {
        let term = if has_stepped_down { term } else { 0 };
        self.stepped_down_term.store(term, Ordering::Relaxed);
    }

    pub(crate) fn has_leader_stepped_down(&self, term: u64) -> bool {
        self.stepped_down_term.load(Ordering::Relaxed) == term
    }

    pub(crate) fn note_contact(&self) {
        self.note_contact_at(self.origin.elapsed());
    }

    fn note_contact_at(&self, since_origin: Duration) {
        let us = u64::try_from(since_origin.as_micros()).unwrap_or(u64::MAX);
        // At least 1 is stored, because 0 means never.
        let previous_us = self.last_contact_us.swap(us.max(1), Ordering::Relaxed);
        // The pauses of a leader that has stepped down are deliberate, and no sign of overload.
        if self.stepped_down_term.load(Ordering::Relaxed) == 0 {
            self.longest_gap_us
                .fetch_max(us.saturating_sub(previous_us), Ordering::Relaxed);
        }
    }

    /// Returns the longest time between two consecutive contacts, of those that ended since the last call.
    pub(crate) fn take_longest_gap(&self) -> Duration {
        Duration::from_micros(self.longest_gap_us.swap(0, Ordering::Relaxed))
    }

    /// Returns the time of the last contact with a leader; `None` if there was none.
    pub(crate) fn last_contact(&self) -> Option<Instant> {
        let last_contact_us = self.last_contact_us.load(Ordering::Relaxed);
        (last_contact_us > 0).then(|| self.origin + Duration::from_micros(last_contact_us))
    }

    /// Returns the time since openraft last renewed its lease for a leader: at a contact, or at the start.
    pub(crate) fn lease_age(&self) -> Duration {
        self.time_since_last()
            .unwrap_or_else(|| self.origin.elapsed())
    }

    /// Returns the time since the last contact with a leader; `None` if there was none.
    pub(crate) fn time_since_last(&self) -> Option<Duration> {
        let last_contact_us = self.last_contact_us.load(Ordering::Relaxed);
        (last_contact_us > 0).then(|| {
            self.origin
                .elapsed()
                .saturating_sub(Duration::from_micros(last_contact_us))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_age_is_absent_until_the_first_contact_and_then_grows() {
        let contact = LeaderContact::new();
        assert_eq!(contact.time_since_last(), None);
        contact.note_contact();
        let first = contact.time_since_last().expect("heard");
        assert!(contact.time_since_last().expect("heard") >= first);
    }

    #[test]
    fn two_punctual_heartbeats_between_two_looks_are_no_long_gap() {
        let contact = LeaderContact::new();
        for (arrivals_ms, gap_ms) in [([51, 102], 51), ([300, 301], 198), ([352, 403], 51)] {
            for arrival_ms in arrivals_ms {
                contact.note_contact_at(Duration::from_millis(arrival_ms));
            }
            assert_eq!(contact.take_longest_gap(), Duration::from_millis(gap_ms));
        }
    }

    #[test]
    fn the_silence_of_a_leader_that_has_stepped_down_is_no_gap() {
        let contact = LeaderContact::new();
        for (arrival_ms, has_stepped_down) in [(50, false), (950, true), (1000, false)] {
            contact.note_leader_phase(3, has_stepped_down);
            contact.note_contact_at(Duration::from_millis(arrival_ms));
            assert_eq!(contact.has_leader_stepped_down(3), has_stepped_down);
        }
        assert_eq!(contact.take_longest_gap(), Duration::from_millis(50));
    }

    #[test]
    fn a_state_is_as_old_as_the_last_word_of_the_leader_that_it_includes() {
        let contact = LeaderContact::new();
        assert_eq!(contact.staleness(7), None);
        contact.note_leader_commit(8, 7);
        assert_eq!(contact.staleness(7), None);
        let pause = Duration::from_millis(20);
        std::thread::sleep(pause);
        contact.note_leader_commit(9, 7);
        // The state includes the commit index of the leader's first report, but not that of the next.
        assert!(contact.staleness(8).expect("level once") >= pause);
        let before = contact.origin.elapsed();
        contact.note_leader_commit(9, 9);
        // What it had as leader long ago takes nothing back.
        contact.note_quorum_ack(pause * 2);
        let staleness = contact.staleness(9).expect("level");
        assert!(
            staleness <= contact.origin.elapsed() - before,
            "{staleness:?}"
        );

        let contact = LeaderContact::new();
        contact.note_quorum_ack(Duration::ZERO);
        assert!(contact.staleness(0).is_some());
    }
}
