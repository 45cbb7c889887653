//! The contact gate, which every heartbeat, entry, snapshot chunk and read confirmation of a leader passes.
//!
//! Each of them keeps its receiver from voting for another master. A leader that must let the others elect closes the
//! gate; `leader::step_down` decides when.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::types::Vote;

/// For so long after it gave way, a master lets the others campaign first.
const GAVE_WAY_MEMORY: Duration = Duration::from_secs(60);

/// What a leader sends to the other members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContactPhase {
    /// Everything.
    Leading,
    /// Nothing: it has stepped down.
    Silent,
    /// Everything, marked as coming from a leader that has stepped down.
    SeekingMajority,
}

/// The phase of this master as leader.
#[derive(Debug, Default)]
pub(crate) struct ContactGate {
    /// A phase holds for one vote, so a later term begins with an open gate.
    phase: watch::Sender<Option<(Vote, ContactPhase)>>,
    gave_way_at: Mutex<Option<Instant>>,
}

impl ContactGate {
    /// Sets the phase for the vote by which this master leads, or last led.
    pub(crate) fn set(&self, vote: Vote, phase: ContactPhase) {
        let phase = Some((vote, phase));
        self.phase
            .send_if_modified(|current| std::mem::replace(current, phase) != phase);
    }

    /// Whether this master is a leader that sends nothing.
    pub(crate) fn is_silent(&self) -> bool {
        matches!(*self.phase.borrow(), Some((_, ContactPhase::Silent)))
    }

    pub(super) fn passage(&self, vote: Vote) -> GatePassage {
        GatePassage {
            vote,
            phase: self.phase.subscribe(),
        }
    }

    pub(crate) fn note_gave_way(&self) {
        let at = self.gave_way_at.lock();
        *at.unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether this master recently gave way because it could not commit. It has the longest log, so everybody would
    /// vote for it again.
    pub(crate) fn has_given_way(&self) -> bool {
        let at = self.gave_way_at.lock();
        let at = *at.unwrap_or_else(PoisonError::into_inner);
        at.is_some_and(|at| at.elapsed() < GAVE_WAY_MEMORY)
    }
}

/// The gate as the sender of one stream sees it.
pub(super) struct GatePassage {
    vote: Vote,
    phase: watch::Receiver<Option<(Vote, ContactPhase)>>,
}

impl GatePassage {
    fn phase(&self) -> ContactPhase {
        match *self.phase.borrow() {
            Some((vote, phase)) if vote == self.vote => phase,
            _ => ContactPhase::Leading,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.phase() != ContactPhase::Silent
    }

    pub(super) fn has_stepped_down(&self) -> bool {
        self.phase() != ContactPhase::Leading
    }

    pub(super) async fn changed(&mut self) {
        if self.phase.changed().await.is_err() {
            // The gate is gone with its master.
            std::future::pending().await
        }
    }

    pub(super) async fn wait_until_open(&mut self) {
        while !self.is_open() {
            self.changed().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_silence_holds_back_only_the_messages_of_its_own_term() {
        let gate = ContactGate::default();
        let vote = Vote::new_committed(3, 1);
        gate.set(vote, ContactPhase::Silent);
        assert!(gate.passage(Vote::new_committed(4, 1)).is_open());

        let mut passage = gate.passage(vote);
        let mut waiting = Box::pin(passage.wait_until_open());
        assert_eq!((&mut waiting).now_or_never(), None);
        gate.set(vote, ContactPhase::SeekingMajority);
        assert_eq!(waiting.now_or_never(), Some(()));
        assert!(passage.has_stepped_down());
    }
}
