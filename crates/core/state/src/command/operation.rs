//! Commands for offer operations on resources: reservations and persistent volumes.

use bytes::Bytes;
use regency_resources::{Milli, Resources};
use regency_types::{AgentId, OperationKey, UpdateUuid};

use crate::model::OperationKind;

/// An operation on resources. The names follow those of `mesos.v1.Offer.Operation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResourceOperation {
    /// Reserve; the resources as they are afterwards, innermost reservation included.
    Reserve(Resources),
    /// Replace the reservations of `source` by the reservations of `resources` in one step (RESERVE with `source`).
    /// For operators only, as in Mesos.
    UpdateReservation {
        /// The resources as they are before.
        source: Resources,
        /// The same resources after the change.
        resources: Resources,
    },
    /// Take the innermost reservation away; the resources as they are before.
    Unreserve(Resources),
    /// Make persistent volumes; as they are afterwards.
    Create(Resources),
    /// Destroy persistent volumes and their data.
    Destroy(Resources),
    /// Add disk to a volume.
    GrowVolume {
        /// The volume as it is.
        volume: Resources,
        /// The disk to add.
        addition: Resources,
    },
    /// Take disk from a volume.
    ShrinkVolume {
        /// The volume as it is.
        volume: Resources,
        /// The amount to subtract.
        subtract: Milli,
    },
}

impl From<&ResourceOperation> for OperationKind {
    fn from(operation: &ResourceOperation) -> Self {
        match operation {
            ResourceOperation::Reserve(_) | ResourceOperation::UpdateReservation { .. } => {
                Self::Reserve
            }
            ResourceOperation::Unreserve(_) => Self::Unreserve,
            ResourceOperation::Create(_) => Self::Create,
            ResourceOperation::Destroy(_) => Self::Destroy,
            ResourceOperation::GrowVolume { .. } => Self::GrowVolume,
            ResourceOperation::ShrinkVolume { .. } => Self::ShrinkVolume,
        }
    }
}

/// An operation of an ACCEPT that turns resources into others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConversionSpec {
    /// Set if the framework requests operation feedback.
    pub feedback: Option<Feedback>,
    /// The operation, or the error if the API layer already refused it.
    pub operation: Result<ResourceOperation, InvalidOperation>,
}

/// An operation that the API layer refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidOperation {
    /// The kind of the refused operation; `None` if the entry does not record it.
    pub kind: Option<OperationKind>,
    /// A human-readable error message.
    pub message: String,
}

/// A framework's request for status updates on an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feedback {
    /// The operation's id as the framework gave it.
    pub id: String,
    /// The UUID of the status that reports the operation as finished.
    pub uuid: UpdateUuid,
    /// The encoded `mesos.v1.Offer.Operation`.
    pub info: Bytes,
}

/// An operator changes the resources of an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyOperation {
    /// The agent whose resources change.
    pub agent: AgentId,
    /// The operation.
    pub operation: ResourceOperation,
    /// The requesting principal, if known.
    pub principal: Option<String>,
}

/// A framework acknowledges the status of a finished operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcknowledgeOperation {
    /// The operation.
    pub operation: OperationKey,
    /// The acknowledged status.
    pub uuid: UpdateUuid,
}
