//! The commands that let others share one log entry.

use super::Command;

/// Independent commands, applied in order as if each were an entry of its own with the same time. Unlike in a
/// [`Transaction`](super::Transaction), each has its own verdict.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Batch {
    /// The commands, in the order of their arrival at the leader.
    pub commands: Vec<Command>,
}

/// Commands that are applied in order, all or none. The leader has decided each on the state after those before it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AtomicBatch {
    /// The first refusal is the verdict of all.
    pub commands: Vec<Command>,
}
