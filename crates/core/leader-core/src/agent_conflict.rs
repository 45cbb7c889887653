//! Conflicts between an attaching agent and a registered one with the same id or address that may still run.
//!
//! An agent on a cloned machine, or started on a copied work directory, has the checkpoints of the original. If
//! admitted, it would report the original's tasks as lost. A rebooted agent looks the same, but then the earlier one no
//! longer answers pings. Likewise, an agent that lost its checkpoints supersedes the one at its address, but one that
//! merely advertises the same address must not.
//!
//! So the leader *probes* the registered agent: it notes the time of the claim, and waits for a later message.
//! [`ConflictingAgent::find`] detects the conflict, and [`ConflictingAgent::judge`] decides it from that probe. The
//! verdict is an [`AddressConflict`], also when the conflict is about an id. [`ConflictingAgent::refusal`] turns the
//! verdict into the response to the attaching agent.

use regency_state::State;
use regency_state::model::Agent;
use regency_types::{AgentId, BootId, DurationMs};

use crate::session::message::Reason;
use crate::session::{AttachRequest, find_known_agent};

/// The identity that an attaching agent claims from a registered one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// Its id, from the same boot of the machine but at another address.
    Id,
    /// Its id, from another boot.
    IdAfterReboot,
    /// Its address, with other checkpoints.
    Address,
}

/// The registered agent that an attaching one would replace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConflictingAgent {
    /// Its id.
    pub agent: AgentId,
    /// The agent's address.
    pub address: String,
    /// The boot id of its machine.
    pub boot: BootId,
    /// The identity that is claimed.
    pub claim: Claim,
}

impl ConflictingAgent {
    fn new(agent: &Agent, claim: Claim) -> Self {
        Self {
            agent: agent.id.clone(),
            address: agent.spec.address.clone(),
            boot: agent.boot,
            claim,
        }
    }

    /// The agent that `attach` would replace if admitted; `None` if there is no conflict.
    ///
    /// `is_from_former_cluster` is whether the attaching agent still names another cluster as its own, as after a
    /// restore from a backup. This cluster may then know it under a different id than the one that it sends.
    #[must_use]
    pub fn find(
        state: &State,
        attach: &AttachRequest,
        is_from_former_cluster: bool,
    ) -> Option<Self> {
        let Some(agent) = find_known_agent(state, attach, is_from_former_cluster) else {
            let same_address = state.agents_at(&attach.spec.address).next();
            return same_address.map(|agent| Self::new(agent, Claim::Address));
        };
        if agent.boot != attach.boot {
            return Some(Self::new(agent, Claim::IdAfterReboot));
        }
        let moved = agent.spec.address != attach.spec.address;
        moved.then(|| Self::new(agent, Claim::Id))
    }

    /// Returns why an agent that would replace this one is refused; `None` if it is not.
    #[must_use]
    pub fn refusal(&self, conflict: AddressConflict) -> Option<(Reason, String)> {
        let agent = &self.agent;
        let address = &self.address;
        Some(match conflict {
            AddressConflict::Free => return None,
            AddressConflict::Unclear => {
                let message =
                    format!("waiting to see whether agent {agent} at {address} still runs");
                (Reason::Retry, message)
            }
            AddressConflict::Taken if self.claim == Claim::Address => {
                let message = format!(
                    "agent {agent} has the address {address} and answers; give this one an address of its \
                     own, with --ip or --advertise-ip and --port"
                );
                (Reason::BadInfo, message)
            }
            AddressConflict::Taken => {
                // `WrongEpoch` means that the id belongs to another checkpoint directory. It stops the attaching agent.
                let message = format!("agent {agent} runs at {address}, boot {}", self.boot);
                (Reason::WrongEpoch, message)
            }
        })
    }

    /// Decides whether this agent may be replaced at `now_ms`. After `timeout` without contact it
    /// counts as gone.
    #[must_use]
    pub fn judge(
        &self,
        contact: ContactHistory,
        now_ms: u64,
        timeout: DurationMs,
    ) -> AddressConflict {
        // A closed stream suffices only for an agent that moved to another address. For other
        // claims a wrong decision would end tasks, and the registered agent may just be
        // reconnecting.
        let moved = contact.presence == AttachmentState::Left && self.claim == Claim::Id;
        if moved || now_ms.saturating_sub(contact.last_contact_ms) >= timeout.0 {
            return AddressConflict::Free;
        }
        let has_answered = contact
            .probe_started_ms
            .is_some_and(|started_ms| contact.last_contact_ms > started_ms);
        if has_answered && contact.presence == AttachmentState::Attached {
            AddressConflict::Taken
        } else {
            AddressConflict::Unclear
        }
    }
}

/// This leader's contact with a conflicting agent; all times are from its own monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContactHistory {
    /// Whether it is attached.
    pub presence: AttachmentState,
    /// The time of the last contact with the agent, or else of this leader's start.
    pub last_contact_ms: u64,
    /// The time at which another agent claimed its id or address.
    pub probe_started_ms: Option<u64>,
}

/// The state of an agent's attachment to this leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttachmentState {
    /// Its stream is open.
    Attached,
    /// Its stream has ended.
    Left,
    /// It has not attached in this term.
    Unknown,
}

/// The verdict on a conflict about an address or an id: whether the registered agent may be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressConflict {
    /// The agent is gone.
    Free,
    /// The probe has neither been answered nor timed out yet.
    Unclear,
    /// It answered.
    Taken,
}
