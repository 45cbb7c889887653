//! Measurement of the recovery after a leader change: the time until agents reattach and offers resume.
//!
//! One record is written per term: when all agents are back and a framework was sent offers, or after a timeout. All
//! times are monotonic milliseconds of the leader.

use std::collections::BTreeSet;

use regency_state::model::{LeaderChangeReason, LeaderChangeStages, MasterName};
use regency_state::{RecordLeaderChange, State};
use regency_types::{AgentId, DurationMs, Term};

/// Longest wait for agents.
const AGENTS_MS_MAX: u64 = 60_000;
/// Longest wait for the first offer once the agents are back: there may be nothing to offer.
const OFFER_MS_MAX: u64 = 5_000;

/// The progress of a new leader: the agents that reattached, and the first offer.
#[derive(Debug)]
pub struct Resumption {
    began_ms: u64,
    agents_expected: u64,
    /// The expected agents that have not attached yet.
    missing: BTreeSet<AgentId>,
    agents_back_ms: Option<u64>,
    /// Whether there is a framework that could be sent offers.
    offers_expected: bool,
    first_offer_ms: Option<u64>,
}

impl Resumption {
    /// Starts the measurement for a leader that begins to serve now.
    #[must_use]
    pub fn new(state: &State, now_ms: u64) -> Self {
        let registered = state.agents().filter(|agent| agent.is_registered());
        let missing: BTreeSet<AgentId> = registered.map(|agent| agent.id.clone()).collect();
        Self {
            began_ms: now_ms,
            agents_expected: missing.len() as u64,
            missing,
            agents_back_ms: None,
            offers_expected: state
                .frameworks()
                .any(|framework| framework.is_subscribed()),
            first_offer_ms: None,
        }
    }

    /// Records that an agent attached. Returns whether that changes [`Self::due_ms`].
    pub fn attached(&mut self, agent: &AgentId, now_ms: u64) -> bool {
        let was_missing = self.missing.remove(agent);
        let is_last = was_missing && self.missing.is_empty();
        if is_last {
            self.agents_back_ms = Some(now_ms);
        }
        is_last
    }

    /// Records that a framework was sent offers. Returns whether that changes [`Self::due_ms`].
    pub fn offered(&mut self, now_ms: u64) -> bool {
        let is_first = self.first_offer_ms.is_none();
        self.first_offer_ms.get_or_insert(now_ms);
        is_first
    }

    /// Returns when the record is due to be written, given the progress so far.
    #[must_use]
    pub fn due_ms(&self) -> u64 {
        let back_ms = self.agents_back_ms.unwrap_or(self.began_ms);
        if !self.missing.is_empty() {
            self.began_ms.saturating_add(AGENTS_MS_MAX)
        } else if self.offers_expected && self.first_offer_ms.is_none() {
            back_ms.saturating_add(OFFER_MS_MAX)
        } else {
            back_ms
        }
    }

    /// The record of the leader change. `until_commit` has the stages up to the new leader's first commit, which were
    /// measured elsewhere; this adds the later ones.
    #[must_use]
    pub fn record(
        &self,
        term: Term,
        from: Option<MasterName>,
        reason: LeaderChangeReason,
        until_commit: LeaderChangeStages,
    ) -> RecordLeaderChange {
        let since_began = |at_ms: u64| DurationMs(at_ms.saturating_sub(self.began_ms));
        RecordLeaderChange {
            term,
            from,
            reason,
            stages: LeaderChangeStages {
                first_offer: self.first_offer_ms.map(since_began),
                agents_back: self.agents_back_ms.map(since_began),
                ..until_commit
            },
            agents_expected: self.agents_expected,
            agents_returned: self.agents_expected - self.missing.len() as u64,
        }
    }
}
