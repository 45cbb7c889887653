//! Stored protobuf form of batches, which put several commands into one log entry.

use regency_state::{AtomicBatch, Batch, Command};
use regency_stored_field::{Stored, StoredError, required_oneof};

use crate::proto;
use crate::proto::batch::item::Command as Proto;

impl Stored<proto::Batch> for Batch {
    fn store(&self) -> proto::Batch {
        proto::Batch {
            commands: self.commands.iter().map(store_item).collect(),
        }
    }

    fn load(message: proto::Batch) -> Result<Self, StoredError> {
        Ok(Self {
            commands: message
                .commands
                .into_iter()
                .map(load_item)
                .collect::<Result<_, _>>()?,
        })
    }
}

fn store_item(command: &Command) -> proto::batch::Item {
    let command = match command {
        Command::ApplyReports(c) => Proto::ApplyReports(c.store()),
        Command::AcknowledgeUpdate(c) => Proto::AcknowledgeUpdate(c.store()),
        Command::DeclineOffers(c) => Proto::DeclineOffers(c.store()),
        Command::ReviveOffers(c) => Proto::ReviveOffers(c.store()),
        other => Proto::Other(store_inner(other)),
    };
    proto::batch::Item {
        command: Some(command),
    }
}

fn load_item(message: proto::batch::Item) -> Result<Command, StoredError> {
    Ok(
        match required_oneof(message.command, "Batch.Item.command")? {
            Proto::ApplyReports(m) => Command::ApplyReports(Stored::load(m)?),
            Proto::AcknowledgeUpdate(m) => Command::AcknowledgeUpdate(Stored::load(m)?),
            Proto::DeclineOffers(m) => Command::DeclineOffers(Stored::load(m)?),
            Proto::ReviveOffers(m) => Command::ReviveOffers(Stored::load(m)?),
            Proto::Other(m) => super::load(required_oneof(m.command, "Batch.Item.other")?)?,
        },
    )
}

fn store_inner(command: &Command) -> proto::Proposal {
    proto::Proposal {
        command: Some(super::store(command)),
        ..proto::Proposal::default()
    }
}

impl Stored<proto::AtomicBatch> for AtomicBatch {
    fn store(&self) -> proto::AtomicBatch {
        proto::AtomicBatch {
            commands: self.commands.iter().map(store_inner).collect(),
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
