//! The drains of a restored backup.
//!
//! The original cluster may have ended a drain after the backup, and used the agent again. So each drain is *held*:
//! moved from the agent's record into a document, until an operator resumes or discards it. Those documents are a
//! stored format.
//!
//! A *drain* kills the tasks of an agent. An *evacuation* is its gentle form, which moves app instances to other agents.

use std::fmt;

use regency_state::model::{Agent, AgentPhase, Evacuation};
use regency_state::{
    AtomicBatch, Command, DeactivateAgent, DocumentWrite, DrainAgent, ReactivateAgent,
    SetEvacuation, State,
};
use regency_types::{AgentId, DurationMs};
use serde::{Deserialize, Serialize};

use super::HOLDS_PER_ENTRY_MAX;
use crate::document;

pub(super) const DRAIN_PREFIX: &str = "restore/drain/";

/// An operator's decision on the held drains and maintenance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrainRelease {
    /// They take effect as in the backup.
    Resume,
    /// They are over, and their agents are used again.
    Discard,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct HeldDrain {
    agent: AgentId,
    pub(super) hostname: String,
    #[serde(rename = "is_gentle")]
    is_evacuation: bool,
    mark_gone: bool,
    max_grace: Option<DurationMs>,
}

impl HeldDrain {
    /// Evacuations for scaling and maintenance are not kept: the leader decides them again.
    fn from_agent(agent: &Agent) -> Option<Self> {
        let mark_gone = match (agent.drain, agent.evacuation) {
            (Some(drain), _) => drain.mark_gone,
            (None, Some(Evacuation::Drain)) => false,
            (None, Some(Evacuation::Decommission)) => true,
            (None, Some(Evacuation::ScaleIn | Evacuation::Maintenance) | None) => return None,
        };
        Some(Self {
            agent: agent.id.clone(),
            hostname: agent.spec.hostname.clone(),
            is_evacuation: agent.drain.is_none(),
            mark_gone,
            max_grace: agent.drain.and_then(|drain| drain.max_grace),
        })
    }

    /// The agent of this drain, unless an operator has reactivated, drained or removed it since.
    pub(super) fn agent_if_still_held<'a>(&self, state: &'a State) -> Option<&'a Agent> {
        let agent: &Agent = state.agent(&self.agent)?;
        // Holding a drain leaves the agent deactivated and without a drain, so any drain that it has now is a new one.
        let has_new_drain = Self::from_agent(agent).is_some();
        let is_still_held = agent.deactivated && !has_new_drain;
        if is_still_held { Some(agent) } else { None }
    }

    /// The command that resumes or discards the drain. `None` if the state would refuse it because
    /// of maintenance; the agent then stays deactivated.
    pub(super) fn release_command(&self, state: &State, mode: DrainRelease) -> Option<Command> {
        let agent_record = self.agent_if_still_held(state)?;
        let is_down = matches!(agent_record.phase, AgentPhase::Down { .. });
        // An agent that is down for maintenance normally cannot be reactivated. The exception is an agent that has yet
        // to send its inventory, the list of its tasks, after the restore: its maintenance may be long over.
        let can_be_reactivated = !is_down || agent_record.awaits_inventory;
        match mode {
            DrainRelease::Discard if can_be_reactivated => {
                Some(Command::ReactivateAgent(ReactivateAgent {
                    agent: self.agent.clone(),
                }))
            }
            DrainRelease::Resume if !is_down => self.resume_command(state, agent_record),
            DrainRelease::Discard | DrainRelease::Resume => None,
        }
    }

    fn resume_command(&self, state: &State, agent_record: &Agent) -> Option<Command> {
        let agent = self.agent.clone();
        if self.is_evacuation {
            let evacuation = Some(if self.mark_gone {
                Evacuation::Decommission
            } else {
                Evacuation::Drain
            });
            return Some(Command::SetEvacuation(SetEvacuation { agent, evacuation }));
        }
        let is_scheduled_for_maintenance = state.scheduled_machine_of(&agent_record.spec).is_some();
        if is_scheduled_for_maintenance {
            return None;
        }
        Some(Command::DrainAgent(DrainAgent {
            agent,
            max_grace: self.max_grace,
            mark_gone: self.mark_gone,
        }))
    }
}

impl fmt::Display for HeldDrain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = if self.is_evacuation {
            "moves its instances"
        } else {
            "kills its tasks"
        };
        let end = if self.mark_gone {
            " and marks it gone"
        } else {
            ""
        };
        write!(f, "the drain of agent {} ({effect}{end})", self.hostname)
    }
}

/// The writes that save each drain as a hold.
pub(super) fn hold_writes(state: &State) -> Vec<DocumentWrite> {
    let drains = state.agents().filter_map(|agent| {
        let key = format!("{DRAIN_PREFIX}{}", agent.id);
        let hold = HeldDrain::from_agent(agent)?;
        Some(document::put(state, key, &hold, None))
    });
    drains.collect()
}

/// The log entries that remove all drains from the state.
pub(super) fn clearing_commands(state: &State) -> Vec<Command> {
    let leaving: Vec<_> = state
        .agents()
        .filter(|it| it.drain.is_some() || it.evacuation.is_some())
        .collect();
    let entries = leaving.chunks(HOLDS_PER_ENTRY_MAX).map(|agents| {
        let mut commands = Vec::new();
        for agent in agents {
            commands.extend(commands_to_end_drain(agent));
        }
        Command::AtomicBatch(AtomicBatch { commands })
    });
    entries.collect()
}

/// An agent that an operator had taken out of use stays deactivated.
fn commands_to_end_drain(agent: &Agent) -> Vec<Command> {
    let deactivate = Command::DeactivateAgent(DeactivateAgent {
        agent: agent.id.clone(),
    });
    let reactivate = Command::ReactivateAgent(ReactivateAgent {
        agent: agent.id.clone(),
    });
    let was_deactivated_by_operator =
        agent.deactivated && agent.evacuation != Some(Evacuation::ScaleIn);
    // Only a reactivation ends every kind of drain, and it needs a deactivated agent.
    if was_deactivated_by_operator {
        vec![deactivate.clone(), reactivate, deactivate]
    } else {
        vec![deactivate, reactivate]
    }
}
