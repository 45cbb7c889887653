//! Stored protobuf form of batches, which put several commands into one log entry.

use regency_state::{AtomicBatch, Batch, BatchedCommand};
use regency_stored_field::{Stored, StoredError, load_all, required_oneof, store_all};

use crate::proto;
use crate::proto::batch::item::Command as Proto;

impl Stored<proto::Batch> for Batch {
    fn store(&self) -> proto::Batch {
        proto::Batch {
            commands: store_all(&self.commands),
        }
    }

    fn load(message: proto::Batch) -> Result<Self, StoredError> {
        Ok(Self {
            commands: load_all(message.commands)?,
        })
    }
}

impl Stored<proto::batch::Item> for BatchedCommand {
    fn store(&self) -> proto::batch::Item {
        let command = match self {
            Self::ApplyReports(c) => Proto::ApplyReports(c.store()),
            Self::AcknowledgeUpdate(c) => Proto::AcknowledgeUpdate(c.store()),
            Self::DeclineOffers(c) => Proto::DeclineOffers(c.store()),
            Self::ReviveOffers(c) => Proto::ReviveOffers(c.store()),
        };
        proto::batch::Item {
            command: Some(command),
        }
    }

    fn load(message: proto::batch::Item) -> Result<Self, StoredError> {
        Ok(
            match required_oneof(message.command, "Batch.Item.command")? {
                Proto::ApplyReports(m) => Self::ApplyReports(Stored::load(m)?),
                Proto::AcknowledgeUpdate(m) => Self::AcknowledgeUpdate(Stored::load(m)?),
                Proto::DeclineOffers(m) => Self::DeclineOffers(Stored::load(m)?),
                Proto::ReviveOffers(m) => Self::ReviveOffers(Stored::load(m)?),
            },
        )
    }
}

impl Stored<proto::AtomicBatch> for AtomicBatch {
    fn store(&self) -> proto::AtomicBatch {
        let commands = self.commands.iter().map(|command| proto::Proposal {
            command: Some(super::store(command)),
            ..proto::Proposal::default()
        });
        proto::AtomicBatch {
            commands: commands.collect(),
        }
    }

    fn load(message: proto::AtomicBatch) -> Result<Self, StoredError> {
        let load = |inner: proto::Proposal| {
            super::load(required_oneof(inner.command, "AtomicBatch.commands")?)
        };
        Ok(Self {
            commands: message
                .commands
                .into_iter()
                .map(load)
                .collect::<Result<_, _>>()?,
        })
    }
}
