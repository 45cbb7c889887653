//! Protobuf conversion of the members of tasks in agent checkpoints.
//!
//! The *members* of a task are its init steps and sidecars.

use regency_agent_core::{
    ContainerId, LaunchId, Member, MemberPhase, MemberProgress, MemberSpec, ProcessRef,
};
use regency_stored_field::{
    Stored, StoredError, load_all, load_optional, load_u128, required, store_all, store_u128,
};

use crate::proto::{self, member::Phase};

impl Stored<proto::MemberProgress> for MemberProgress {
    fn store(&self) -> proto::MemberProgress {
        let Self {
            members,
            has_run,
            pending_terminal_update,
        } = self;
        proto::MemberProgress {
            members: store_all(members),
            has_run: *has_run,
            outcome: pending_terminal_update.as_ref().map(Stored::store),
        }
    }

    fn load(message: proto::MemberProgress) -> Result<Self, StoredError> {
        Ok(Self {
            members: load_all(message.members)?,
            has_run: message.has_run,
            pending_terminal_update: load_optional(message.outcome)?,
        })
    }
}

impl Stored<proto::Member> for Member {
    fn store(&self) -> proto::Member {
        let Self {
            id,
            container,
            spec: MemberSpec { name, is_sidecar },
            phase,
        } = self;
        let phase = match phase {
            MemberPhase::Pending => Phase::Pending(proto::Nothing {}),
            MemberPhase::Started(process) => Phase::Started(process.store()),
            MemberPhase::Running(process) => Phase::Running(process.store()),
            MemberPhase::Ended => Phase::Ended(proto::Nothing {}),
        };
        proto::Member {
            id: Some(id.store()),
            container: store_u128(container.0),
            name: name.clone(),
            is_sidecar: *is_sidecar,
            phase: Some(phase),
        }
    }

    fn load(message: proto::Member) -> Result<Self, StoredError> {
        let phase = match required(message.phase, "Member.phase")? {
            Phase::Pending(proto::Nothing {}) => MemberPhase::Pending,
            Phase::Started(process) => MemberPhase::Started(ProcessRef::load(process)?),
            Phase::Running(process) => MemberPhase::Running(ProcessRef::load(process)?),
            Phase::Ended(proto::Nothing {}) => MemberPhase::Ended,
        };
        Ok(Self {
            id: LaunchId::load(required(message.id, "Member.id")?)?,
            container: ContainerId(load_u128(&message.container, "Member.container")?),
            spec: MemberSpec {
                name: message.name,
                is_sidecar: message.is_sidecar,
            },
            phase,
        })
    }
}
