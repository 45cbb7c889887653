//! Stored protobuf form of finished offer operations whose status is not yet acknowledged.

use regency_state::model::FinishedOperation;
use regency_stored_field::{Stored, StoredError, load_id, load_u128, store_u128};
use regency_types::{OperationKey, UpdateUuid};

use crate::proto;

impl Stored<proto::FinishedOperation> for FinishedOperation {
    fn store(&self) -> proto::FinishedOperation {
        let Self {
            key,
            agent,
            uuid,
            info,
        } = self;
        proto::FinishedOperation {
            framework: key.framework.as_str().to_owned(),
            operation: key.operation.as_str().to_owned(),
            agent: agent.as_str().to_owned(),
            uuid: store_u128(uuid.0),
            info: info.clone(),
        }
    }

    fn load(message: proto::FinishedOperation) -> Result<Self, StoredError> {
        Ok(Self {
            key: OperationKey {
                framework: load_id(message.framework, "FinishedOperation.framework")?,
                operation: load_id(message.operation, "FinishedOperation.operation")?,
            },
            agent: load_id(message.agent, "FinishedOperation.agent")?,
            uuid: UpdateUuid(load_u128(&message.uuid, "FinishedOperation.uuid")?),
            info: message.info,
        })
    }
}
