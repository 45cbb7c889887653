//! Commands on agents: register, suspect, mark unreachable, drain, deactivate, mark gone, forget.

use regency_types::{AgentEpoch, AgentId, BootId, ClusterTime, DurationMs};

use crate::model::{AgentSpec, Evacuation};

/// Registers an agent that has no id. A retry with the same epoch gets the same id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterAgent {
    /// The identity of the agent's checkpoint directory.
    pub epoch: AgentEpoch,
    /// The boot id of the agent's machine, which changes at each reboot.
    pub boot: BootId,
    /// Its description.
    pub spec: AgentSpec,
}

/// Updates a known agent that reconnects with a new description, after a reboot, or after it was marked unreachable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReregisterAgent {
    /// Its id.
    pub agent: AgentId,
    /// The identity of the agent's checkpoint directory; must be the registered one.
    pub epoch: AgentEpoch,
    /// The boot id of the agent's machine, which changes at each reboot.
    pub boot: BootId,
    /// Its current description.
    pub spec: AgentSpec,
}

/// Records since when agents are silent, so that a change of leader does not forget it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuspectAgents {
    /// The agents, each with the time since which it has been silent.
    pub agents: Vec<(AgentId, ClusterTime)>,
}

/// Records that suspected agents are in contact again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClearSuspicion {
    /// The agents.
    pub agents: Vec<AgentId>,
}

/// An agent was silent for too long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkAgentUnreachable {
    /// The agent.
    pub agent: AgentId,
}

/// Deactivates an agent and kills all its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainAgent {
    /// The agent.
    pub agent: AgentId,
    /// The longest grace of a task; `None`: the task's own.
    pub max_grace: Option<DurationMs>,
    /// Whether the agent is marked gone once it is empty.
    pub mark_gone: bool,
}

/// Completes the drain of an agent that has no task and no unacknowledged operation left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentDrained {
    /// The agent.
    pub agent: AgentId,
}

/// Stops offers of an agent's resources. Its tasks keep running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeactivateAgent {
    /// The agent.
    pub agent: AgentId,
}

/// Resumes offers of a deactivated agent's resources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReactivateAgent {
    /// The agent.
    pub agent: AgentId,
}

/// An operator declares an agent permanently gone. It is refused if it returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkAgentGone {
    /// The agent.
    pub agent: AgentId,
}

/// Removes gone and unreachable agents from the state. The leader selects them by its limits on their age and
/// number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgetAgents {
    /// The agents.
    pub agents: Vec<AgentId>,
}

/// Begins or ends the evacuation of an agent, which empties the agent without killing tasks.
///
/// An operator's decision outranks the leader's. So an evacuation for scale-in is ignored if the agent is deactivated,
/// and an evacuation for maintenance is ignored if the agent is already drained or evacuated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetEvacuation {
    /// The agent.
    pub agent: AgentId,
    /// `None` ends an evacuation that a leader began. Operators end theirs with [`ReactivateAgent`].
    pub evacuation: Option<Evacuation>,
}
