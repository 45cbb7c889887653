//! Stored protobuf form of the commands that let others share an entry.

use regency_state::{AtomicBatch, Batch, BatchedCommand};
use regency_stored_field::{Stored, StoredError, load_all, required_oneof, store_all};

use crate::proto;
use crate::proto::batch::item::Command as Choice;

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
            Self::ApplyReports(c) => Choice::ApplyReports(c.store()),
            Self::AcknowledgeUpdate(c) => Choice::AcknowledgeUpdate(c.store()),
            Self::DeclineOffers(c) => Choice::DeclineOffers(c.store()),
            Self::ReviveOffers(c) => Choice::ReviveOffers(c.store()),
        };
        proto::batch::Item {
            command: Some(command),
        }
    }

    fn load(message: proto::batch::Item) -> Result<Self, StoredError> {
        Ok(
            match required_oneof(message.command, "Batch.Item.command")? {
                Choice::ApplyReports(m) => Self::ApplyReports(Stored::load(m)?),
                Choice::AcknowledgeUpdate(m) => Self::AcknowledgeUpdate(Stored::load(m)?),
                Choice::DeclineOffers(m) => Self::DeclineOffers(Stored::load(m)?),
                Choice::ReviveOffers(m) => Self::ReviveOffers(Stored::load(m)?),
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
