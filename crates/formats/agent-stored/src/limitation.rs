//! Protobuf conversion of container limitations (such as an exceeded memory or disk limit) in agent checkpoints.

use regency_agent_core::{Limitation, LimitationKind};
use regency_stored_field::{Stored, StoredError};

use crate::proto;
use crate::task::unknown_enum_number;

impl Stored<proto::Limitation> for Limitation {
    fn store(&self) -> proto::Limitation {
        use proto::LimitationKind as ProtoEnum;
        let Self {
            kind,
            message,
            resources,
        } = self;
        let kind = match kind {
            LimitationKind::Memory => ProtoEnum::Memory,
            LimitationKind::Disk => ProtoEnum::Disk,
            LimitationKind::Other => ProtoEnum::Other,
            LimitationKind::Setup => ProtoEnum::Setup,
        };
        proto::Limitation {
            kind: kind.into(),
            message: message.clone(),
            resources: resources.clone(),
        }
    }

    fn load(message: proto::Limitation) -> Result<Self, StoredError> {
        use proto::LimitationKind as ProtoEnum;
        let kind = match message.kind() {
            ProtoEnum::Memory => LimitationKind::Memory,
            ProtoEnum::Disk => LimitationKind::Disk,
            ProtoEnum::Other => LimitationKind::Other,
            ProtoEnum::Setup => LimitationKind::Setup,
            ProtoEnum::Unspecified => {
                return Err(unknown_enum_number(message.kind, "Limitation.kind"));
            }
        };
        Ok(Self {
            kind,
            message: message.message,
            resources: message.resources,
        })
    }
}
