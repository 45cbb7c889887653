//! Stored protobuf form of the commands that drain, deactivate, reactivate and remove agents.

use regency_state::{
    AgentDrained, DeactivateAgent, DrainAgent, ForgetAgents, MarkAgentGone, ReactivateAgent,
    SetEvacuation,
};
use regency_stored_field::{Stored, StoredError, load_id};
use regency_types::DurationMs;

use crate::agent::{load_evacuation, store_evacuation};
use crate::proto;

impl Stored<proto::DrainAgent> for DrainAgent {
    fn store(&self) -> proto::DrainAgent {
        proto::DrainAgent {
            agent: self.agent.as_str().to_owned(),
            max_grace_ms: self.max_grace.map(|grace| grace.0),
            mark_gone: self.mark_gone,
        }
    }

    fn load(message: proto::DrainAgent) -> Result<Self, StoredError> {
        Ok(Self {
            agent: load_id(message.agent, "DrainAgent.agent")?,
            max_grace: message.max_grace_ms.map(DurationMs),
            mark_gone: message.mark_gone,
        })
    }
}

impl Stored<proto::AgentDrained> for AgentDrained {
    fn store(&self) -> proto::AgentDrained {
        proto::AgentDrained {
            agent: self.agent.as_str().to_owned(),
        }
    }

    fn load(message: proto::AgentDrained) -> Result<Self, StoredError> {
        Ok(Self {
            agent: load_id(message.agent, "AgentDrained.agent")?,
        })
    }
}

impl Stored<proto::DeactivateAgent> for DeactivateAgent {
    fn store(&self) -> proto::DeactivateAgent {
        proto::DeactivateAgent {
            agent: self.agent.as_str().to_owned(),
        }
    }

    fn load(message: proto::DeactivateAgent) -> Result<Self, StoredError> {
        Ok(Self {
            agent: load_id(message.agent, "DeactivateAgent.agent")?,
        })
    }
}

impl Stored<proto::ReactivateAgent> for ReactivateAgent {
    fn store(&self) -> proto::ReactivateAgent {
        proto::ReactivateAgent {
            agent: self.agent.as_str().to_owned(),
        }
    }

    fn load(message: proto::ReactivateAgent) -> Result<Self, StoredError> {
        Ok(Self {
            agent: load_id(message.agent, "ReactivateAgent.agent")?,
        })
    }
}

impl Stored<proto::MarkAgentGone> for MarkAgentGone {
    fn store(&self) -> proto::MarkAgentGone {
        proto::MarkAgentGone {
            agent: self.agent.as_str().to_owned(),
        }
    }

    fn load(message: proto::MarkAgentGone) -> Result<Self, StoredError> {
        Ok(Self {
            agent: load_id(message.agent, "MarkAgentGone.agent")?,
        })
    }
}

impl Stored<proto::ForgetAgents> for ForgetAgents {
    fn store(&self) -> proto::ForgetAgents {
        proto::ForgetAgents {
            agents: self
                .agents
                .iter()
                .map(|agent| agent.as_str().to_owned())
                .collect(),
        }
    }

    fn load(message: proto::ForgetAgents) -> Result<Self, StoredError> {
        let agents = message.agents.into_iter();
        let agents = agents.map(|agent| load_id(agent, "ForgetAgents.agents"));
        Ok(Self {
            agents: agents.collect::<Result<_, _>>()?,
        })
    }
}

impl Stored<proto::SetEvacuation> for SetEvacuation {
    fn store(&self) -> proto::SetEvacuation {
        proto::SetEvacuation {
            agent: self.agent.to_string(),
            evacuation: store_evacuation(self.evacuation),
        }
    }

    fn load(message: proto::SetEvacuation) -> Result<Self, StoredError> {
        Ok(Self {
            agent: load_id(message.agent, "SetEvacuation.agent")?,
            evacuation: load_evacuation(message.evacuation)?,
        })
    }
}
