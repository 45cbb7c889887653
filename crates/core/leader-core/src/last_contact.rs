//! The time of the leader's last contact with each agent, and the probes of agents whose id or address another one
//! claims.
//!
//! When a second agent arrives with the id or address of a known one, the leader must find out whether the known agent
//! is still alive. A *probe* notes the time of that conflict, so that a later message can prove it.

use std::collections::BTreeMap;

use regency_types::AgentId;

use crate::agent_conflict::{AttachmentState, ContactHistory};

/// How long a probe is valid. The claiming agent retries within this time; a later attempt starts a new probe.
const PROBE_VALID_MS: u64 = 10_000;

/// Contact times of the agents that were attached to one leader, from its own monotonic clock.
#[derive(Debug, Default)]
pub struct LastContact {
    /// The last contact, also of agents that are no longer attached.
    last_contact_ms: BTreeMap<AgentId, u64>,
    /// The time at which another agent claimed each agent's id or address.
    probe_started_ms: BTreeMap<AgentId, u64>,
}

impl LastContact {
    /// An agent attached.
    pub fn attached(&mut self, agent: AgentId, now_ms: u64) {
        self.last_contact_ms.insert(agent, now_ms);
    }

    /// Records a message from an attached agent. Does nothing for one that was removed.
    pub fn record_contact(&mut self, agent: &AgentId, now_ms: u64) {
        if let Some(last_contact_ms) = self.last_contact_ms.get_mut(agent) {
            *last_contact_ms = now_ms;
        }
    }

    /// An agent was removed.
    pub fn removed(&mut self, agent: &AgentId) {
        self.last_contact_ms.remove(agent);
        self.probe_started_ms.remove(agent);
    }

    /// Returns the time of the last contact with an agent; `None` if there was none.
    #[must_use]
    pub fn last_ms(&self, agent: &AgentId) -> Option<u64> {
        self.last_contact_ms.get(agent).copied()
    }

    /// Starts a probe of the known `agent`, unless one is running. It sends nothing, since agents are pinged anyway.
    /// The result has `probe_started_ms` only if an earlier call started the probe.
    pub fn probe(
        &mut self,
        agent: &AgentId,
        is_attached: bool,
        leadership_began_ms: u64,
        now_ms: u64,
    ) -> ContactHistory {
        let probe_started_ms = self.probe_started_ms.get(agent).copied();
        let probe_started_ms =
            probe_started_ms.filter(|start_ms| now_ms.saturating_sub(*start_ms) < PROBE_VALID_MS);
        if probe_started_ms.is_none() {
            self.probe_started_ms.insert(agent.clone(), now_ms);
        }
        let last_contact_ms = self.last_ms(agent);
        ContactHistory {
            presence: if is_attached {
                AttachmentState::Attached
            } else if last_contact_ms.is_some() {
                AttachmentState::Left
            } else {
                AttachmentState::Unknown
            },
            last_contact_ms: last_contact_ms.unwrap_or(leadership_began_ms),
            probe_started_ms,
        }
    }
}
