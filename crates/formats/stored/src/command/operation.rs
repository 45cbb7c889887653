//! Stored protobuf form of the commands for operations on resources: reservations and persistent volumes.

use regency_resources::{Milli, Resources};
use regency_state::model::OperationKind;
use regency_state::{
    AcknowledgeOperation, ApplyOperation, ConversionSpec, Feedback, InvalidOperation,
    ResourceOperation,
};
use regency_stored_field::{
    Stored, StoredError, load_id, load_u128, required, required_oneof, store_u128,
};
use regency_types::{OperationKey, UpdateUuid};

use crate::proto;

impl Stored<proto::Conversion> for ConversionSpec {
    fn store(&self) -> proto::Conversion {
        let kind = self
            .operation
            .as_ref()
            .err()
            .and_then(|invalid| invalid.kind);
        proto::Conversion {
            feedback: self.feedback.as_ref().map(Stored::store),
            what: Some(match &self.operation {
                Ok(operation) => proto::conversion::What::Operation(operation.store()),
                Err(invalid) => proto::conversion::What::Invalid(invalid.message.clone()),
            }),
            invalid_type: kind.map_or(0, OperationKind::number),
        }
    }

    fn load(stored: proto::Conversion) -> Result<Self, StoredError> {
        Ok(Self {
            feedback: stored.feedback.map(Feedback::load).transpose()?,
            operation: match required_oneof(stored.what, "Conversion.what")? {
                proto::conversion::What::Operation(operation) => {
                    Ok(ResourceOperation::load(operation)?)
                }
                proto::conversion::What::Invalid(message) => Err(InvalidOperation {
                    kind: load_operation_kind(stored.invalid_type)?,
                    message,
                }),
            },
        })
    }
}

/// Loads an operation kind; 0 means `None`.
fn load_operation_kind(number: u32) -> Result<Option<OperationKind>, StoredError> {
    let what = "Conversion.invalid_type";
    let kind = OperationKind::from_number(number);
    if kind.is_none() && number != 0 {
        return Err(StoredError::Unknown { what });
    }
    Ok(kind)
}

impl Stored<proto::Feedback> for Feedback {
    fn store(&self) -> proto::Feedback {
        proto::Feedback {
            id: self.id.clone(),
            uuid: store_u128(self.uuid.0),
            info: self.info.clone(),
        }
    }

    fn load(message: proto::Feedback) -> Result<Self, StoredError> {
        Ok(Self {
            id: message.id,
            uuid: UpdateUuid(load_u128(&message.uuid, "Feedback.uuid")?),
            info: message.info,
        })
    }
}

impl Stored<proto::ResourceOperation> for ResourceOperation {
    fn store(&self) -> proto::ResourceOperation {
        use proto::resource_operation::{self as stored, Operation as ProtoOperation};
        let operation = match self {
            Self::Reserve(resources) => ProtoOperation::Reserve(resources.store()),
            Self::Unreserve(resources) => ProtoOperation::Unreserve(resources.store()),
            Self::UpdateReservation { source, resources } => {
                ProtoOperation::ReserveAnew(stored::ReserveAnew {
                    source: Some(source.store()),
                    resources: Some(resources.store()),
                })
            }
            Self::Create(volumes) => ProtoOperation::Create(volumes.store()),
            Self::Destroy(volumes) => ProtoOperation::Destroy(volumes.store()),
            Self::GrowVolume { volume, addition } => {
                ProtoOperation::GrowVolume(stored::GrowVolume {
                    volume: Some(volume.store()),
                    addition: Some(addition.store()),
                })
            }
            Self::ShrinkVolume { volume, subtract } => {
                ProtoOperation::ShrinkVolume(stored::ShrinkVolume {
                    volume: Some(volume.store()),
                    subtract: subtract.0,
                })
            }
        };
        proto::ResourceOperation {
            operation: Some(operation),
        }
    }

    fn load(message: proto::ResourceOperation) -> Result<Self, StoredError> {
        use proto::resource_operation::Operation as ProtoOperation;
        Ok(
            match required_oneof(message.operation, "ResourceOperation.operation")? {
                ProtoOperation::Reserve(m) => Self::Reserve(Resources::load(m)?),
                ProtoOperation::Unreserve(m) => Self::Unreserve(Resources::load(m)?),
                ProtoOperation::ReserveAnew(m) => Self::UpdateReservation {
                    source: Resources::load(required(m.source, "ReserveAnew.source")?)?,
                    resources: Resources::load(required(m.resources, "ReserveAnew.resources")?)?,
                },
                ProtoOperation::Create(m) => Self::Create(Resources::load(m)?),
                ProtoOperation::Destroy(m) => Self::Destroy(Resources::load(m)?),
                ProtoOperation::GrowVolume(m) => Self::GrowVolume {
                    volume: Resources::load(required(m.volume, "GrowVolume.volume")?)?,
                    addition: Resources::load(required(m.addition, "GrowVolume.addition")?)?,
                },
                ProtoOperation::ShrinkVolume(m) => Self::ShrinkVolume {
                    volume: Resources::load(required(m.volume, "ShrinkVolume.volume")?)?,
                    subtract: Milli(m.subtract),
                },
            },
        )
    }
}

impl Stored<proto::ApplyOperation> for ApplyOperation {
    fn store(&self) -> proto::ApplyOperation {
        proto::ApplyOperation {
            agent: self.agent.as_str().to_owned(),
            operation: Some(self.operation.store()),
            principal: self.principal.clone(),
        }
    }

    fn load(message: proto::ApplyOperation) -> Result<Self, StoredError> {
        let operation = required(message.operation, "ApplyOperation.operation")?;
        Ok(Self {
            agent: load_id(message.agent, "ApplyOperation.agent")?,
            operation: ResourceOperation::load(operation)?,
            principal: message.principal,
        })
    }
}

impl Stored<proto::AcknowledgeOperation> for AcknowledgeOperation {
    fn store(&self) -> proto::AcknowledgeOperation {
        proto::AcknowledgeOperation {
            framework: self.operation.framework.as_str().to_owned(),
            operation: self.operation.operation.as_str().to_owned(),
            uuid: store_u128(self.uuid.0),
        }
    }

    fn load(message: proto::AcknowledgeOperation) -> Result<Self, StoredError> {
        Ok(Self {
            operation: OperationKey {
                framework: load_id(message.framework, "AcknowledgeOperation.framework")?,
                operation: load_id(message.operation, "AcknowledgeOperation.operation")?,
            },
            uuid: UpdateUuid(load_u128(&message.uuid, "AcknowledgeOperation.uuid")?),
        })
    }
}
