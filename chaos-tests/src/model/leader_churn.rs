//! The liveness of agents across changes of leader in the model test.

use regency_types::AgentId;

use super::coverage::Fault;
use super::leader::Leader;
use super::{AGENT_TIMEOUT, World};
use crate::invariants::{CheckResult, Violation};

/// All are shorter than the agent timeout, and most are shorter than a third of it.
const TERM_LENGTHS_MS: [u64; 4] = [4_500, 12_000, 21_000, 45_000];
/// Two terms pass before leadership counts as unsteady, and the last one is needed only in part.
const EXTRA_TERMS: u64 = 4;

impl World {
    /// Lets leaders die while one agent reaches none of them: it must be marked within twice its timeout.
    pub(super) fn churn_leaders(&mut self, a: u32, b: u32) -> CheckResult {
        let dead = a as usize % self.agents.len();
        let id = self.agents[dead].machine.core().durable().agent_id.clone();
        let Some(id) = id.filter(|it| self.is_agent_registered(it)) else {
            return Ok(());
        };
        let term_ms = TERM_LENGTHS_MS[b as usize % TERM_LENGTHS_MS.len()];
        let timeout_ms = AGENT_TIMEOUT.as_millis() as u64;
        let n_terms = 2 * timeout_ms / term_ms + EXTRA_TERMS;
        self.old_leader_notices()?;
        for _ in 0..n_terms {
            self.leader_dies(b >> 2)?;
            self.elect()?;
            // The others are late enough to be suspected.
            self.advance_time(term_ms / 3, false)?;
            for at in (0..self.agents.len()).filter(|at| *at != dead) {
                self.break_connection(at, true)?;
                self.connect(at, self.term)?;
                self.exchange(at)?;
            }
            self.advance_time(term_ms - term_ms / 3, false)?;
            self.commit_all(0)?;
            if !self.is_agent_registered(&id) {
                if term_ms < timeout_ms / 3 {
                    self.count_fault(Fault::UnreachableInShortTerms);
                }
                return Ok(());
            }
        }
        let what = format!("{id} is dead, and registered after {n_terms} terms of {term_ms} ms");
        Err(Violation::new("I16", what))
    }

    fn is_agent_registered(&self, id: &AgentId) -> bool {
        self.log
            .state
            .agent(id)
            .is_some_and(|it| it.is_registered())
    }

    /// No successor can know of a contact with a suspected agent that this leader has not committed.
    pub(super) fn lose_uncommitted_contacts(&mut self, leader: &Leader) {
        let served_ms = self.served_ms();
        let now = leader.cluster_time(self.now_ms);
        for agent in self.log.state.agents() {
            if let Some(since) = agent.suspect_since
                && leader.last_heard.last_ms(&agent.id).is_some()
                && self.invariants.ms_since_contact(&agent.id, served_ms) < now.since(since).0
            {
                self.invariants
                    .record_contact(&agent.id, served_ms.saturating_sub(now.since(since).0));
            }
        }
    }
}
