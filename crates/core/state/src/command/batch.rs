//! The commands that let others share one log entry.

use super::{AcknowledgeUpdate, ApplyReports, Command, DeclineOffers, ReviveOffers};

/// Independent commands, applied in order as if each were an entry of its own with the same time. Unlike in a
/// [`Transaction`](super::Transaction), each has its own verdict.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Batch {
    /// The commands, in the order of their arrival at the leader.
    pub commands: Vec<BatchedCommand>,
}

/// Commands that are applied in order, all or none. The leader has decided each on the state after those before it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AtomicBatch {
    /// The first refusal is the verdict of all.
    pub commands: Vec<Command>,
}

/// A command that may be part of a [`Batch`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(
    missing_docs,
    reason = "each variant is documented at the struct it holds"
)]
pub enum BatchedCommand {
    ApplyReports(ApplyReports),
    AcknowledgeUpdate(AcknowledgeUpdate),
    DeclineOffers(DeclineOffers),
    ReviveOffers(ReviveOffers),
}

impl TryFrom<Command> for BatchedCommand {
    /// The command, which needs an entry of its own.
    type Error = Box<Command>;

    fn try_from(command: Command) -> Result<Self, Self::Error> {
        match command {
            Command::ApplyReports(c) => Ok(Self::ApplyReports(c)),
            Command::AcknowledgeUpdate(c) => Ok(Self::AcknowledgeUpdate(c)),
            Command::DeclineOffers(c) => Ok(Self::DeclineOffers(c)),
            Command::ReviveOffers(c) => Ok(Self::ReviveOffers(c)),
            other => Err(Box::new(other)),
        }
    }
}

impl From<BatchedCommand> for Command {
    fn from(command: BatchedCommand) -> Self {
        match command {
            BatchedCommand::ApplyReports(c) => Self::ApplyReports(c),
            BatchedCommand::AcknowledgeUpdate(c) => Self::AcknowledgeUpdate(c),
            BatchedCommand::DeclineOffers(c) => Self::DeclineOffers(c),
            BatchedCommand::ReviveOffers(c) => Self::ReviveOffers(c),
        }
    }
}
