//! Stored protobuf form of the commands that kill a task and acknowledge a status update.

use regency_state::{AcknowledgeUpdate, KillTask};
use regency_stored_field::{
    Stored, StoredError, load_id, load_optional_id, load_u128, required, store_u128,
};
use regency_types::{DurationMs, TaskKey, UpdateUuid};

use crate::proto;

impl Stored<proto::KillTask> for KillTask {
    fn store(&self) -> proto::KillTask {
        proto::KillTask {
            task: Some(self.task.store()),
            agent: self.agent.as_ref().map(|agent| agent.as_str().to_owned()),
            grace_ms: self.grace.map(|grace| grace.0),
        }
    }

    fn load(message: proto::KillTask) -> Result<Self, StoredError> {
        Ok(Self {
            task: TaskKey::load(required(message.task, "KillTask.task")?)?,
            agent: load_optional_id(message.agent, "KillTask.agent")?,
            grace: message.grace_ms.map(DurationMs),
        })
    }
}

impl Stored<proto::AcknowledgeUpdate> for AcknowledgeUpdate {
    fn store(&self) -> proto::AcknowledgeUpdate {
        proto::AcknowledgeUpdate {
            task: Some(self.task.store()),
            agent: self.agent.as_str().to_owned(),
            uuid: store_u128(self.uuid.0),
        }
    }

    fn load(message: proto::AcknowledgeUpdate) -> Result<Self, StoredError> {
        Ok(Self {
            task: TaskKey::load(required(message.task, "AcknowledgeUpdate.task")?)?,
            agent: load_id(message.agent, "AcknowledgeUpdate.agent")?,
            uuid: UpdateUuid(load_u128(&message.uuid, "AcknowledgeUpdate.uuid")?),
        })
    }
}
