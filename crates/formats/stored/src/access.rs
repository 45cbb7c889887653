//! Stored protobuf form of access control: the audit trail, owners of ids, and the removal of secrets.

use regency_state::model::{AuditRecord, OwnedId};
use regency_state::{Audited, RemoveSecrets, SetOwner};
use regency_stored_field::{Stored, StoredError, load_id, required_oneof};
use regency_types::{Generation, TaskKey, WallTime};

use crate::proto::owner::Owned as ProtoOwnedId;
use crate::{command, proto};

impl Stored<proto::Audited> for Audited {
    fn store(&self) -> proto::Audited {
        let inner = self.command.as_ref().map(|inner| proto::Proposal {
            command: Some(command::store(inner)),
            ..proto::Proposal::default()
        });
        proto::Audited {
            principal: self.principal.clone(),
            action: self.action.clone(),
            object: self.object.clone(),
            inner: inner.map(Box::new),
        }
    }

    fn load(message: proto::Audited) -> Result<Self, StoredError> {
        let inner = message
            .inner
            .map(|inner| command::load(required_oneof(inner.command, "Audited.inner")?));
        Ok(Self {
            principal: message.principal,
            action: message.action,
            object: message.object,
            command: inner.transpose()?.map(Box::new),
        })
    }
}

impl Stored<proto::AuditRecord> for AuditRecord {
    fn store(&self) -> proto::AuditRecord {
        proto::AuditRecord {
            index: self.index,
            wall_ms: self.wall.0,
            principal: self.principal.clone(),
            action: self.action.clone(),
            object: self.object.clone(),
        }
    }

    fn load(message: proto::AuditRecord) -> Result<Self, StoredError> {
        Ok(Self {
            index: message.index,
            wall: WallTime(message.wall_ms),
            principal: message.principal,
            action: message.action,
            object: message.object,
        })
    }
}

pub(crate) fn store_owner(owned: &OwnedId, principal: &str) -> proto::Owner {
    let owned = match owned {
        OwnedId::Agent(agent) => ProtoOwnedId::Agent(agent.as_str().to_owned()),
        OwnedId::Framework(framework) => ProtoOwnedId::Framework(framework.as_str().to_owned()),
    };
    proto::Owner {
        owned: Some(owned),
        principal: principal.to_owned(),
    }
}

impl Stored<proto::Owner> for SetOwner {
    fn store(&self) -> proto::Owner {
        store_owner(&self.owned, &self.principal)
    }

    fn load(message: proto::Owner) -> Result<Self, StoredError> {
        let owned = match required_oneof(message.owned, "Owner.owned")? {
            ProtoOwnedId::Agent(agent) => OwnedId::Agent(load_id(agent, "Owner.agent")?),
            ProtoOwnedId::Framework(framework) => {
                OwnedId::Framework(load_id(framework, "Owner.framework")?)
            }
        };
        Ok(Self {
            owned,
            principal: message.principal,
        })
    }
}

impl Stored<proto::RemoveSecrets> for RemoveSecrets {
    fn store(&self) -> proto::RemoveSecrets {
        proto::RemoveSecrets {
            framework: self.task.framework.as_str().to_owned(),
            task: self.task.task.as_str().to_owned(),
            generation: self.generation.0,
            info: self.info.clone(),
        }
    }

    fn load(message: proto::RemoveSecrets) -> Result<Self, StoredError> {
        let task = TaskKey {
            framework: load_id(message.framework, "RemoveSecrets.framework")?,
            task: load_id(message.task, "RemoveSecrets.task")?,
        };
        Ok(Self {
            task,
            generation: Generation(message.generation),
            info: message.info,
        })
    }
}
